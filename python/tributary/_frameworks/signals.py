"""Delays a framework's signal handler until a step has ended."""

import signal
import threading
from typing import Callable


class DeferredSignal:
    """Within a `with` block, the handler of a signal runs only when `deliver` is called, and at the block's end.

    A handler that saves a checkpoint needs this, because the model and the optimizer's state on the servers belong to
    the same step only between two steps.
    """

    def __init__(self, number: int) -> None:
        self._number = number
        self._handler: Callable | None = None
        self._pending = False

    def __enter__(self) -> "DeferredSignal":
        handler = signal.getsignal(self._number)
        if callable(handler) and threading.current_thread() is threading.main_thread():
            self._handler = handler
            signal.signal(self._number, self._note)
        return self

    def _note(self, *_: object) -> None:
        self._pending = True

    def deliver(self) -> None:
        """Runs the handler if the signal has arrived since the last call."""
        if self._pending and self._handler is not None:
            self._pending = False
            self._handler(self._number, None)

    def __exit__(self, error: type | None, *_: object) -> None:
        if signal.getsignal(self._number) == self._note:
            signal.signal(self._number, self._handler)
        if error is None:
            self.deliver()
