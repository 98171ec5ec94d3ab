"""Reports the result of a trial to `tributary tune`."""

from typing import SupportsFloat


def report(score: SupportsFloat | None = None, **measures: SupportsFloat) -> None:
    """Reports a trial's result to the hyper-parameter search `tributary tune`.

    If you report a metric several times, the last value counts. Without this call, `tributary tune` looks for a result
    such as `loss=0.25` in the script's output. Outside `tributary tune`, the call only prints the values.

    Args:
        score: The value of the metric that the search optimizes. Omit it if you pass that metric as a keyword argument.
            A score has no direction, so the search needs `--maximise score` or `--minimise score`.
        **measures: Metrics as keyword arguments, such as `loss=0.25`.
    """
    if score is not None:
        measures = {**measures, "score": score}
    if not measures:
        raise TypeError("report() needs a number, as in report(loss=0.25, accuracy=0.9)")
    print("tributary.report: " + " ".join(f"{name}={float(value)!r}" for name, value in measures.items()), flush=True)
