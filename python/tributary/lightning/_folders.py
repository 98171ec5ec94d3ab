"""Chooses the folders in which the processes of a job meet, since each may have its own `default_root_dir`."""

import contextlib
import os
from typing import Any

from .._launch.job_queries import Description


def own_folder(trainer: Any) -> str:
    """Returns the Trainer's folder, or the working directory if that folder is a URL."""
    return os.path.abspath("." if "://" in trainer.default_root_dir else trainer.default_root_dir)


def state_file(folder: str, job: str, submission: str) -> str:
    """Returns the path of the file with the state of a job's callbacks."""
    return os.path.join(folder, f".tributary-{job}-{submission}.state")


def job_folder(trainer: Any, job: str, found: Description | None) -> str:
    """Returns the folder of the script that created the job, unless its files have moved to this script's."""
    own = own_folder(trainer)
    if found is None or not found.folder or os.path.exists(state_file(own, job, found.submission)):
        return own
    with contextlib.suppress(OSError):  # Another machine may have other paths.
        os.makedirs(found.folder, exist_ok=True)
    return found.folder if os.access(found.folder, os.W_OK) else own


def setup_folder(trainer: Any, job: str, found: Description | None) -> str:
    """Returns the folder in which processes wait for their launcher's first one, before the job need exist."""
    return os.environ.get("TRIBUTARY_RUN_FOLDER") or job_folder(trainer, job, found)
