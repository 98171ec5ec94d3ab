"""Decides whether the running backward() is directly followed by step(), so that nothing can change its gradients.

It reads the bytecode of the caller. Anything that it does not know counts as no.
"""

import dis
import functools
import sys
import threading
import types

import torch


HARMLESS_METHODS = ("item", "detach")
# A loop that names these errors may catch one in the middle of a backward pass, and compute the gradient again.
RETRIES = {"RuntimeError", "OutOfMemoryError", "MemoryError", "Exception", "BaseException"}
PADDING = ("NOP", "PUSH_NULL", "EXTENDED_ARG")
VARIABLES = ("LOAD_FAST", "LOAD_FAST_CHECK", "LOAD_FAST_BORROW", "LOAD_NAME", "LOAD_GLOBAL", "LOAD_DEREF")
ATTRIBUTES = ("LOAD_ATTR",)
CALLS = ("CALL", "CALL_KW")


def step_follows(optimizer: torch.optim.Optimizer, thread: int) -> bool:
    """Reports whether the statement after the thread's running backward() is `step()` or `step(loss=…)`."""
    frame: types.FrameType | None = (
        sys._getframe() if threading.get_ident() == thread else sys._current_frames().get(thread)
    )
    while frame is not None and frame.f_code is not getattr(torch.Tensor.backward, "__code__", None):
        frame = frame.f_back
    caller = frame and frame.f_back
    path = caller and _stepped_next(caller.f_code, caller.f_lasti)
    if (
        not caller
        or not path
        or any(f is not None and RETRIES.intersection(f.f_code.co_names) for f in (caller, caller.f_back))
    ):
        return False
    found = caller.f_locals.get(path[0], caller.f_globals.get(path[0]))
    for name in path[1:]:
        found = getattr(found, "__dict__", {}).get(name)
    return found is optimizer


@functools.lru_cache(maxsize=64)
def _stepped_next(code: types.CodeType, offset: int) -> tuple[str, ...]:
    """Returns the variable and attributes whose step() the statement after the call at an offset calls, or ()."""
    rest = [i for i in dis.get_instructions(code) if i.offset > offset and i.opname not in PADDING]
    if len(rest) < 2 or rest[0].opname != "POP_TOP" or rest[1].opname not in VARIABLES:
        return ()
    end = next(n for n in range(2, len(rest)) if rest[n].opname not in ATTRIBUTES)
    *path, method = (i.argval for i in rest[1:end])
    keywords = ()
    previous = rest[end - 1]
    for n, i in enumerate(rest[end:], end):
        if i.opname == "LOAD_CONST" and isinstance(i.argval, tuple):
            keywords = i.argval
        elif i.opname in CALLS and not (previous.opname in ATTRIBUTES and previous.argval in HARMLESS_METHODS):
            plain = i.arg == 0 or (i.arg == 1 and keywords == ("loss",))
            return tuple(path) if plain and method == "step" and rest[n + 1].opname == "POP_TOP" else ()
        elif i.opname not in (*VARIABLES, *ATTRIBUTES, *CALLS):
            break
        previous = i
    return ()
