"""Finds a thread that may change the script's variables during an evaluation, which would count as a side effect."""

import sys
import threading
import traceback
import weakref

from .._base.script_files import UserCode

# The threads that have a job, and stand for processes of their own.
trainers: "weakref.WeakSet[threading.Thread]" = weakref.WeakSet()


def thread_of_script() -> str:
    """Returns the name of another thread that runs the script's code, or "". The main thread usually only waits."""
    code = UserCode()
    frames = sys._current_frames()
    for thread in threading.enumerate():
        if thread not in (threading.current_thread(), threading.main_thread()) and thread not in trainers:
            stack = traceback.walk_stack(frames[thread.ident]) if thread.ident in frames else ()
            if any(code.has_module(frame.f_globals.get("__name__")) for frame, _ in stack):
                return thread.name
    return ""
