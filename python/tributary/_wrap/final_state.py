"""Reads the optimizer state of a finished job, for a checkpoint that a process writes without having trained."""

import contextlib
from typing import Any

import torch

from .._base.state_marks import with_marks
from .._launch.job_queries import connected
from ..errors import TributaryError
from .._optimizers.follower import Follower
from .._core.model import own_name, unwrap
from .torch_rules import translate


def final_state_dict(job: str, connection: dict, model: torch.nn.Module, optimizer: Any, updates: int) -> dict:
    """Returns the state_dict() that the torch optimizer would have after the job's updates.

    It has the mark `missing` if the optimizer ran in the workers, or if its state has other shapes than the parameters.
    """
    out = with_marks({**optimizer.state_dict(), "state": {}}, job=job)
    if not updates:  # The job's zeros are no state yet.
        return out
    names = {id(p): own_name(name) for name, p in unwrap(model).named_parameters()}
    with contextlib.suppress(TributaryError):
        translations = [translate(optimizer, group)[0] for group in optimizer.param_groups]
        slots = {slot: _read(job, connection, slot) for slot in {s for t in translations for s in t.slots.values()}}
        missed = _read(job, connection, "missed") if slots else {}
        for group, saved, translation in zip(optimizer.param_groups, out["param_groups"], translations):
            for p, i in zip(group["params"], saved["params"]):
                name = names.get(id(p), "")
                state = {key: slots[slot][name] for key, slot in translation.slots.items() if name in slots[slot]}
                if state:
                    out["state"][i] = {k: torch.view_as_complex(x) if p.is_complex() else x for k, x in state.items()}
                    own = name in missed and not translation.counts_in_group
                    count = torch.tensor(updates - (float(missed[name].max()) if own else 0.0))
                    (saved if translation.counts_in_group else out["state"][i])["step"] = count
    return out if out["state"] else with_marks(out, missing="the job had finished before the process started")


def _read(job: str, connection: dict, slot: str) -> dict[str, torch.Tensor]:
    """Returns a slot's tensors by name, or none if the job lacks the slot."""
    with connected(connection) as worker:
        answer = worker.ask("load", name=job, slot=slot, as_worker=True)
        reader = Follower(None, job, worker)
        return dict(reader.tensors()) if "version" in answer and reader._take(answer) else {}
