"""Starts Accelerate's trackers in a process that takes the lead, since Accelerate starts them only in the main one."""

import weakref
from typing import Any, Callable

from .._base.once import WarnOnce


class Trackers:
    """Keeps the calls of `init_trackers` that this process has skipped. It does not keep an accelerator alive."""

    def __init__(self) -> None:
        self._skipped: list[tuple[Callable, weakref.ref, tuple, dict]] = []
        self._accelerator: Callable[[], Any] = type(None)
        self._job = ""
        self._warn = WarnOnce()

    def watch(self, job: str, accelerator: object) -> None:
        """Names the accelerator that should have trackers after a takeover."""
        self._job = job
        self._accelerator = weakref.ref(accelerator)

    def note_skipped(self, function: Callable, args: tuple, kwargs: dict) -> None:
        """Takes note of any call that only the main process makes."""
        if getattr(function, "__qualname__", "") == "Accelerator.init_trackers":
            self._skipped.append((function, weakref.ref(args[0]), args[1:], kwargs))

    def take_over(self) -> None:
        """Makes the skipped calls, or warns if the script has skipped them itself."""
        while self._skipped:
            function, reference, args, kwargs = self._skipped.pop(0)
            owner = reference()
            if owner is not None and owner.is_main_process:
                function(owner, *args, **kwargs)
        accelerator = self._accelerator()
        if getattr(accelerator, "log_with", None) and accelerator.is_main_process and not accelerator.trackers:
            self._warn(
                "job %r: this process takes the lead without trackers, so accelerator.log() writes nothing: "
                "call accelerator.init_trackers() in every process, and not under if accelerator.is_main_process",
                self._job,
            )
