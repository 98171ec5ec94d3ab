"""Makes the runs of one seed, and returns their differences that no row accepts."""

from . import compare, draw
from .accepted import is_accepted


class Refused(Exception):
    """The framework alone fails with the drawn configuration, so there is nothing to compare."""


def make_runs(runner, folder, name, failures, **fixed):
    """Yields the label and the result of each run. A failure is a `draw.Failure`, or the number of a drawn one."""
    options = draw.configuration(name, **fixed)
    ddp = runner.ddp(folder / "ddp", options)
    if ddp.status:
        raise Refused(ddp.log)
    yield "ddp", ddp
    undisturbed = runner.job(folder / "undisturbed", options)
    yield "undisturbed", undisturbed
    for number, failure in enumerate(() if undisturbed.status else failures):
        failure = failure if isinstance(failure, draw.Failure) else draw.failure(name, failure, undisturbed)
        yield f"failure-{number}", runner.job(folder / f"failure-{number}", options, failure)


def unaccepted(runs):
    """Returns the differences without a row, by the label of their run."""
    found = {}
    for label, run in runs.items():
        if label != "ddp":
            differences = compare.against_undisturbed(runs["undisturbed"], run) if run.failure else compare.against_ddp(runs["ddp"], run)
            found[label] = [d for d in dict.fromkeys(map(_hashable, differences)) if not is_accepted(d, run)]
    return {label: differences for label, differences in found.items() if differences}


def _hashable(d):
    want, got = (repr(x) if isinstance(x, (list, dict)) else x for x in (d.want, d.got))
    return d._replace(want=want, got=got)
