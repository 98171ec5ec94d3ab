"""Keeps the module names of release 0.3.0 importable, for scripts and for pickled models that use them."""

import importlib
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Optional

# The present location of each module that used to be at the top of the package.
MOVED = {
    "arguments": "_base.arguments",
    "barrier": "_launch.barrier",
    "callsite": "_loop.callsite",
    "changes": "_checks.training.changes",
    "client_arrays": "_federated.client_arrays",
    "client_calls": "_federated.client_calls",
    "closures": "_loop.closures",
    "derivatives": "_base.derivatives",
    "embedding": "_tables.embedding",
    "ending": "_loop.ending",
    "epochs": "_loop.epochs",
    "experiments": "_launch.experiments",
    "exported": "_tables.exported",
    "exporting": "_launch.exporting",
    "federation": "_federated.federation",
    "hashing": "_tables.hashing",
    "hf_best": "hf._best",
    "hf_forms": "hf._forms",
    "hf_history": "hf._history",
    "hf_subclasses": "hf._subclasses",
    "hooks": "_federated.hooks",
    "inner": "_loop.inner",
    "job_queries": "_launch.job_queries",
    "jobs": "_launch.jobs",
    "launch": "_launch.launch",
    "leading": "_launch.leading",
    "lightning_state": "lightning._state",
    "loss_process": "_losses.loss_process",
    "losses": "_losses.losses",
    "main_process": "_frameworks.main_process",
    "messages": "_base.messages",
    "notes": "_loop.notes",
    "overlap": "_loop.overlap",
    "row_files": "_tables.row_files",
    "row_gradients": "_tables.row_gradients",
    "row_transfer": "_tables.row_transfer",
    "sampled": "_frameworks.sampled",
    "scaling": "_loop.scaling",
    "schedulers": "_wrap.schedulers",
    "sharded": "_loop.sharded",
    "siblings": "_loop.siblings",
    "simulation": "_federated.simulation",
    "sparse_adam": "_tables.sparse_adam",
    "tables": "_tables.tables",
    "torch_client": "_federated.torch_client",
    "torch_rules": "_wrap.torch_rules",
    "transfer": "_loop.transfer",
    "trees": "_base.trees",
    "trials": "_launch.trials",
    "unused": "_loop.unused",
    "wrapping": "_wrap.wrapping",
}
# The present module of each name that has left one of these modules.
SPLIT_OFF = {
    "changes": {"SAMPLES": "_checks.samples", "stored_tensors": "_loop.store"},
    "closures": {"split_players": "_loop.description"},
    "wrapping": {"MOST_GROUPS": "_wrap.groups"},
}


class MovedModules:
    """An import hook for `sys.meta_path` that resolves a former name to the module itself, not to a copy."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> Optional[ModuleSpec]:
        package, _, former = name.rpartition(".")
        if package != __package__ or former not in MOVED:
            return None
        # Deriving from importlib.abc.Loader would slow down the start of the command.
        return ModuleSpec(name, self)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Lets Python create a placeholder, which `exec_module` replaces."""

    def exec_module(self, placeholder: ModuleType) -> None:
        former = placeholder.__name__.rpartition(".")[2]
        module = importlib.import_module(f".{MOVED[former]}", __package__)
        for name, home in SPLIT_OFF.get(former, {}).items():
            setattr(module, name, getattr(importlib.import_module(f".{home}", __package__), name))
        sys.modules[placeholder.__name__] = module
