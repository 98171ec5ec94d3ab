"""Looks after the models that outlive their clients, because the script keeps them."""

import weakref
from typing import Any, Sequence, Union

import numpy as np

from .._base.guard import guarded
from .._base.inspection import is_torch_client
from .._checks.checksums import checksum_of_values, checksum_of_whole

SAMPLE = 1 << 12  # A fingerprint covers about this many values of a model.

_left_in_modules: dict[int, tuple] = {}  # the checksums of what a run has left in a living module, by the module's id
_left_by_arrays: set[int] = set()  # the fingerprints of what the latest run may have left in a client of another class


class TorchModels:
    """Follows the modules of one run's TorchClients. It keeps a module alive only if several clients have had it."""

    def __init__(self, first: Any) -> None:
        self._modules: "weakref.WeakValueDictionary[int, Any]" = weakref.WeakValueDictionary()  # by id
        self._first_user: dict[int, int] = {}  # a client's number, by the id of its module
        self._shared: dict[int, Any] = {}  # a client, by the id of a module that several have had
        self._only_first = True  # whether all clients so far had the number 0
        module = _module(first)
        self._initial = _checksums(module)
        self.inherited = _left_in_modules.get(id(module)) == self._initial
        self.note_client(0, first)

    def note_client(self, number: int, client: Any) -> None:
        """Notes which module a new client has."""
        self._only_first &= number == 0
        if not is_torch_client(client):
            return
        module = _module(client)
        if id(module) not in self._modules:
            self._modules[id(module)] = module
            self._first_user[id(module)] = number
        elif self._first_user[id(module)] != number:
            self._shared[id(module)] = client

    def note_call(self, number: int, vector: np.ndarray) -> None:
        """Does nothing, because `close` reads the modules themselves."""

    @property
    def needs_second_client(self) -> bool:
        """Whether only another client can show that the module is shared, as after a run that had already finished."""
        return self._only_first and len(self._modules) > 0

    def set_result(self, arrays: Sequence[np.ndarray]) -> None:
        """Loads the final parameters into each module that several clients have had."""
        for client in self._shared.values():
            client.set_parameters(arrays)

    def close(self) -> None:
        """Remembers what the run leaves in the modules, for the runs after it."""
        for key, module in self._modules.items():
            if (left := _checksums(module)) == self._initial:
                continue
            if key not in _left_in_modules:
                weakref.finalize(module, _left_in_modules.pop, key, None)
            _left_in_modules[key] = left


class HiddenModels:
    """Stands for `TorchModels` if clients do not show their model. It recognizes what a run has left by the values."""

    needs_second_client = False

    def __init__(self, initial: np.ndarray) -> None:
        self._initial = checksum_of_values(initial, SAMPLE)
        self._last: int | None = None  # what a model of all clients holds now
        self._last_of_first: int | None = None  # what a model of client 0 alone holds now
        self.inherited = self._initial in _left_by_arrays

    def note_client(self, number: int, client: Any) -> None:
        """Does nothing."""

    def note_call(self, number: int, vector: np.ndarray) -> None:
        """Notes the parameters that a client has trained or evaluated."""
        self._last = checksum_of_values(vector, SAMPLE)
        if number == 0:
            self._last_of_first = self._last

    def set_result(self, arrays: Sequence[np.ndarray]) -> None:
        """Does nothing, because such a client has no method for it."""

    def close(self) -> None:
        """Remembers what the run may have left, for the next run."""
        if left := {x for x in (self._last, self._last_of_first) if x is not None and x != self._initial}:
            _left_by_arrays.clear()
            _left_by_arrays.update(left)


Models = Union[TorchModels, HiddenModels]


class WideTensors:
    """Holds the values that a client's float64 tensors have before a call.

    Loading parameters leaves such a tensor alone if it is equal in float32. Its further digits would thus pass from one
    call of a shared model to the next, and the result would depend on the order of the calls.
    """

    def __init__(self, client: Any) -> None:
        self._client = client
        tensors = client._tensors() if is_torch_client(client) else []
        self._values = {
            index: t.detach().clone()
            for index, t in enumerate(tensors)
            if (t.is_floating_point() or t.is_complex()) and t.element_size() > (8 if t.is_complex() else 4)
        }

    def restore(self) -> None:
        """Gives the tensors those values back."""
        tensors = self._client._tensors() if self._values else []
        for index, value in self._values.items():
            tensors[index].detach().copy_(value)


def _module(client: Any) -> Any:
    from .._core.model import unwrap

    return unwrap(client.model)


def _checksums(module: Any) -> tuple:
    trained = (p for p in module.parameters() if p.requires_grad and not p.is_meta)
    return guarded(tuple, otherwise=())(int(checksum_of_whole(p)) for p in trained)
