"""Tells code that runs at the exit of a process whether its script has failed."""

import multiprocessing.process
import sys
import threading
import traceback
from types import FrameType

_BOOTSTRAP = getattr(multiprocessing.process.BaseProcess, "_bootstrap").__code__

# A child of multiprocessing catches the exception that ends it. Only this frame then has the child's exit status.
_bootstrap: FrameType | None = None


def watch() -> None:
    """Prepares `has_failed`. It must be called while the script is running."""
    global _bootstrap
    if innermost := sys._current_frames().get(threading.main_thread().ident or 0):
        _bootstrap = next((frame for frame, _ in traceback.walk_stack(innermost) if frame.f_code is _BOOTSTRAP), None)


def has_failed() -> bool:
    """Reports whether an exception has ended the script, or a child of multiprocessing exits with an error."""
    return hasattr(sys, "last_type") or _bootstrap is not None and bool(_bootstrap.f_locals.get("exitcode"))
