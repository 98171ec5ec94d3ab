"""Writes an app's rounds to the file that `tributary status` and the live page read (internal/core/watch/round.go).

Flower's Grid knows no rounds. A strategy says when one begins, and what it has aggregated. For any other app, a round
begins when the messages get another `group_id` or `server-round`, or else when a type of message recurs. Its metrics
are then the means of the replies' metrics, weighted by `num-examples`.
"""

import copy
import json
import numbers
import pathlib
from typing import Any, Callable, Mapping

from ..errors import TributaryError
from .letters import Head, Letter, Reply, records

WEIGHT = "num-examples"
MAX_METRICS = 64
BEFORE_ROUNDS = ("get_parameters", "get_properties")
ACCURACY = {"name": "accuracy", "title": "test accuracy", "unit": "%", "better": "higher"}
LOSS = {"name": "test_loss", "title": "test loss", "better": "lower"}


class Report:
    """Follows a study's rounds. `is_driven` says that a strategy begins them. A replay writes no round twice."""

    def __init__(self, file: pathlib.Path, after_round: Callable[[int], None]) -> None:
        self.round = 0  # the round in progress
        self.is_driven = False
        self.measures: list[dict] = []  # of the latest central evaluation
        self._file = file
        self._after_round = after_round
        self._open: dict[str, Any] = {}
        lines = file.read_bytes() if file.exists() else b""
        self._written = lines.count(b"\n")
        with file.open("ab") as out:
            out.truncate(lines.rfind(b"\n") + 1)  # A crash may have left a part of a line.

    def save(self) -> tuple[int, dict]:
        return self.round, copy.deepcopy(self._open)

    def restore(self, saved: tuple[int, dict]) -> None:
        self.round, self._open = saved

    def begin_round(self, key: Any = None) -> None:
        """Ends the round in progress, and begins the next."""
        if self._open:
            self.end_round()
            self._after_round(self.round)
        self.round += 1
        self._open = {"key": key, "types": [], "clients": {}, "sums": {}, "given": {}, "judges": 0}

    def note_letters(self, letters: list[Letter]) -> None:
        head, body = letters[0].head, letters[0].body
        if head.type in BEFORE_ROUNDS:
            return
        if not self.is_driven:
            key = head.group or next((x["server-round"] for x in records(body, "config") if "server-round" in x), None)
            sent = self._open.get("types", ())
            if not self._open or (key != self._open["key"] if key else [head.type, head.node] in sent):
                self.begin_round(key)
        if self._open and not self.is_driven:
            self._open["types"] += [[x.head.type, x.head.node] for x in letters]

    def note_replies(self, outcomes: list[tuple[Head, Reply | None]]) -> None:
        """Takes replies. None stands for one that has timed out."""
        for head, reply in outcomes if self._open else ():
            if head.type in BEFORE_ROUNDS:
                continue
            metrics = {k: x for values in records((reply or {}).get("body", {}), "metrics") for k, x in values.items()}
            metrics = _numbers(metrics)
            weight = max(metrics.pop(WEIGHT, 1.0), 0.0)
            stage = "client" if head.category == "evaluate" else "fit"
            sums = self._open["sums"].setdefault(stage, {})
            for name, x in metrics.items():
                total, weights = sums.get(name, (0.0, 0.0))
                sums[name] = total + weight * x, weights + weight
            outcome = "too late" if reply is None else "failed" if "error" in reply else "counted"
            if stage == "fit":
                self._open["clients"][head.node] = outcome
            else:
                self._open["judges"] += outcome == "counted"

    def note_metrics(self, stage: str, metrics: Mapping | None) -> None:
        """Takes metrics that the app has computed for the stage "fit", "client" or "central"."""
        if self._open and metrics is not None:
            self._open["given"].setdefault(stage, {}).update(_numbers(metrics))

    def end_round(self) -> None:
        """Writes the round in progress, if there is one."""
        if not self._open:
            return
        line = self._line()
        self._open = {}
        self.measures = line["measures"] or self.measures
        if self.round > self._written:
            try:
                with self._file.open("a") as out:
                    out.write(json.dumps(line) + "\n")
            except OSError as e:
                raise TributaryError(f"cannot write {self._file}: {e.strerror}; fix that, and resume") from None
            self._written = self.round

    def _line(self) -> dict:
        fit, client, central = map(self._metrics, ("fit", "client", "central"))
        line = {
            "round": self.round,
            "clients": [{"client": node, "outcome": x} for node, x in sorted(self._open["clients"].items())],
            "loss": _take(fit, "loss", "train_loss"),
            "fit_metrics": fit,
            "measures": _measures(central),
        }
        if 0 <= central.get("accuracy", -1) <= 1:
            line["accuracy"] = central["accuracy"]
        if {"loss", "eval_loss"} & client.keys():
            line.update(judges=self._open["judges"], client_loss=_take(client, "loss", "eval_loss"))
            line["client_accuracy"] = client.get("accuracy", 0.0)
        return {**line, "client_metrics": client}

    def _metrics(self, stage: str) -> dict[str, float]:
        means = {name: x / weights for name, (x, weights) in self._open["sums"].get(stage, {}).items() if weights}
        return _numbers(self._open["given"].get(stage, means))


def _numbers(metrics: Mapping) -> dict[str, float]:
    """Returns the metrics that a page can show: finite numbers with short, printable names."""
    named: list[tuple[str, Any]] = [(str(name), x) for name, x in metrics.items() if isinstance(x, numbers.Real)]
    shown = [(name, float(x)) for name, x in named if name.isprintable() and len(name) <= 64 and abs(x) < 1e300]
    return dict(shown[:MAX_METRICS])


def _take(metrics: dict[str, float], *names: str) -> float:
    """Removes the first of the names that is a metric, and returns its value or else 0."""
    return next((metrics.pop(name) for name in names if name in metrics), 0.0)


def _measures(central: dict[str, float]) -> list[dict]:
    """Describes the results of a central evaluation, beginning with accuracy and loss."""
    known = {"accuracy": ACCURACY} if 0 <= central.get("accuracy", -1) <= 1 else {}
    known["loss"] = LOSS
    names = [name for name in known if name in central] + [name for name in central if name not in known]
    return [{**known.get(name, {"name": name, "title": name}), "value": central[name]} for name in names]
