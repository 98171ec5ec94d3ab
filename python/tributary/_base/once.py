"""Warnings that a training loop would otherwise repeat in every step."""

import logging

log = logging.getLogger("tributary")


class WarnOnce:
    """Logs each warning only once. Warnings with the same format string count as the same."""

    def __init__(self) -> None:
        self._logged: set[str] = set()

    def __call__(self, text: str, *args: object) -> None:
        if text not in self._logged:
            self._logged.add(text)
            log.warning(text, *args)
