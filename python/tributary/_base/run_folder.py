"""The folder that the scripts of one `tributary run` share. It lasts through their restarts, until the launch ends."""

import contextlib
import hashlib
import json
import os
from typing import Optional


def path_of(kind: str, *key: object) -> Optional[str]:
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


def tell_launcher(event: str, job: str) -> None:
    """Appends an event to this process's journal, which cmd/internal/bridge/attach/journal.go describes."""
    with contextlib.suppress(KeyError, OSError), open(os.environ["TRIBUTARY_RUN_JOURNAL"], "a") as journal:
        journal.write(json.dumps({"event": event, "job": job}) + "\n")
