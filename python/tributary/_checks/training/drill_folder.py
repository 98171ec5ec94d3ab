"""The folder through which the processes of `tributary run --drill` and their launcher report to each other.

It is empty when the run begins. The launcher's side is cmd/internal/launcher/launch/drill.go.

    JOB.joined                 A process has checked the drill's steps against the job.
    JOB.STEP.killed-INDEX      The launcher's process INDEX has been killed at the step.
    JOB.STEP.rank-RANK-MEMBER  The fingerprints of a unit, from one member of a process group.
    JOB.STEP.same              The job has passed the step.
    JOB.STEP.rounded           How a gradient of the step differs, if the device's rounding may explain that.
    restart-INDEX              The launcher should restart the process, and not count that as a crash.
    away-INDEX                 That restart has to wait while this file exists.
    present-INDEX              The name of the job that the process has joined since its last start.
    takeover                   The plan of the takeover. While this file exists, a crash fails the run.
    takeover-over              The takeover has ended, or was skipped.
    exited                     Some process has ended for good, so no process waits for another any more.
    differs                    The message with which the run fails.
"""

import os
import pathlib


class DrillFolder:
    """One process's access to the folder."""

    def __init__(self, path: str) -> None:
        self.index = int(os.environ.get("TRIBUTARY_LOCAL_RANK") or 0)
        self._path = pathlib.Path(path)

    def __truediv__(self, name: str) -> pathlib.Path:
        return self._path / name

    def read(self, name: str) -> str:
        """Returns the text of a file, or "" if it does not exist."""
        try:
            return (self / name).read_text(encoding="utf-8")
        except FileNotFoundError:
            return ""

    def write(self, name: str, text: str) -> None:
        """Writes a file so that other processes never see a part of it."""
        partial = self / f"partial-{os.getpid()}"
        partial.write_text(text, encoding="utf-8")
        partial.replace(self / name)

    def claim(self, name: str) -> bool:
        """Creates a file, and reports whether this process was the first to do so."""
        try:
            (self / name).touch(exist_ok=False)
        except FileExistsError:
            return False
        return True

    def announce_kill(self) -> None:
        """Says that the drill is about to end this process."""
        (self / f"present-{self.index}").unlink(missing_ok=True)
        (self / f"restart-{self.index}").touch()
