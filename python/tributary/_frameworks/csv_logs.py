"""Keeps a new leader from deleting the metrics.csv of the last one, as a CSVLogger of Lightning does when it opens."""

import os
from typing import Any, Iterable


def begin_new_versions(loggers: Iterable[Any]) -> None:
    """Moves each CSVLogger whose folder another process has written to the next version that does not exist."""
    for logger in loggers:
        is_csv = any(cls.__name__ == "CSVLogger" for cls in type(logger).__mro__)
        if is_csv and {"_fs", "_version", "_experiment"} <= vars(logger).keys() and _is_taken(logger):
            _move(logger)


def _is_taken(logger: Any) -> bool:
    # A leader writes hparams.yaml at once, and its rows only later.
    files = ["metrics.csv"] if logger._experiment is not None else ["metrics.csv", "hparams.yaml"]
    return any(logger._fs.exists(os.path.join(logger.log_dir, name)) for name in files)


def _move(logger: Any) -> None:
    first = logger.version
    logger._experiment = None
    count = 0
    folders = set()  # A subclass may have one folder for all versions.
    while logger.log_dir not in folders and logger._fs.exists(logger.log_dir):
        folders.add(logger.log_dir)
        count += 1
        logger._version = first + count if isinstance(first, int) else f"{first}_{count}"
