"""Gives each warning once in a run."""

import logging

log = logging.getLogger("tributary")


class Once:
    """Remembers the subjects about which this process has warned.

    A log record names its subject, so that the script can also drop the repetitions of other processes.
    """

    def __init__(self) -> None:
        self._subjects: set[str] = set()

    def __contains__(self, subject: str) -> bool:
        return subject in self._subjects

    def warn(self, subject: str, text: str) -> None:
        """Logs the text, unless a warning about the subject was logged before."""
        if subject not in self._subjects:
            self._subjects.add(subject)
            log.warning("%s", text, extra={"subject": subject})
