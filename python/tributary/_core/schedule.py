"""A scheduler of torch as the schedule of a job."""

from typing import Any, Callable, Sequence

import torch

from .._base.threads import without_warnings

MOST = 1 << 16  # points that a job's record has room for
CLOSE = 2.0 ** -24  # relative; rates act on numbers of float32


def rates_of(make: Callable[[torch.optim.Optimizer], Any], groups: Sequence[dict], hyper: dict, updates: int) -> list[list[float]]:
    """The rates of each group at each update, from a scheduler that is run through."""
    own = [{"params": [torch.zeros(1, requires_grad=True)], "lr": g.get("lr", hyper["lr"])} for g in groups]
    inner = torch.optim.SGD(own, lr=hyper["lr"], momentum=hyper.get("momentum", 0.0))
    scheduler = make(inner)
    if isinstance(scheduler, torch.optim.lr_scheduler.ReduceLROnPlateau):
        raise ValueError("schedule= follows the loss, which is not known beforehand: want one that depends on the update alone")
    if not hasattr(scheduler, "step"):
        raise ValueError(f"schedule= returned {scheduler!r}: want a function that makes a scheduler, such as schedule=lambda optimizer: StepLR(optimizer, 100)")
    momentum, out = [g["momentum"] for g in inner.param_groups], []
    with without_warnings():  # some schedulers warn of how they are called
        for update in range(updates):
            if update:
                inner.step()
                try:
                    scheduler.step()
                except Exception as e:
                    raise ValueError(f"schedule= ends before the job, at update {update} of {updates}: {e}") from None
            out.append([float(g["lr"]) for g in inner.param_groups])
            if [g["momentum"] for g in inner.param_groups] != momentum:
                raise ValueError("schedule= changes the momentum, and a job has a schedule for the rate alone: make it with cycle_momentum=False, or use tributary.wrap and step the scheduler in the loop")
    return out


def points(y: Sequence[float]) -> list[int]:
    """Places between which straight lines are as good as y itself."""
    out, i = [0], 0
    low, high = -float("inf"), float("inf")  # slopes from y[i] that pass all since
    for j in range(1, len(y)):
        if not low <= (y[j] - y[i]) / (j - i) <= high:
            i = j - 1
            out.append(i)
            low, high = -float("inf"), float("inf")
        room = CLOSE * abs(y[j])
        low, high = max(low, (y[j] - room - y[i]) / (j - i)), min(high, (y[j] + room - y[i]) / (j - i))
    if len(y) > 1:
        out.append(len(y) - 1)
    return out


def table(make: Callable[[torch.optim.Optimizer], Any], groups: Sequence[dict], hyper: dict, updates: int) -> tuple[list[float], dict]:
    """The base rate of each group, and the job's schedule, by which they all go."""
    if "lr" not in hyper:
        raise ValueError("schedule= needs the rate that it starts from: Optimizer(…, lr=…)")
    rates = rates_of(make, groups, hyper, updates)
    base = [max(of) for of in zip(*rates)]
    shares = [max((r / b for r, b in zip(now, base) if b), default=0.0) for now in rates]
    for i, of in enumerate(zip(*rates)):
        update = next((t for t, r in enumerate(of) if abs(r - shares[t] * base[i]) > 1e-6 * base[i]), None)
        if update is not None:
            raise ValueError(f"schedule= gives param_groups[{i}] another course at update {update}: groups of a job follow one schedule, in proportion to their lr")
    at = points(shares)
    if len(at) > MOST:
        raise ValueError(f"schedule= takes {len(at)} points, and {MOST} are the most: use a schedule of the job, settings={{'optimizer': {{'schedule': …}}}} (docs/jobs.md)")
    return base, {"kind": "table", "milestones": at, "rates": [float(f"{min(1.0, shares[i]):.9g}") for i in at]}
