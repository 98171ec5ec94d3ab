"""Lets the processes of a job wait until the leader has ended the training, and gives them its result."""

import time

from .._base.watchdog import say_waiting
from .._launch import machines
from .._launch.leading import LeadFile, Notice
from .mirror import Mirror

PATIENCE = 30.0  # seconds for which a process waits for the successor of a leader on another machine
POLL = 0.02


class Outcome:
    """A file that the leader keeps locked until it has written the result.

    The others thus wait for its last evaluation, but not for a process that was killed. One of them then stands in for
    that leader, because `tributary run` starts a successor only when its other processes have ended. Processes
    on other disks learn the same through the mirror.

    Attributes:
        result: What a leader has published, as far as this process has read it.
        is_shared: Whether this process has found that a leader uses the same folder.
    """

    def __init__(self, path: str, training: list, mirror: Mirror | None = None) -> None:
        """`training` tells this training from others that have used the path."""
        self._path = path
        self._file = LeadFile(path)
        self._mirror = mirror
        self._training = training
        self.result: dict | None = None
        self.is_shared = False

    def hold(self, keeps_result: bool) -> None:
        """Makes the other processes wait. A job that had finished before `keeps_result` of its earlier leader."""
        self._tell(True)
        if self._file.is_open:
            return
        self.result = self._read().content.get("result") if keeps_result else None
        is_locked = self._file.hold()
        if self.result is None:
            self._write(machine=machines.name() if is_locked else None)

    def publish(self, result: dict) -> None:
        """Writes the result and releases the file, if this process holds it."""
        self._write(result=result)
        if self._mirror is not None and self._file.is_open:
            self._mirror.keep("outcome", 0, self._path, everywhere=True)
        self.release()

    def release(self) -> None:
        """Ends the wait of the other processes."""
        self._file.release()
        self._tell(None)

    def _tell(self, leads: bool | None) -> None:
        if self._mirror is not None:
            self._mirror.tell(leads=leads)

    def wait(self, may_stand_in: bool) -> bool:
        """Waits for the result, and reports whether this process has instead taken the place of a lost leader."""
        deadline = None
        while True:
            held, found = self._read()
            self.is_shared = bool(found)
            self.result = found.get("result")
            has_mirror = self._mirror is not None and self._mirror.is_open
            if self._mirror is not None and self.result is None:
                held |= bool(self._mirror.told("leads", elsewhere=True))
                copy = self._mirror.fetch("outcome", 0)
                self.result = self._of_training(LeadFile(copy).read()).content.get("result") if copy else None
            # A former leader that hangs may keep its lock.
            if self.result is not None or not (held or found or has_mirror and may_stand_in):
                return False
            if held:
                deadline = None
            # Another machine's lock may be invisible.
            elif may_stand_in and (not found or found["machine"] == machines.name()):
                if self._file.claim():
                    return True
                self._file.release()
            else:
                deadline = deadline or time.monotonic() + PATIENCE
                if time.monotonic() >= deadline:
                    return False
            say_waiting()
            time.sleep(POLL)

    def _read(self) -> Notice:
        return self._of_training(self._file.read())

    def _of_training(self, notice: Notice) -> Notice:
        held, found = notice
        return Notice(held, found if found.get("training") == self._training else {})

    def _write(self, **content: object) -> None:
        self._file.write({"training": self._training, **content})
