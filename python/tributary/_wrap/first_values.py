"""Lets a job continue with another argument of an optimizer in the workers, such as Lookahead's `alpha`.

An optimizer keeps its arguments and its counters alike in attributes. The two differ in that step() changes only the
counters. So a description also has the value of each plain attribute at `wrap`, and names those that have changed.

Plain are numbers, text, None, types of tensors, enums, and tuples or lists of these, also in inner optimizers, helper
objects and dictionaries such as `defaults`. The script's new value is taken if the attribute has never changed in the
job. Otherwise the job keeps its own, and warns. Tensors and arrays always come from the job, functions from the script,
and the options in `param_groups` from the loop.
"""

import json
import re
import zlib
from typing import Any, Iterator, NamedTuple

import torch

from .._base.once import WarnOnce
from .._loop.objects import from_text

LONGEST = 60  # characters of a value; a longer one ends with its checksum
MOST_NAMED = 4  # attributes in one message
NOT_PLAIN = "another kind of value"
ADDED_BY_LOAD = ".defaults['differentiable']"  # Torch's load_state_dict() gives it to every optimizer.
TAKEN = "job %r continues with other arguments of the optimizer: %s"
KEPT = (
    "job %r keeps its own value of an attribute of the optimizer that has changed in training or is not plain: %s; "
    "to train with the script's value, start a new job"
)


class _Place(NamedTuple):
    """The position of a node in a description's tree."""

    within: Any
    key: str | int

    @property
    def node(self) -> Any:
        return self.within[self.key]

    def put(self, node: Any) -> None:
        """Replaces the node. Other attributes that refer to the old value then refer to the new one."""
        number = self.node.get("number", -1) if isinstance(self.node, dict) else -1
        node = node if isinstance(node, dict) else {"is": "text", "text": json.dumps(node)}
        self.within[self.key] = {**node, "number": number}


class FirstValues:
    """Compares the plain attributes of the script's optimizers at `wrap` with those that the job began with."""

    def __init__(self, job: str, tree: dict) -> None:
        """`tree` describes the optimizers at `wrap`."""
        self._job = job
        self._nodes = {name: place.node for name, place in _places(tree).items()}
        self._own = {name: _text(node) for name, node in self._nodes.items()}
        self._first = dict(self._own)  # the job's first values
        self._changed: set[str] = set()  # A counter may return to its first value, and stays in this set.
        self._warn = WarnOnce()

    def add_to(self, tree: dict) -> None:
        """Adds the first values to a description of the present state."""
        places = _places(tree)
        for name in self._first.keys() - self._changed:
            if name not in places or _text(places[name].node) != self._first[name]:
                self._changed.add(name)
        tree["first"] = dict(sorted(self._first.items()))
        tree["changed"] = sorted(self._changed)

    def merge_into(self, tree: dict) -> None:
        """Puts the script's other arguments into the job's description, before that is loaded."""
        self._first = dict(tree.get("first", self._own))  # Release 0.6.0 recorded none, so all of its values stay.
        self._changed = set(tree.get("changed", ()))
        places = _places(tree)
        taken = []
        kept = []
        for name in sorted({*self._own, *self._first}):
            ours = self._own.get(name, NOT_PLAIN)
            theirs = self._first.get(name, NOT_PLAIN)
            if ours == theirs or (name.endswith(ADDED_BY_LOAD) and {ours, theirs} == {"False", NOT_PLAIN}):
                continue
            now = _text(places[name].node) if name in places else NOT_PLAIN
            if NOT_PLAIN not in (ours, theirs) and name not in self._changed:
                places[name].put(self._nodes[name])
                self._first[name] = ours
                taken.append(f"{name} is {ours} instead of {theirs}")
            elif now != ours:  # They are equal if the script has loaded a checkpoint of this step.
                kept.append(f"{name} began as {theirs} and is now {now}, where this script has {ours}")
        self._log(TAKEN, taken)
        self._log(KEPT, kept)

    def _log(self, message: str, parts: list[str]) -> None:
        text = "; ".join(parts[:MOST_NAMED])
        if len(parts) > MOST_NAMED:
            text += f"; and {len(parts) - MOST_NAMED} more"
        if parts:
            self._warn.about(text, message, self._job, text)


def _places(tree: dict) -> dict[str, _Place]:
    """Returns the plain attributes of the optimizers and of their parts by name, as in "Lookahead.inner.eps"."""
    optimizers = tree["root"]["items"][0]["items"]
    found: dict[str, _Place] = {}
    for i, node in enumerate(optimizers):
        name = f"optimizers[{i}]" if len(optimizers) > 1 else re.split("[:.]", node.get("class", ""))[-1]
        found.update(_plain_in(node, name))
    return found


def _plain_in(node: dict, name: str) -> Iterator[tuple[str, _Place]]:
    for suffix, place in _parts(node):
        if _is_plain(place.node):
            yield name + suffix, place
        elif place.node["is"] in ("object", "frozen"):
            yield from _plain_in(place.node, name + suffix)


def _parts(node: dict) -> Iterator[tuple[str, _Place]]:
    """Yields an object's attributes, a dictionary's entries with text as keys, and a sequence's objects."""
    for field in node.get("fields", ()):
        yield f".{field}", _Place(node["fields"], field)
    for i, item in enumerate(node.get("items", ())):
        if isinstance(item, list):
            if isinstance(item[0], str):  # The other keys are parameters, whose entries are state.
                yield f"[{item[0]!r}]", _Place(item, 1)
        elif not _is_plain(item):
            yield f"[{i}]", _Place(node["items"], i)


def _is_plain(node: Any, outermost: bool = True) -> bool:
    """Reports whether a node is a number, a text or a similar constant, or a tuple or list of these."""
    if not isinstance(node, dict) or node["is"] in ("text", "complex", "dtype", "member"):
        return True
    is_sequence = node["is"] == "frozen" or (outermost and node.get("class") == "builtins:list")
    return is_sequence and all(_is_plain(item, outermost=False) for item in node["items"])


def _text(node: Any) -> str:
    """Returns a plain value in a form that a message can show, and that differs between different values."""
    if not isinstance(node, dict):
        text = repr(node)
    elif "items" in node:
        text = f"({', '.join(map(_text, node['items']))})"
    elif node["is"] == "text":
        text = str(from_text(node["text"], torch.device("cpu")))
    else:
        text = str(node.get("name") or complex(*node["parts"]))
    return text if len(text) <= LONGEST else f"{text[: LONGEST // 2]}… (checksum {zlib.crc32(text.encode()):08x})"
