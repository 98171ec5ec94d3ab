"""Keeps an error in a check that only warns from ending the run.

A guard must not surround a collective: a process that failed before it would leave the others of its group waiting.
Guard the local computation, and pass its fallback to the collective, as in `site.all(guarded(compute, None)())`.

Refusals, the script's own exceptions, and errors of the connection or the device still end the run.
"""

import contextlib
import functools
import logging
import os
import re
import sys
import traceback
from typing import Any, Callable, ContextManager, Iterator, TypeVar, cast

from ..errors import TributaryError
from .script_files import UserCode

log = logging.getLogger("tributary")

STRICT = "TRIBUTARY_STRICT_CHECKS"  # With the value 1, as in all tests, the error of a check is raised.

_DEVICE_CLASSES = ("AcceleratorError", "OutOfMemoryError", "CudaError", "DistError")  # Torch 1 lacks some of them.
_DEVICE_TEXT = re.compile(r"\b(CUDA|HIP|XPU|cuDNN|NCCL)( driver)? error|(CUDA|HIP|XPU|MPS backend) out of memory")

F = TypeVar("F", bound=Callable[..., Any])

_reported: set[str] = set()  # the lines of this package that have failed


def guarded(compute: F, otherwise: object = None) -> F:
    """Returns a function that calls `compute`. If that fails, it logs the error once, and returns `otherwise`.

    Refusals, exceptions of the user's code, and errors of the connection or the device are raised as usual.
    """

    @functools.wraps(compute)
    def call(*args: Any, **options: Any) -> Any:
        try:
            return compute(*args, **options)
        except Exception as error:
            if os.environ.get(STRICT) == "1" or _ends_run(error):
                raise
            _report(error)
            return otherwise

    return cast(F, call)


def guarded_block(watch: Callable[..., Iterator[None]]) -> Callable[..., ContextManager[None]]:
    """Is like `contextlib.contextmanager`, and guards the code before and after the `yield`, but not the block."""
    unguarded = contextlib.contextmanager(watch)

    @contextlib.contextmanager
    @functools.wraps(watch)
    def surround(*args: Any, **options: Any) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            guarded(stack.enter_context)(unguarded(*args, **options))
            yield
            guarded(stack.close)()

    return surround


def _ends_run(error: Exception) -> bool:
    return isinstance(error, (TributaryError, ConnectionError)) or _is_of_device(error) or _is_of_user(error)


def _is_of_device(error: Exception) -> bool:
    if "torch" not in sys.modules or not isinstance(error, RuntimeError):
        return False
    return any(cls.__name__ in _DEVICE_CLASSES for cls in type(error).__mro__) or bool(_DEVICE_TEXT.search(str(error)))


def _is_of_user(error: Exception) -> bool:
    """Reports whether the error comes from a function of the user, such as a `state_dict` or a signal handler.

    A special method, such as `__torch_dispatch__` or `__len__`, only says that an object lacks what the check assumed.
    """
    code = UserCode()
    for frame, _ in traceback.walk_tb(error.__traceback__):
        if code.has_module(frame.f_globals.get("__name__")):
            name = frame.f_code.co_name
            return name == "__call__" or not (name.startswith("__") and name.endswith("__"))
    return False


def _report(error: Exception) -> None:
    lines = [
        f"{frame.f_globals['__name__']}:{number}"
        for frame, number in traceback.walk_tb(error.__traceback__)
        if str(frame.f_globals.get("__name__")).startswith("tributary.")
    ]
    place = lines[-1]
    if place in _reported:
        return
    _reported.add(place)
    log.warning(
        "a check has failed in %s (%s: %.200s), so the run continues without its warning: "
        "to report this bug with a traceback, set %s=1",
        place,
        type(error).__name__,
        str(error).partition("\n")[0],
        STRICT,
        extra={"subject": place},
    )
