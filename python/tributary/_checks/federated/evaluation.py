"""Notices a client's `evaluate` that is never called, or that reads a setting which only `fit` has received."""

import logging
from typing import Any

from ..._base.guard import guarded
from ..._base.inspection import attributes_of

log = logging.getLogger("tributary")


def has_evaluate(client: Any) -> bool:
    """Reports whether the user has given the client a method or a function for evaluation."""
    if attributes_of(client).get("_evaluate") or attributes_of(client).get("evaluate"):
        return True
    owner = next((cls for cls in type(client).__mro__ if "evaluate" in vars(cls)), None)
    return owner is not None and owner.__module__.partition(".")[0] not in ("tributary", "flwr")


@guarded
def skips_evaluate(client: Any, job: dict) -> bool:
    """Reports whether a federated job leaves a client's `evaluate` unused, and its settings do not say so."""
    section = job.get("federated")
    if not isinstance(section, dict) or job.get("privacy"):  # A private job cannot evaluate at its clients.
        return False
    return has_evaluate(client) and "fraction_evaluate" not in section and not section.get("steered")


def warn_of_unused_evaluate() -> None:
    """Says how to have the clients evaluate."""
    log.warning(
        "the clients' evaluate is never called, and nothing else evaluates the model: "
        'add "fraction_evaluate": 1 to federated, or set it to 0 to train without evaluation'
    )


class FitConfigs:
    """Remembers the configs of the latest round's calls of `fit`, to which the hook `configure` may have added keys."""

    def __init__(self) -> None:
        self._round = 0
        self._calls: dict[int, tuple[dict, list[str]]] = {}  # by client: the config, and the keys of the bulk values

    def compared(self, call: dict) -> dict:
        """Returns a call of a client. That of `evaluate` gets the entry `fit_only`: the keys that differed in `fit`."""
        if call["round"] != self._round:
            self._round = call["round"]
            self._calls = {}
        if call["method"] == "fit":
            self._calls[call["client"]] = call["config"], [*call.get("bulk", ())]
        if call["method"] == "fit" or not self._calls:
            return call
        has_trained = call["client"] in self._calls
        config, bulk_keys = self._calls[call["client"]] if has_trained else next(iter(self._calls.values()))
        keys = [key for key, x in config.items() if call["config"].get(key) != x and (has_trained or key != "seed")]
        return {**call, "fit_only": keys + bulk_keys}
