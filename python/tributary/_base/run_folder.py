"""The folder that the scripts of one `tributary run` share. It lasts through their restarts, until the launch ends."""

import contextlib
import hashlib
import json
import os
import sys
from typing import NoReturn


def path_of(kind: str, *key: object) -> str | None:
    """Returns the path of the file for a key, or None under other launchers."""
    folder = os.environ.get("TRIBUTARY_RUN_FOLDER")
    name = hashlib.sha256(repr(key).encode(errors="replace")).hexdigest()[:32]
    return os.path.join(folder, f"{kind}-{name}") if folder else None


def is_first_time(*key: object) -> bool:
    """Reports False if a script of this launch has made this call with the same key before."""
    path = path_of("once", *key)
    try:
        if path:
            os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600))
    except OSError as e:  # A cleaner of temporary files may have removed the folder.
        return not isinstance(e, FileExistsError)
    return True


def has_happened(*key: object) -> bool:
    """Reports whether a script of this launch has called `is_first_time` with a key."""
    return os.path.exists(path_of("once", *key) or "")


def tell_launcher(event: str, job: str, **fields: int) -> None:
    """Appends an event to this process's journal, which cmd/internal/bridge/attach/journal.go describes."""
    with contextlib.suppress(KeyError, OSError), open(os.environ["TRIBUTARY_RUN_JOURNAL"], "a") as journal:
        journal.write(json.dumps({"event": event, "job": job, **fields}) + "\n")


def exit_for_restart(event: str, job: str) -> NoReturn:
    """Ends the process with an event after which the launcher starts the script again."""
    for stream in sys.stdout, sys.stderr:
        with contextlib.suppress(AttributeError, OSError, ValueError):  # The script may have replaced or closed it.
            stream.flush()
    tell_launcher(event, job)
    os._exit(1)  # The caller may be a thread, or go on after any exception.
