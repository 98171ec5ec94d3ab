"""Tells code that runs at the exit of a process whether its script has failed."""

import multiprocessing.process
import sys
import threading
from types import FrameType

_BOOTSTRAP = getattr(multiprocessing.process.BaseProcess, "_bootstrap").__code__

# A child of multiprocessing catches the exception that ends it. Only this frame then has the child's exit status.
_bootstrap: FrameType | None = None


def _find_bootstrap(frame: FrameType | None) -> FrameType | None:
    while frame is not None and frame.f_code is not _BOOTSTRAP:
        frame = frame.f_back
    return frame


def watch() -> None:
    """Prepares `has_failed`. It must be called while the script is running."""
    global _bootstrap
    # No variable may refer to this function's own frame. That cycle would keep the callers' objects, and their ranks.
    main = threading.main_thread().ident or 0
    _bootstrap = _find_bootstrap(sys._current_frames().get(main))


def has_failed() -> bool:
    """Reports whether an exception has ended the script, or a child of multiprocessing exits with an error."""
    return hasattr(sys, "last_type") or _bootstrap is not None and bool(_bootstrap.f_locals.get("exitcode"))
