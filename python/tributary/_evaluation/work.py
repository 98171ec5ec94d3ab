"""Computes single batches of an evaluation, and makes sure that their results do not depend on the process."""

import contextlib
import dataclasses
import functools
import hashlib
import itertools
from typing import Any, Callable, Iterator, Sequence

import torch

from .._base.generators import States, global_states
from .._base.inner_tensors import inner_tensors
from .._base.reach import Reach
from .._checks.checksums import checksum_of, checksum_of_whole
from .._core.seeds import generators, seed_all, seed_of
from . import reader, results
from .autocast import AutocastWatch
from .draws import OwnGenerators, is_machinery
from .effects import CODE, Appended, Snapshot, append, forward_hook_of_script, name_of
from .inputs import checksum_of_batch, checksums_of_copies, checksums_of_modules, own_weights
from .other_threads import thread_of_script
from .undivided import Undivided

ASK = "to divide it anyway, set trainer.divide_evaluation = True"
OWN_GENERATOR = "it draws from a generator of its own: draw from the global one of torch, numpy or random"


@dataclasses.dataclass
class Evaluation:
    """Stands for `[function(i, batch) for i, batch in enumerate(loader)]`."""

    function: Callable[[int, Any], Any]
    loader: Any
    model: torch.nn.Module
    name: object = None  # plain values that tell it from other evaluations
    limit: int | None = None  # the most batches
    asked: bool = True  # whether the script has asked to divide it
    owner: object = None  # the trainer or module whose method is the step
    ignored: Sequence[object] = ()  # objects in the owner whose changes do not count


def digest(*parts: object) -> str:
    """Returns a name for some plain values."""
    return hashlib.sha256(ascii(parts).encode()).hexdigest()[:32]


def _weights_of(model: torch.nn.Module) -> list[torch.Tensor]:
    """Returns the tensors that hold the values of the parameters and saved buffers, also of quantized ones."""
    return [inner for module in model.modules() for t in own_weights(module) for inner in inner_tensors(t)]


@contextlib.contextmanager
def _inspecting() -> Iterator[None]:
    """Surrounds code that looks into the script's objects. A kind that it does not know must not end the script."""
    try:
        yield
    except (AttributeError, RuntimeError, TypeError, ValueError) as e:
        raise Undivided(f"its model or its data cannot be inspected: {e!r:.200}") from e


