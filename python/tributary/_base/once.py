"""Warnings that would otherwise be repeated in every step, round or process."""

import logging

from . import run_folder

log = logging.getLogger("tributary")


class WarnOnce:
    """Logs one warning for each subject. `subject in warn` reports whether that has happened."""

    def __init__(self) -> None:
        self._subjects: set[str] = set()

    def __contains__(self, subject: str) -> bool:
        return subject in self._subjects

    def __call__(self, text: str, *args: object) -> None:
        """Logs a warning whose subject is its format string."""
        self.about(text, text, *args)

    def about(self, subject: str, text: str, *args: object) -> None:
        """Logs a warning. Its record names the subject, so that a simulation can drop those of further processes."""
        if subject not in self._subjects:
            self._subjects.add(subject)
            log.warning(text, *args, extra={"subject": subject})

    def in_launch(self, subject: str, text: str, *args: object) -> None:
        """As `about`, but once for all processes of a `tributary run` and their restarts."""
        if subject not in self._subjects and run_folder.is_first_time(subject):
            self.about(subject, text, *args)
        self._subjects.add(subject)
