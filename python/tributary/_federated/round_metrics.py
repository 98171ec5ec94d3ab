"""Gives the metrics of a simulation's rounds keys of their own, so that a data frame has a column for each."""

from typing import Any


def has_loss(result: dict[str, Any]) -> bool:
    """Reports whether a round has a training loss. It is 0 if the round is private, or if no client reported one."""
    return bool(result["loss"])


def with_metrics(rounds: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Returns the rounds with each metric under its name.

    The central evaluation has the first claim to a name, then the clients' evaluation, and then their training. A
    client's metric whose name is taken gets the prefix `client_` or `fit_`. A key means the same in all rounds.
    """
    rounds = [dict(one) for one in rounds]
    taken = {key for one in rounds for key in one} - {"accuracy", "test_loss"}  # A round omits these if they are 0.
    for one in rounds:
        for measure in one.get("measures") or ():
            if measure["name"] not in taken:
                one.setdefault(measure["name"], measure["value"])
    for source, prefix in (("client_metrics", "client_"), ("fit_metrics", "fit_")):
        taken = {key for one in rounds for key in one}
        for one in rounds:
            for name, value in (one.get(source) or {}).items():
                key = prefix + name if name in taken else name
                if key not in taken:
                    one[key] = value
    return rounds


def client_evaluations(rounds: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Returns a flat dict for each evaluation by one client. A metric whose name is taken gets the prefix `client_`."""
    rows = []
    for one in rounds:
        for evaluation in one.get("client_evaluations") or ():
            row = {"round": one["round"], **evaluation}
            metrics = row.pop("metrics", {})
            rows.append({**row, **{"client_" + name if name in row else name: x for name, x in metrics.items()}})
    return rows
