"""Warns if torch or a framework lacks a private name that the package uses outside of its adapters.

The package reads many of these names with a default, or only writes them, so a renamed one would turn a feature off
without an error. A missing name is never refused, because most scripts do not need its feature.
"""

import contextlib
import functools
import inspect
import pathlib
import re
import sys
import types
from typing import NamedTuple

from .._base.guard import guarded
from .._base.imports import after_import
from .contract import warn_of_missing


class Use(NamedTuple):
    """The private names that a feature needs of one class or module."""

    feature: str
    owner: str  # the path from the imported module, or "" for that module
    names: str  # separated by spaces


_COMPILED = "models of torch.compile"
_DIVIDED = "divided evaluation"
_HOOKS = "the check of step hooks, and overlap"
_SCALER = "steps under a GradScaler"
_SIMULATION = "simulations in several processes"
_STATE = "finding the state of a model"

_OF_TORCH = (
    Use("noticing changed tensors", "Tensor", "_version _base"),
    Use("sparse tensors in an optimizer's state", "Tensor", "_coalesced_ _indices _values"),
    Use("tensor subclasses", "_C", "DisableTorchFunction DisableTorchFunctionSubclass"),
    Use("the check of step() within backward()", "_C", "_current_graph_task_id"),
    Use("embedding tables, and the check of gradients", "autograd.Variable._execution_engine", "queue_callback"),
    Use("saving embedding tables", "nn.Module", "_load_from_state_dict _save_to_state_dict"),
    Use(_STATE, "nn.Module", "_buffers _extra_state _metadata _modules _non_persistent_buffers_set _parameters"),
    Use(_COMPILED, "nn.Module", "_compiled_call_impl"),
    Use("the check of batch normalization", "nn.modules.batchnorm", "_BatchNorm"),
    Use(_DIVIDED, "nn.Module", "_forward_hooks _forward_pre_hooks"),
    Use(_DIVIDED, "nn.modules.module", "_global_forward_hooks _global_forward_pre_hooks"),
    Use("checksums of many tensors", "_utils", "_flatten_dense_tensors"),
    Use(_HOOKS, "optim.Optimizer", "_optimizer_step_post_hooks _optimizer_step_pre_hooks"),
    Use(_HOOKS, "optim.Optimizer", "_global_optimizer_post_hooks _global_optimizer_pre_hooks"),
    Use("following schedulers", "optim.lr_scheduler.LRScheduler", "_last_lr _opt_called"),
    Use("following schedulers", "optim.lr_scheduler.SequentialLR", "_schedulers"),
    Use(_SCALER, "amp.GradScaler", "_enabled _per_optimizer_states _step_supports_amp_scaling found_inf grad_scale"),
    Use(_SCALER, "", "_amp_foreach_non_finite_check_and_unscale_"),
    Use("the check of a DataLoader's subclass", "utils.data.DataLoader", "_get_iterator"),
    Use("the shares of a validation under Lightning", "utils.data.DataLoader", "_iterator"),
    Use("reading a stream in a loader process", "utils.data._utils.worker", "_worker_info"),
    Use(_SIMULATION, "UntypedStorage", "_cdata"),
    Use(_SIMULATION, "TypedStorage", "_internal _untyped_storage"),
)
_OF_FABRIC = (Use("the check of prepared optimizers and loaders", "wrappers", "_FabricDataLoader _FabricOptimizer"),)
_OF_LIGHTNING = (
    Use(_DIVIDED, "Trainer", "_fit_impl"),
    Use("a round's own order of examples", "trainer.connectors.data_connector", "_get_distributed_sampler"),
)

# The uses by the module after whose import they are checked.
USES = {
    "torch": _OF_TORCH,
    "torch._dynamo": (Use(_COMPILED, "eval_frame.OptimizedModule", "_orig_mod"),),
    "torch.distributed.tensor": (Use("fully_shard", "DTensor", "_local_tensor"),),
    "transformers.trainer_seq2seq": (Use(_DIVIDED, "Seq2SeqTrainer", "_gen_kwargs"),),
    "lightning.fabric": _OF_FABRIC,
    "lightning_fabric": _OF_FABRIC,
    "lightning.pytorch": _OF_LIGHTNING,
    "pytorch_lightning": _OF_LIGHTNING,
}
# Older releases are not checked. They cannot change, and the package allows for the names that they lack.
SINCE = {
    "torch": (2, 6),
    "transformers": (5, 0),
    "lightning": (2, 5),
    "lightning_fabric": (2, 5),
    "pytorch_lightning": (2, 5),
}


@functools.cache
def install() -> None:
    """Checks the modules that the script has imported, or will import."""
    for name in USES:
        after_import(name, functools.partial(check, name))


@guarded
def check(name: str, module: types.ModuleType) -> None:
    """Warns once for each feature whose names a module of `USES` lacks."""
    package = name.partition(".")[0]
    version = re.findall(r"\d+", str(getattr(sys.modules.get(package), "__version__", "")))
    if tuple(map(int, version[:2])) < SINCE[package]:
        return
    missing: dict[str, list[str]] = {}
    for use in USES[name]:
        for lacked in _lacked(_member_of(module, use.owner), use.names.split()):
            missing.setdefault(use.feature, []).append(f"{use.owner or name}.{lacked}")
    for feature, names in missing.items():
        warn_of_missing(package, names, feature)


def _member_of(x: object, path: str) -> object:
    for part in filter(None, path.split(".")):
        x = getattr(x, part, None)
    return x


def _lacked(owner: object, names: list[str]) -> list[str]:
    """Returns the names that an object lacks.

    A class also has the names in its source files, where it sets them on its instances or reads them from an optimizer.
    Without source files, these cannot be checked and count as present.
    """
    lacked = [name for name in names if not hasattr(owner, name)]
    if not lacked or not isinstance(owner, type):
        return lacked
    source = "".join(map(_text_of, _files_of(owner)))
    return [name for name in lacked if source and not re.search(rf"{name}\b(?<!\w{name})", source)]


def _files_of(cls: type) -> set[str]:
    """Returns the files of a class's methods. Its `__module__` may only be the package that exports it."""
    methods = (x for base in cls.__mro__ for x in vars(base).values() if isinstance(x, types.FunctionType))
    return {getattr(inspect.unwrap(method), "__code__", method.__code__).co_filename for method in methods}


def _text_of(file: str) -> str:
    with contextlib.suppress(OSError):
        return pathlib.Path(file).read_text(encoding="utf-8", errors="replace")
    return ""
