"""Reports the result of a trial to `tributary tune`."""

from typing import Optional, SupportsFloat


def report(score: Optional[SupportsFloat] = None, **measures: SupportsFloat) -> None:
    """Reports a trial's result to the hyper-parameter search `tributary tune`.

    The search uses the last reported value of each metric, in preference to numbers that the script prints. Outside a
    search the call only prints a line.

    Args:
        score: The value of the metric that the search optimizes. You may pass it by its name instead.
        **measures: Numbers by name, such as `loss=0.25`.
    """
    if score is not None:
        measures = {**measures, "score": score}
    if not measures:
        raise TypeError("report() needs a number, as in report(0.25) or report(loss=0.25, accuracy=0.9)")
    print("tributary.report: " + " ".join(f"{name}={float(value)!r}" for name, value in measures.items()), flush=True)
