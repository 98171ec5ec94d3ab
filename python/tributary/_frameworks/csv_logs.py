"""Keeps a new leader from deleting the metrics.csv of the last one, as a CSVLogger of Lightning does when it opens."""

import functools
import os
import sys
from typing import Any, Iterable

from .._base.script_files import is_library
from .contract import missing_names, warn_of_missing

LOGGER = ("_fs", "_version", "_experiment")
WRITER = ("_check_log_dir_exists", "metrics_file_path", "metrics_keys")


def begin_new_versions(loggers: Iterable[Any]) -> None:
    """Moves each CSVLogger whose folder another process has written to the next version that does not exist."""
    for logger in loggers:
        if is_csv(logger) and _is_taken(logger):
            _move(logger)


def is_csv(logger: Any) -> bool:
    """Reports whether a logger is a CSVLogger with the known attributes. It warns of one without them."""
    module = _module_of(logger)
    if module is None:
        return False
    missing = [f"CSVLogger.{name}" for name in LOGGER if name not in vars(logger)]
    missing += [f"_ExperimentWriter.{name}" for name in _missing_in_writer(getattr(module, "_ExperimentWriter", None))]
    if missing and is_library(module.__name__):
        warn_of_missing(module.__name__.partition(".")[0], missing, "keeping an earlier leader's metrics.csv")
    return not missing


@functools.cache
def _missing_in_writer(writer: type | None) -> list[str]:
    return missing_names(writer, WRITER)


def _module_of(logger: Any) -> Any:
    modules = (sys.modules[cls.__module__] for cls in reversed(type(logger).__mro__) if cls.__name__ == "CSVLogger")
    return next(modules, None)


def open_without_deleting(logger: Any) -> Any:
    """Gives a leader's CSVLogger a writer for its present version, and returns that writer."""
    writer = _module_of(logger)._ExperimentWriter
    if logger._experiment is not None and logger._experiment.log_dir != logger.log_dir:
        logger._experiment = None
    check = writer._check_log_dir_exists
    writer._check_log_dir_exists = lambda _: None
    try:
        return logger.experiment
    finally:
        writer._check_log_dir_exists = check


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
