"""Mixes a round's seed into the seeding that Hugging Face's Trainer, TRL and Lightning do themselves.

A Trainer seeds all generators with 42 when it is built. Inside a client's call, that would give every round the same
rows, and every site the same noise. The wrappers stay installed, and change nothing outside of such a call, or if the
user's own code calls the function.
"""

import contextlib
import contextvars
import functools
import inspect
import sys
from types import FrameType, ModuleType
from typing import Any, Callable, ContextManager, Iterator, Protocol

from .._base.imports import after_import
from .._base.inspection import attributes_of

LIBRARIES = ("accelerate", "lightning", "lightning_fabric", "pytorch_lightning", "transformers", "trl")
# These functions seed all global generators with their first argument.
SEEDERS = (
    ("transformers.trainer_utils", "set_seed"),
    ("accelerate.utils.random", "set_seed"),
    ("lightning.fabric.utilities.seed", "seed_everything"),
    ("lightning_fabric.utilities.seed", "seed_everything"),
)
# These make samplers with generators of their own, and take the seed as the given keyword.
SAMPLERS = (
    ("accelerate.data_loader", "SeedableRandomSampler.__init__", "data_seed"),
    ("trl.trainer.utils", "RepeatSampler.__init__", "seed"),
    ("lightning.pytorch.trainer.connectors.data_connector", "_get_distributed_sampler", "seed"),
    ("pytorch_lightning.trainer.connectors.data_connector", "_get_distributed_sampler", "seed"),
)


class Mixer(Protocol):
    """The seed of a call; see `RoundSeed`."""

    def mixed(self, given: object) -> int: ...

    def overriding(self, given: object) -> ContextManager[None]: ...


_current: contextvars.ContextVar[Mixer | None] = contextvars.ContextVar("round_seed", default=None)


@contextlib.contextmanager
def mixing(seed: Mixer | None) -> Iterator[None]:
    """Mixes a seed into the libraries' own within the block. None leaves those as they are."""
    _install()
    token = _current.set(seed)
    try:
        yield
    finally:
        _current.reset(token)


@functools.cache
def _install() -> None:
    for module, name in SEEDERS:
        after_import(module, functools.partial(_wrap_seeder, name))
    for module, path, keyword in SAMPLERS:
        after_import(module, functools.partial(_wrap_sampler, path, keyword))


def _wrap_seeder(name: str, module: ModuleType) -> None:
    if (original := getattr(module, name, None)) is None:
        return

    @functools.wraps(original)
    def seeder(*args: Any, **options: Any) -> Any:
        seed = _current.get()
        if seed is None or not _is_called_by_library(inspect.currentframe()):
            return original(*args, **options)
        with seed.overriding(args[0] if args else options.get("seed")):
            return original(*args, **options)

    for other in list(sys.modules):  # The libraries import these functions by name.
        if other.partition(".")[0] in LIBRARIES and attributes_of(sys.modules.get(other)).get(name) is original:
            setattr(sys.modules[other], name, seeder)


def _is_called_by_library(wrapper: FrameType | None) -> bool:
    caller = wrapper and wrapper.f_back
    if caller and caller.f_code.co_name == "enable_full_determinism":  # It only passes its argument on.
        caller = caller.f_back
    return caller is not None and str(caller.f_globals.get("__name__")).partition(".")[0] in LIBRARIES


def _wrap_sampler(path: str, keyword: str, module: ModuleType) -> None:
    class_name, _, name = path.rpartition(".")
    owner = getattr(module, class_name, None) if class_name else module
    original: Callable[..., Any] | None = vars(owner).get(name) if owner else None
    if original is None:
        return

    @functools.wraps(original)
    def make(*args: Any, **options: Any) -> Any:
        seed = _current.get()
        # A seed in the place of a positional argument comes from the user's code.
        if seed is not None and keyword not in inspect.signature(original).bind_partial(*args).arguments:
            options[keyword] = seed.mixed(options.get(keyword))
        return original(*args, **options)

    setattr(owner, name, make)
