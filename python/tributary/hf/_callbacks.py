"""Turns what a Trainer's callbacks remember into texts, which the job keeps, and back."""

import collections
import functools
import inspect
import types
from typing import Any, Iterator, Mapping, Optional

from transformers.trainer_callback import ExportableState

from .._base.inspection import attributes_of, operands_in, words_in
from .._base.reach import Variable
from .._base.script_files import is_library
from .._frameworks.job_state import SmallStates
from .._loop.objects import from_text, to_text
from ..errors import Invalid

MOST_ITEMS = 1024  # of one attribute. Each step encodes it, so a larger one is left out.
MOST_BYTES = 16 << 10
LEAD_WORDS = {"is_world_process_zero", "is_local_process_zero", "is_main_process", "is_local_main_process"}

Texts = Mapping[str, Optional[str]]  # None stands for an attribute that is absent


def has_own_hook(callback: Any, event: str) -> bool:
    """Reports whether a callback handles an event with code that is not a library's."""
    return not is_library(getattr(getattr(callback, event, None), "__module__", None) or "")


def _own_code(callback: Any) -> Iterator[types.CodeType]:
    """Yields the code of a callback's own methods, and of the script's functions that they name."""
    members = [x for cls in type(callback).__mro__[:-1] for x in vars(cls).values()]
    members += attributes_of(callback).values()
    seen = set()
    while members:
        f = members.pop()
        f = f.__func__ if type(f) in (staticmethod, classmethod, types.MethodType) else f
        if type(f) is types.FunctionType and f not in seen and not is_library(f.__module__ or ""):
            seen.add(f)
            yield f.__code__
            members += [f.__globals__.get(name) for name in words_in(f.__code__)]
            members += [Variable(cell, "cell_contents").value for cell in f.__closure__ or ()]


def may_write_as_leader(callback: Any, event: str) -> bool:
    """Reports whether a hook may do more in the leader than in the other processes."""
    return not has_own_hook(callback, event) or any(LEAD_WORDS & words_in(code) for code in _own_code(callback))


def differences(before: Texts, after: Texts) -> dict[str, Optional[str]]:
    """Returns the texts that lead from one state to another."""
    return {key: after.get(key) for key in before.keys() | after.keys() if before.get(key) != after.get(key)}


def _exported(callback: Any) -> dict:
    return callback.state().get("attributes", {})


class CallbackStates:
    """The `attributes` of each callback with `ExportableState`, and the plain attributes of the script's other ones.

    It also has the plain attributes of the model and the trainer's other parts that such callbacks may assign.
    """

    def __init__(self, trainer: Any) -> None:
        self._trainer = trainer
        self._small = SmallStates()
        self._owners: dict[str, tuple[Any, Optional[set[str]]]] = {}  # with the names to keep, or None for all
        self._left_out: set[str] = set()
        self._first: Texts = {}

    def _by_label(self) -> dict[str, Any]:
        count = collections.Counter[str]()
        found = {}
        for callback in self._trainer.callback_handler.callbacks:
            name = type(callback).__name__
            count[name] += 1
            found[f"{name} {count[name]}"] = callback
        return found

    def _exporting(self) -> dict[str, Any]:
        return {label: c for label, c in self._by_label().items() if isinstance(c, ExportableState)}

    def begin(self) -> None:
        """Is called after `on_train_begin`. Attributes that stay as they are then belong to this process."""
        trainer = self._trainer
        own = {label: c for label, c in self._by_label().items() if not is_library(type(c).__module__)}
        assigned = {name for c in own.values() for code in _own_code(c) for name in operands_in(code, "STORE_ATTR")}
        assigned.discard("training")
        parts = {"model": trainer.model, "trainer": trainer, "config": getattr(trainer.model, "config", None)}
        parts.update({name: getattr(trainer, name) for name in ("compute_loss_func", "data_collator", "train_dataset")})
        inner = {f"model.{name}": module for name, module in trainer.model.named_modules()} if assigned else {}
        inner.update({f"{label}.{name}": x for label, c in own.items() for name, x in attributes_of(c).items()})
        parts.update({label: x for label, x in inner.items() if assigned & attributes_of(x).keys()})
        taken = {id(x) for x in (*own.values(), trainer.state, trainer.control)}
        self._owners = {label: (c, None) for label, c in own.items() if not isinstance(c, ExportableState)}
        for label, x in parts.items() if assigned else ():
            if id(x) not in taken and not inspect.ismodule(x) and not inspect.isclass(x):
                taken.add(id(x))
                self._owners[label] = x, assigned
        self._first = self._plain()

    def _plain(self) -> dict[str, str]:
        texts = {}
        for label, (owner, names) in self._owners.items():
            attributes = attributes_of(owner)
            for name in list(attributes if names is None else names & attributes.keys()):
                key = f"{label}.{name}"
                if key not in self._left_out and (text := _small_text(attributes[name])):
                    texts[key] = text
                else:
                    self._left_out.add(key)
        return texts

    def texts(self) -> dict[str, str]:
        """Returns the present state, without the attributes that are as in `begin`."""
        states = {label: functools.partial(_exported, c) for label, c in self._exporting().items()}
        changed = {key: text for key, text in self._plain().items() if self._first.get(key) != text}
        return {**self._small.texts(states), **changed}

    def load(self, texts: Texts) -> list[Any]:
        """Returns to a result of `texts`, and returns the callbacks that this has changed."""
        return self.apply(differences(self.texts(), texts))

    def apply(self, changes: Texts) -> list[Any]:
        """Makes the changes in a result of `differences`, and returns the callbacks that they concern."""
        device = self._trainer.args.device
        exporting = self._exporting()
        changed = []
        for key, text in changes.items():
            label, _, name = key.rpartition(".")
            if key in exporting and text is not None:
                vars(exporting[key]).update(from_text(text, device))
                changed.append(exporting[key])
            elif label in self._owners and key not in self._left_out:
                attributes = attributes_of(self._owners[label][0])
                if text := text or self._first.get(key):
                    _assign(attributes, name, from_text(text, device))
                else:
                    attributes.pop(name, None)
                changed.append(self._owners[label][0])
        return [c for c in self._trainer.callback_handler.callbacks if any(c is x for x in changed)]


def _small_text(x: Any) -> str:
    """Returns "" for a value that is large or no plain data. A tensor may be a part of the model."""
    if hasattr(type(x), "data_ptr") or isinstance(x, (list, tuple, dict, set)) and len(x) > MOST_ITEMS:
        return ""
    try:
        text = to_text(x, "a callback")
    except (Invalid, RecursionError):
        return ""
    return "" if len(text) > MOST_BYTES or '{"type": "tensor"' in text else text


def _assign(attributes: dict, name: str, value: Any) -> None:
    """Changes a container in place, since the script may share it."""
    old: Any = attributes.get(name)
    if type(old) is type(value) and isinstance(value, (list, dict, set)):
        old.clear()
        (old.extend if isinstance(value, list) else old.update)(value)
    else:
        attributes[name] = value
