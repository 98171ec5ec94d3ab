"""Describes the PEFT adapter of a model to its job, so that `tributary model --adapters` can write PEFT's folder."""

import json
import sys
from typing import Any, Collection

from .inspection import attributes_of

PREFIX = "base_model.model."  # A model that got its adapter from transformers' add_adapter lacks it.
COMPILED = "_orig_mod."


def describe_adapter(model: Any, tensors: Collection[str]) -> dict[str, Any] | None:
    """Returns the job's `peft_adapter` (job/peft.go), or None if the model has none. `tensors` are the job's names."""
    peft = sys.modules.get("peft")
    if peft is None:
        return None
    owners: dict[str, Any] = {}  # the outermost modules with adapters, by the prefix of their tensors
    for name, module in model.named_modules():
        prefix = f"{name}." if name else ""
        has_adapter = isinstance(module, peft.PeftModel) or attributes_of(module).get("peft_config")
        if has_adapter and not prefix.startswith(tuple(owners)):
            owners[prefix] = module
    if not owners:
        return None
    try:
        return _describe(peft, owners, set(tensors))
    except Exception as e:  # The job can train all the same, and the export says why it is refused.
        return {"problem": f"PEFT could not name its tensors ({type(e).__name__}: {e!s:.200})"}


def _describe(peft: Any, owners: dict[str, Any], tensors: set[str]) -> dict[str, Any]:
    found = [
        (prefix, module, adapter, _saved_names(peft, module, adapter, prefix))
        for prefix, module in owners.items()
        for adapter in module.peft_config
    ]
    trained = [x for x in found if tensors & {*x[3].values()}] or found[:1]
    if len(trained) > 1:
        return {"problem": f"it trains {len(trained)} adapters"}
    prefix, module, adapter, saved = trained[0]
    if lacking := next((name for name, own in saved.items() if own not in tensors), None):
        return {"problem": f"PEFT saves {lacking}, which is frozen or computed, and so is not in the job"}
    prefix = prefix.replace(COMPILED, "")
    added = "" if isinstance(module, peft.PeftModel) else PREFIX
    # PEFT also loads other tensors of the base model, such as an unfrozen layer, if they are in the file.
    names = {name: added + name.removeprefix(prefix) for name in sorted(tensors) if name.startswith(prefix)}
    names.update({own: added + name for name, own in saved.items() if own})
    if not {*names.values()} >= {added + name for name in saved}:
        return {"problem": "PEFT saves one of its tensors under two names"}
    config = {**module.peft_config[adapter].to_dict(), "inference_mode": True}
    return {"config": json.loads(json.dumps(config, default=_plain)), "names": names}


def _saved_names(peft: Any, module: Any, adapter: str, prefix: str) -> dict[str, str | None]:
    """Returns the model's name for each tensor that PEFT would save, or None for one that PEFT computes.

    PEFT gets tensors without values, because it would gather sharded ones, and only one process is here.
    """
    torch = sys.modules["torch"]
    named = [*module.named_parameters(remove_duplicate=False), *module.named_buffers(remove_duplicate=False)]
    blanks = {id(t): torch.empty(t.shape, device="meta") for _, t in named}
    first_names = {id(blanks[id(t)]): (prefix + name).replace(COMPILED, "") for name, t in reversed(named)}
    state = {name.replace(COMPILED, ""): blanks[id(t)] for name, t in named}
    saved = peft.get_peft_model_state_dict(module, state, adapter, save_embedding_layers=False)
    return {name: first_names.get(id(t)) for name, t in saved.items()}


def _plain(value: Any) -> Any:
    if isinstance(value, (set, frozenset)):
        return sorted(value)
    raise TypeError(f"the configuration has a {type(value).__name__}")