class Work:
    """One process's part in an evaluation. Its methods raise `Undivided`, after which `undo` leaves no trace of it.

    Every caller computes batch 0. So if the script has asked, that batch may change anything, such as a cache.

    Attributes:
        count: The number of batches.
    """

    @_inspecting()
    def __init__(self, evaluation: Evaluation, seed: int) -> None:
        self._evaluation = evaluation
        self._seed = seed
        self._loader = loader = reader.as_loader(evaluation.loader)
        if not evaluation.asked and (hook := forward_hook_of_script(evaluation.model)):
            raise Undivided(f"it runs the forward hook {hook}: {ASK}")
        if thread := thread_of_script():
            raise Undivided(f"the thread {thread} runs the script's code, and its changes could be undone")
        self.count = 0
        self._weights = _weights_of(evaluation.model)
        self._autocast = AutocastWatch()
        self._generators = generators({t.device for t in self._weights})
        self._global = global_states(self._generators)
        self._of_data = OwnGenerators(loader.collate_fn, loader.dataset, loader.batch_sampler)
        self._roots = {
            "self": evaluation.owner,
            "model": evaluation.model,
            "function": evaluation.function,
            "collator": functools.partial(loader.collate_fn),  # As a root, a library's collator would be watched too.
        }
        self._ignored = (*evaluation.ignored, loader.dataset)
        self._initial = self._settled = Snapshot(self._roots, self._ignored)
        if evaluation.owner is None and self._initial.metrics:
            name = name_of(self._initial.metrics[0])
            raise Undivided(f"it reaches the metric {name}: return the predictions, and add them afterwards")
        self._of_model = OwnGenerators()
        kept = reader.kept.get(loader)
        self._reader = kept if kept and kept.may_draw == evaluation.asked else reader.Reader(loader, evaluation.asked)

    def describe(self) -> str:
        """Reads batch 0, and returns a digest of the weights and the data."""
        evaluation = self._evaluation
        seed_all(seed_of("evaluated order", self._seed))
        seeded = global_states([torch.default_generator])
        batches = itertools.islice(self._loader.batch_sampler, evaluation.limit)
        order = [batch.tolist() if torch.is_tensor(batch) else list(batch) for batch in batches]
        self._check_draws(seeded.have_changed(), own=False)
        if not order:
            raise Undivided("it has no batch")
        self.count = len(order)
        self._reader.begin(order, self._seed)
        self._first = self._read(0, 1)
        self._first_checksum = checksum_of_batch(self._first)  # The function may change the batch.
        with _inspecting():
            self._of_model = OwnGenerators(evaluation.model, evaluation.function, skips=is_machinery)
            sums = [checksum_of_whole(t) for t in self._weights]
            return digest(order, checksum_of(self._first), [int(x) for x in sums], evaluation.model.training)

    def compute(self, batch: int, plan: int) -> tuple[Any, Appended]:
        """Returns the result of a batch of a plan, and the items that it has appended to lists."""
        data = self._read(batch, plan) if batch else self._first
        self._first = None
        seed_all(seed_of("evaluation", self._seed, batch), self._generators)
        seeded = States(()) if self._evaluation.asked else global_states(self._generators)
        with contextlib.nullcontext() if batch else self._autocast.watching():
            result = self._evaluation.function(batch, data)
        self._check_draws(seeded.have_changed(), self._of_model.have_changed())
        return result, self._take_effects(batch)

    @_inspecting()
    def sketch(self, result: Any) -> results.Sketch:
        """Returns the sketch of the result of batch 0.

        Under autocast or on a GPU, the results of equal inputs differ, so they cannot show slightly different inputs.
        The sketch then has a digest of the whole batch, and of all weights that the function reaches.
        """
        modules = [self._evaluation.model, *self._settled.modules]
        on_gpu = any(t.device.type != "cpu" for module in modules for t in own_weights(module))
        weights = checksums_of_modules(modules) if on_gpu or self._autocast.seen else None
        if weights is None or self._first_checksum is None:
            return results.Sketch(result)
        copies = checksums_of_copies(self._initial.loose, modules)
        return results.Sketch(result, inputs=digest(self._first_checksum, weights, copies))

    def _read(self, batch: int, plan: int) -> Any:
        read = self._reader.read(batch, plan)
        self._check_draws(read.drew_global, read.drew_own)
        return read.batch

    def _check_draws(self, drew_global: bool, own: bool) -> None:
        if own:
            raise Undivided(OWN_GENERATOR)
        if drew_global and not self._evaluation.asked:
            raise Undivided(f"it draws random numbers, and would get other ones: {ASK}")

    def _take_effects(self, batch: int) -> Appended:
        asked = self._evaluation.asked
        collects = asked and self._evaluation.owner is not None  # A trainer's steps append their metrics to lists.
        appended = self._settled.take_appended(new_lists=batch > 0) if collects else []
        if asked and batch == 0:
            self._settled = Snapshot(self._roots, self._ignored)
            return appended
        for path in self._settled.changes():
            if path[0] == "self" and CODE not in path or "_buffers" in path or collects:
                raise Undivided(f"it changes {name_of(path)}: use eval() mode, and collect values in a list instead")
            raise Undivided(f"it changes {name_of(path)}: {'return the values instead' if asked else ASK}")
        return appended

    def undo(self) -> None:
        """Restores the model, the owner, the script's variables and all generators."""
        self._initial.restore()
        self._of_model.restore()
        self._of_data.restore()
        self._global.restore()

    def finish(self) -> None:
        """Leaves the generators as an undivided evaluation without random numbers does."""
        self._global.restore()
        reader.finish(self._loader, self._reader)

    def replay(self, encoded: dict[int, bytes]) -> Iterator:
        """Returns the results in order. Each reaches its device, and appends its items, only when it is taken."""
        return _replay(encoded, self._roots, self._weights[-1].device if self._weights else torch.device("cpu"))


def _replay(encoded: dict[int, bytes], roots: dict, device: torch.device) -> Iterator:
    reach = Reach()
    for batch in range(len(encoded)):
        result, appended = results.decode(encoded.pop(batch), device)
        append(roots, appended, reach)
        yield result
