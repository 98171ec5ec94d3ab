"""The state of `store=` that travels in the notes, and how the states of two processes are combined."""

import json
from typing import Any, NamedTuple

from .fields import Texts


class Snapshot(NamedTuple):
    """All of `store=` that is not a buffer, at one moment."""

    states: list[str]  # of the small objects
    rates: list[float] | None  # A scheduler keeps a part of its state in the optimizer's groups.
    fields: dict[str, Texts] = {}

    def note(self) -> tuple:
        """Returns the form for the notes, which earlier releases can read unless it has fields."""
        return self if self.fields else self[:2]

    def updated(self, source: "Snapshot", *, where: "Snapshot", differs_from: "Snapshot") -> "Snapshot":
        """Returns this state with the values of `source` in those entries in which two other states differ."""
        four = self, source, where, differs_from
        states = [_pick_text(*texts) for texts in zip(*(x.states for x in four))]
        fields = {}
        for label in {**self.fields, **source.fields}:
            parts = [x.fields.get(label, {}) for x in four]
            picked = {key: _pick_text(*(part.get(key) for part in parts)) for key in {**parts[0], **parts[1]}}
            fields[label] = {key: text for key, text in picked.items() if text is not None}
        return Snapshot(states, self.rates if where.rates == differs_from.rates else source.rates, fields)


def _pick_text(own: Any, source: Any, a: str | None, b: str | None) -> Any:
    """Returns the text `own` if a equals b, and else `source`. In a dictionary, it chooses for each entry."""
    if a == b:
        return own
    values = [json.loads(text or "null") for text in (own, source, a, b)]
    if not all(isinstance(x, dict) and x["type"].lower().endswith("dict") for x in values):
        return source
    entries = [{json.dumps(key): json.dumps(inner) for key, inner in x["items"]} for x in values]
    picked = {key: _pick_text(*(x.get(key) for x in entries)) for key in {**entries[0], **entries[1]}}
    items = [[json.loads(key), json.loads(text)] for key, text in picked.items() if text is not None]
    return json.dumps({**values[0], "items": items})
