"""Guesses from the script's bytecode whether it changes weights or gradients in place.

A wrong yes only costs time: a restarted process runs one iteration more, or the gradients are watched for longer.
"""

import collections
import dis
import functools
import re
import types
from typing import Iterable, Iterator, NamedTuple

import torch

_CONSTANTS = ("LOAD_CONST", "LOAD_COMMON_CONSTANT")
_WEIGHTS = {"data", "weight", "bias"}
_BOUNDS = {"clamp_", "clamp_min_", "clamp_max_", "clip_", "renorm_"}
_KEEP_VALUES = {"requires_grad_", "detach_", "share_memory_"}
_SCALING = {"*=", "/=", "-="}
_NOT_IN_LOOP = re.compile(r"forward|reset_parameters|.*(?<![a-z])init(?![a-z]).*|.*initialize.*")


class InPlace(NamedTuple):
    """What the script may change in place."""

    weights: bool = False
    gradients: bool = False


def in_place(codes: Iterable[types.CodeType]) -> InPlace:
    """Looks at some functions, and at those that they define."""
    found = {what for code in codes for what in _targets(code)}
    return InPlace("weights" in found, "gradients" in found)


@functools.lru_cache(maxsize=4096)
def _targets(code: types.CodeType) -> frozenset[str]:
    found = {what for inner in code.co_consts if isinstance(inner, types.CodeType) for what in _targets(inner)}
    if not _NOT_IN_LOOP.fullmatch(code.co_name):
        found.update(_target(line, code) for line in _lines(code))
    return frozenset(found)


def _lines(code: types.CodeType) -> Iterator[list[dis.Instruction]]:
    starts = dict(dis.findlinestarts(code))
    lines = collections.defaultdict(list)
    number = None
    for x in dis.get_instructions(code):
        number = starts.get(x.offset, number)
        lines[number].append(x)
    return iter(lines.values())


def _target(line: list[dis.Instruction], code: types.CodeType) -> str:
    """Returns the field of `InPlace` that a line may change, or ""."""
    read = {x.argval for x in line if x.opname == "LOAD_ATTR"}
    assigned = {x.argval for x in line if x.opname == "STORE_ATTR"}
    methods = {name for name in read - _KEEP_VALUES if re.fullmatch(r"[a-z]\w*_", name) and hasattr(torch.Tensor, name)}
    sets_items = any(x.opname in ("STORE_SUBSCR", "STORE_SLICE") for x in line)
    if "grad" in read | assigned:
        clears = any(x.opname in _CONSTANTS and x.argval is None for x in line)
        replaces = assigned & {"grad", "data"} and not clears
        return "gradients" if methods - {"zero_"} or replaces or sets_items else ""
    scales = any(x.opname == "BINARY_OP" and x.argrepr in _SCALING for x in line)
    has_parameters = not {"parameters", "named_parameters"}.isdisjoint(code.co_names) and "no_grad" in code.co_names
    # Such a name must be what the line changes, as in `p.data.mul_(…)` or `layer.weight[mask] = 0`.
    after = [b for a, b in zip(line, line[1:]) if a.opname == "LOAD_ATTR" and a.argval in _WEIGHTS]
    is_named = any(x.argval in methods if x.opname == "LOAD_ATTR" else sets_items for x in after)
    is_named = is_named or "data" in assigned or scales and bool(assigned & _WEIGHTS)
    return "weights" if is_named or methods & _BOUNDS or has_parameters and (methods or scales) else ""
