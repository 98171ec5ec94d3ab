"""Starts Accelerate's trackers in a process that takes the lead, since Accelerate starts them only in the main one."""

import weakref
from typing import Any, Callable

from .._base.findings import Refusals


class Trackers:
    """Keeps the calls of `init_trackers` that this process has skipped. It does not keep an accelerator alive."""

    def __init__(self) -> None:
        self._skipped: list[tuple[Callable, weakref.ref, tuple, dict]] = []
        self._accelerator: Callable[[], Any] = type(None)
        self._job = ""
        self._checked = False
        self._refuse = Refusals()

    def watch(self, job: str, accelerator: object, refuse: Refusals) -> None:
        """Names the accelerator that should have trackers after a takeover."""
        self._job = job
        self._refuse = refuse
        self._accelerator = weakref.ref(accelerator)

    def note_skipped(self, function: Callable, args: tuple, kwargs: dict) -> None:
        """Takes note of any call that only the main process makes."""
        if getattr(function, "__qualname__", "") == "Accelerator.init_trackers":
            self._skipped.append((function, weakref.ref(args[0]), args[1:], kwargs))

    def take_over(self) -> None:
        """Makes the skipped calls, or refuses a script that has skipped them itself."""
        while self._skipped:
            function, reference, args, kwargs = self._skipped.pop(0)
            owner = reference()
            if owner is not None and owner.is_main_process:
                function(owner, *args, **kwargs)
        if self._lacks_trackers() and self._accelerator().is_main_process:
            self._advise("this process takes the lead without trackers, so accelerator.log() writes nothing")

    def check_follower(self) -> None:
        """Refuses the first step of a process that does not lead, if it could not continue the trackers."""
        if not self._checked and self._lacks_trackers() and self._accelerator().process_index == 0:
            self._advise("this process has not started the trackers, so their curves would end if it took the lead")
        self._checked = True

    def _lacks_trackers(self) -> bool:
        accelerator = self._accelerator()
        return bool(getattr(accelerator, "log_with", None)) and not accelerator.trackers and not self._skipped

    def _advise(self, problem: str) -> None:
        self._refuse(
            "trackers",
            f"job {self._job!r}: {problem}: "
            "call accelerator.init_trackers() in every process, and not under if accelerator.is_main_process",
        )
