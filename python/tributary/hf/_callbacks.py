"""Turns what a Trainer's callbacks remember into texts, which the job keeps, and back."""

import collections
import contextlib
from typing import Any, Callable, Mapping

import numpy as np
import torch
from transformers.trainer_callback import ExportableState

from .._loop.objects import load_state, save_states
from ._places import Places, by_label
from ._unkept import UnkeptTensors
from ._value_files import ValueFiles
from ._values import Lacking, Values

MOST_FILED = 256 << 20  # bytes of all files; only a long value that is replaced in every step needs more
UNSTORED = "unstored-value"

Texts = Mapping[str, str | None]  # None stands for an attribute that is absent


def differences(before: Texts, after: Texts) -> dict[str, str | None]:
    """Returns the texts that lead from one state to another."""
    return {key: after.get(key) for key in before.keys() | after.keys() if before.get(key) != after.get(key)}


class CallbackStates:
    """The `attributes` of each callback with `ExportableState`, and the values in the `Places` of the script's ones.

    It is made before `on_train_begin`.
    """

    def __init__(self, trainer: Any, files: ValueFiles) -> None:
        self._trainer = trainer
        self._files = files
        self._store = trainer._store
        self._places = Places(trainer, self._store)
        self._values = Values(self._places, files, trainer.args.device)
        self._tensors = UnkeptTensors(self._places, trainer._trained)
        self._first: dict[str, str] = {}
        self._first_arrays: dict[str, Any] = {}  # to which the script may have other references
        self._unkept: set[str] = set()  # the places that have had no text in the last `texts`
        self._take_first()
        self.check()

    def _exporting(self) -> dict[str, Any]:
        callbacks = by_label(self._trainer.callback_handler.callbacks)
        return {label: c for label, c in callbacks.items() if isinstance(c, ExportableState)}

    def _take_first(self) -> None:
        values = dict(self._places.values())
        for key, x in values.items():
            self._values.begin(key, x)
        texts = {key: self._values.text(key, x) for key, x in values.items()}
        self._first = {key: text for key, text in texts.items() if text}
        self._unkept = values.keys() - self._first
        self._first_arrays = {k: values[k] for k in self._first if isinstance(values[k], (torch.Tensor, np.ndarray))}

    def begin(self) -> None:
        """Is called after `on_train_begin`. Values that stay as they are then belong to this process.

        That does not hold for the tensors that this event has made, since a restart would make them from later weights.
        """
        before = self._first
        self._places.search()
        self._take_first()
        self._first = {k: x for k, x in self._first.items() if '{"type": "tensor"' not in x or before.get(k) == x}
        self.check()

    def texts(self) -> dict[str, str]:
        """Returns the present state, without the values that are as in `begin`."""
        texts = {}
        exported: set[str] = set()
        for label, callback in self._exporting().items():
            with contextlib.suppress(Exception):  # It makes its state in a later hook. A checkpoint shows other errors.
                attributes = callback.state().get("attributes", {})
                if text := self._values.text(label, attributes):
                    texts[label] = text
                    exported.update(f"{label}.{name}" for name in attributes)
        found = {key: self._values.text(key, x) for key, x in self._places.values() if key not in exported}
        self._unkept = {key for key, text in found.items() if not text}
        return {**texts, **{key: text for key, text in found.items() if text and self._first.get(key) != text}}

    def check(self) -> None:
        """Refuses a change that the last `texts` lacks."""
        trainer = self._trainer
        if trainer._job_state is None or trainer._is_rerun or trainer._refuse.allows(UNSTORED):
            return
        self._places.forget_memory()
        if key := self._tensors.find({key: self._places.read(key) for key in sorted(self._unkept)}):
            trainer._refuse(
                UNSTORED,
                f"job {trainer.job!r}: a restart would reset the tensors that a callback keeps in {key}: create them "
                'before train(), and pass the object that has them as job_options={"store": …}',
            )
        if self._files.size > MOST_FILED:
            trainer._refuse(
                UNSTORED,
                f"job {trainer.job!r}: the long values of callbacks have changed by more than {MOST_FILED >> 20} MiB: "
                'keep them in tensors, and pass the object that has those as job_options={"store": …}',
            )

    def share(self, texts: Texts, everywhere: bool = False) -> None:
        """Lets other processes load the leader's texts, before those leave."""
        if self._trainer.is_world_process_zero() and self._trainer._job_state is not None:
            self._files.write(texts.values(), everywhere)

    def fetch(self, texts: Texts) -> None:
        """Lets a later launch on this disk load a leader's texts."""
        self._files.fetch(texts.values())

    def load(self, texts: Texts) -> list[Any]:
        """Returns to a result of `texts`, and returns the callbacks that this has changed."""
        return self.apply(differences(self.texts(), texts))

    def apply(self, changes: Texts) -> list[Any]:
        """Makes the changes in a result of `differences`, and returns the callbacks that they concern."""
        trainer = self._trainer
        matters = trainer._leads or not trainer._is_rerun
        for key, text in changes.items():
            try:
                self._put(key, text, matters)
            except Lacking as reason:
                if matters:
                    trainer._refuse(UNSTORED, f"job {trainer.job!r}: this process cannot restore {key}, as {reason}")
        labels = {key.partition(".")[0] for key in changes}
        return [c for label, c in by_label(trainer.callback_handler.callbacks).items() if label in labels]

    def _put(self, key: str, text: str | None, waits: bool) -> None:
        places = self._places
        if (callback := self._exporting().get(key)) is not None:
            vars(callback).update(self._values.value(key, text, waits) if text else {})
        elif places.has(key) and (text := text or self._first.get(key)):
            places.write(key, self._filled(key, places.read(key), self._values.value(key, text, waits)))
        elif places.has(key):
            places.clear(key)

    def _filled(self, key: str, old: Any, new: Any) -> Any:
        """Returns `new`, or `old` with its content, since the script may share that."""
        if old is new or old is None or not isinstance(old, type(new)):
            return new
        first: Any = self._first_arrays.get(key)
        if old is first and (first.shape, first.dtype) == (new.shape, new.dtype):
            (first.data if isinstance(first, torch.Tensor) else first)[...] = new
            return old
        if isinstance(new, (list, dict, set, collections.deque)) and id(old) not in self._places.labels:
            old.clear()
            (old.update if isinstance(new, (dict, set)) else old.extend)(new)
            return old
        return new

    def mark_store(self) -> Callable[[], None]:
        """Returns a function that takes `store=` back to its present state."""
        store = self._store
        device = self._trainer.args.device
        if not store:
            return lambda: None
        store.follow()
        copies = {name: t.detach().clone() for name, t in store.tensors.items()}
        states, fields = save_states(store.small), store.save_fields()

        def restore() -> None:
            for target, state in zip(store.small, states):
                load_state(target, state, device)
            store.load_fields(fields, device)
            store.follow()
            for name, t in store.tensors.items():
                t.data.copy_(copies[name])
            store.publish()

        return restore
