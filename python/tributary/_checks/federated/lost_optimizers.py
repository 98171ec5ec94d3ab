"""Notices that the optimizer of a client or a node loses its state between rounds, or shares it with other nodes."""

import contextlib
import dataclasses
import numbers
import sys
import weakref
from typing import Any, Callable, Iterator

from ..._base.guard import guarded, guarded_block
from ...errors import Invalid

ROUNDS = 5  # A process watches the first rounds that it sees.
ADVICE = "keep each node's optimizer.state_dict() in tributary.client_state(), and load it in fit"

Hook = Callable[[Any], None]
Versions = list[tuple[weakref.ref, int]]  # tensors, each with the count of its changes in place


@dataclasses.dataclass
class _Use:
    """What one call of `fit` does with an optimizer."""

    optimizer: Any
    began_empty: bool
    inherited: bool  # It began with the state that another node had left.
    steps: int = 0
    depth: int = 0  # A subclass's step may call the step of its base class.


class OptimizerWatch:
    """Watches the steps of torch's optimizers during calls of `fit`. It changes no result."""

    def __init__(self) -> None:
        self._rounds: set[int] = set()
        self._empty_rounds: set[int] = set()  # those after the first in which a new optimizer took a single step
        self._left: weakref.WeakKeyDictionary[Any, tuple[int, Versions]] = weakref.WeakKeyDictionary()  # with the node
        self._filled: dict[int, list[weakref.ref]] = {}  # by client: the optimizers that its last call left with state

    def __reduce__(self) -> tuple:
        return OptimizerWatch, ()  # Another process has other optimizers.

    @guarded_block
    def watching(self, node: int, number: int) -> Iterator[None]:
        """Surrounds the call of a node's `fit` in a round, and raises `Invalid` if the node's state is wrong."""
        torch = sys.modules.get("torch")
        if len(self._rounds) < ROUNDS:
            self._rounds.add(number)
        if torch is None or number not in self._rounds:
            yield
            return
        with self._uses(torch, node) as uses:
            yield
        for use in uses.values():
            self._judge(use, node, number)
        uses.clear()

    @contextlib.contextmanager
    def restarted(self, client: int, built: list[Any]) -> Iterator[list[str]]:
        """Surrounds a call of a client for which `make_client` has built the given optimizers.

        The list then names those that began empty and hold state, although the client's last call had filled others.
        """
        names: list[str] = []
        empty = [x for x in built if not _state_tensors(x)]
        if not empty:
            yield names
            return
        with self._uses(sys.modules["torch"], client) as uses:
            yield names
        # fit may have loaded a state before the first step.
        filled = [x for x in empty if _state_tensors(x) and (id(x) not in uses or uses[id(x)].began_empty)]
        if earlier := [ref() for ref in self._filled.get(client, ())]:
            names.extend(type(x).__name__ for x in filled if not any(x is other for other in earlier))
        self._filled[client] = [weakref.ref(x) for x in filled]
        uses.clear()

    @contextlib.contextmanager
    def _uses(self, torch: Any, node: int) -> Iterator[dict[int, _Use]]:
        """Yields a dict that collects what the block does with each optimizer, by the optimizer's id."""
        uses: dict[int, _Use] = {}

        @guarded
        def before(optimizer: Any) -> None:
            if id(optimizer) not in uses:
                uses[id(optimizer)] = _Use(optimizer, not _state_tensors(optimizer), self._inherits(optimizer, node))
            use = uses[id(optimizer)]
            use.steps += use.depth == 0
            use.depth += 1

        @guarded
        def after(optimizer: Any) -> None:
            if id(optimizer) in uses:  # Another thread may have begun its step before the block.
                uses[id(optimizer)].depth -= 1

        with around_steps(before, after):
            yield uses

    def _inherits(self, optimizer: Any, node: int) -> bool:
        """Reports whether the optimizer's state is untouched since the call of another node."""
        last, versions = self._left.get(optimizer, (node, []))
        tensors = _state_tensors(optimizer)
        same = [t._version == version and t is ref() for t, (ref, version) in zip(tensors, versions)]
        return last != node and bool(same) and all(same)

    def _judge(self, use: _Use, node: int, number: int) -> None:
        tensors = _state_tensors(use.optimizer)
        self._left[use.optimizer] = node, [(weakref.ref(t), t._version) for t in tensors]
        if use.inherited:
            raise _refusal(use, "serves several nodes, so they share its state, such as momentum")
        elif tensors and use.began_empty and use.steps == 1 and number > 1:
            self._empty_rounds.add(number)
            if len(self._empty_rounds) > 1:  # An optimizer may join the training in a later round.
                raise _refusal(
                    use, "starts empty and takes one step in each round, so its state, such as momentum, is lost"
                )


def _refusal(use: _Use, problem: str) -> Invalid:
    return Invalid(f"the optimizer {type(use.optimizer).__name__} {problem}: {ADVICE}")


def _state_tensors(optimizer: Any) -> list[Any]:
    """Returns the tensors that earlier steps have left. Those that Adagrad has from the start do not count."""
    is_tensor = sys.modules["torch"].is_tensor
    entries = [entry for entry in getattr(optimizer, "state", {}).values() if isinstance(entry, dict)]
    steps: Any = entries[0].get("step", 1) if entries else 1
    if not steps.any() if is_tensor(steps) else isinstance(steps, numbers.Real) and steps == 0:
        return []
    return [x for entry in entries for x in entry.values() if is_tensor(x) and not x.is_inference()]


@contextlib.contextmanager
def around_steps(before: Hook, after: Hook) -> Iterator[None]:
    """Calls the two functions with each optimizer that takes a step within the block."""
    module = sys.modules["torch.optim.optimizer"]
    with (
        module.register_optimizer_step_pre_hook(lambda optimizer, *_: before(optimizer)),
        module.register_optimizer_step_post_hook(lambda optimizer, *_: after(optimizer)),
    ):
        yield
