"""What can end a session."""


class TributaryError(RuntimeError):
    """Anything that went wrong; its text says what, where and what to try."""


class Done(TributaryError):
    """The job has made all its steps."""


class Stopped(Done):
    """The job was stopped; `tributary resume` lets it go on."""


class Halted(TributaryError):
    """An error ended the job; the text has the reason."""


class Running(TributaryError):
    """The request needs a job that has ended."""


class Lost(TributaryError):
    """The worker process that speaks with the servers is gone."""


class Invalid(TributaryError, ValueError):
    """Settings or numbers that no job can have."""


class Refused(Invalid):
    """The script does something that would give a wrong result."""


class JobDiffers(TributaryError, ValueError):
    """A job of this name exists and is another one."""


class OtherFile(Invalid):
    """A learner's file belongs to another job."""


class OtherExperiment(Invalid):
    """The job has finished with other arguments than the script has."""


class Leaving(SystemExit):
    """The script asked to finish its job after its launcher got a signal. Only the script ends, with this text."""


def too_late(job, end, loaded=None):
    """The error for who comes to a job that has ended. `loaded` is the final version, if the model has all of it."""
    more = f"to continue it tributary resume {job}" if isinstance(end, Stopped) else "to make it longer give more steps"
    error = type(end)(f"job {job!r} ended before this process came ({end}); its parameters: tributary model {job}; "
                      f"{more}, to train again another name or tributary.delete({job!r})")
    error.job = job
    error.loaded = loaded
    return error


KINDS = {"done": Done, "stopped": Stopped, "halted": Halted, "other job": JobDiffers, "usage": Invalid, "other file": OtherFile, "not finite": Invalid,
         "running": Running, "leaving": Leaving}
