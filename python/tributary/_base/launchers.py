"""What `tributary run`, torchrun and SLURM tell a process about its launch."""

import os
import sys
from typing import NamedTuple

from ..errors import Invalid


class Launcher(NamedTuple):
    """The names of a launcher's environment variables. A name is empty where the launcher has no such variable."""

    marks: tuple[str, ...]  # One of these is set if this launcher has started the process.
    processes: str  # The number of processes that were started together.
    global_index: str
    local_index: str  # The index among the processes of this machine.
    identity: tuple[str, ...]  # With the SLURM job, if any, these differ between two launches.
    task: str  # It differs between processes of one launch that can have different arguments.


TORCHRUN = Launcher(
    marks=("TORCHELASTIC_RUN_ID",),
    processes="WORLD_SIZE",
    global_index="RANK",
    local_index="LOCAL_RANK",
    identity=("TORCHELASTIC_RUN_ID", "MASTER_ADDR", "MASTER_PORT"),
    task="GROUP_RANK",
)
TRIBUTARY_RUN = Launcher(
    marks=("TRIBUTARY_LOCAL_RANK", "TRIBUTARY_LOCAL_WORLD_SIZE"),
    processes="TRIBUTARY_LOCAL_WORLD_SIZE",
    global_index="TRIBUTARY_LOCAL_RANK",
    local_index="TRIBUTARY_LOCAL_RANK",
    identity=("TRIBUTARY_RUN_ID",),
    task="",
)
SRUN = Launcher(
    marks=("SLURM_STEP_ID",),
    processes="SLURM_STEP_NUM_TASKS",
    global_index="SLURM_PROCID",
    local_index="SLURM_LOCALID",
    identity=("SLURM_STEP_ID",),
    task="SLURM_PROCID",
)
LAUNCHERS = (TORCHRUN, TRIBUTARY_RUN, SRUN)  # Each can be started by those after it.


def active() -> list[Launcher]:
    """Returns the launchers that have started this process, the innermost first."""
    return [launcher for launcher in LAUNCHERS if any(mark in os.environ for mark in launcher.marks)]


def count(variable: str) -> int | None:
    """Returns the value of an environment variable that counts something, or None if it is not set."""
    text = os.environ.get(variable, "").strip()
    if text and not (text.isdecimal() and int(text) > 0):
        raise Invalid(f"{variable}={text}: want a whole number of 1 or more, or pass ranks=")
    return int(text) if text else None


def processes() -> int:
    """Returns the number of processes that the innermost launcher has started together."""
    return next(filter(None, (count(launcher.processes) for launcher in active())), 1)


def is_first() -> bool:
    """Reports whether this is the first process of its launcher. Other launchers set RANK as torchrun does."""
    indexes = (os.environ.get(launcher.global_index) for launcher in (*active(), *LAUNCHERS))
    return next(filter(None, indexes), "0") == "0"


def is_restarted() -> bool:
    """Reports whether `tributary run` or torchrun has started this process in place of one that failed."""
    return "TRIBUTARY_RUN_RESTARTED" in os.environ or os.environ.get("TORCHELASTIC_RESTART_COUNT", "0") != "0"


def local_index() -> int | None:
    """Returns this process's index on its machine, by which it chooses a GPU, or None if no launcher gives one."""
    for launcher in active():
        # A single task of srun may be an interactive shell, whose programs may use all of its GPUs.
        if launcher.local_index in os.environ and (launcher is not SRUN or processes() > 1):
            return int(os.environ[launcher.local_index])
    return None


def identity() -> str:
    """Returns a text that identifies the outermost launch. It is empty for a process that was started by hand."""
    found = active()
    if len(found) > 1 and found[-1] is SRUN and count(SRUN.processes) == 1:  # It may be an interactive shell.
        found.pop()
    names = ("SLURM_JOB_ID", *(found[-1].identity if found else ()))
    return " ".join(os.environ[name] for name in names if name in os.environ)


def task() -> str:
    """Returns a text that differs between those processes of a launch that can have different arguments."""
    return " ".join(os.environ.get(launcher.task, "") for launcher in active() if launcher.task)


def in_notebook() -> bool:
    """Reports whether `sys.argv` belongs to a notebook's kernel."""
    ipython = sys.modules.get("IPython")
    return ipython is not None and hasattr(ipython.get_ipython(), "kernel")
