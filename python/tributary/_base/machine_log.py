"""Keeps the scripts of one `tributary run` from all printing the same warning."""

import hashlib
import logging
import os
import sys
import time

# For this many seconds after a script has printed a warning, the other scripts leave it out.
QUIET_SECONDS = 60


def only_prints(logger: "logging.Logger | None") -> bool:
    """Reports whether a logger's messages go only to the console, which the scripts share."""
    while logger is not None:
        if any(getattr(handler, "stream", None) not in (sys.stdout, sys.stderr) for handler in logger.handlers):
            return False
        logger = logger.parent if logger.propagate else None
    return True


def is_first_on_machine(record: logging.LogRecord) -> bool:
    """Reports False for a warning that another script of the same launcher has just printed."""
    folder, script = os.environ.get("TRIBUTARY_RUN_FOLDER"), os.environ.get("TRIBUTARY_LOCAL_RANK")
    if not folder or not script or record.levelno != logging.WARNING or record.exc_info:
        return True
    if os.environ.get("TRIBUTARY_LOCAL_WORLD_SIZE") == "1" or not only_prints(logging.getLogger(record.name)):
        return True
    name = hashlib.sha256(record.getMessage().encode(errors="replace")).hexdigest()[:32]
    try:
        return claim(os.path.join(folder, f"warning-{name}"), script)
    except OSError:
        return True


def claim(mark: str, script: str) -> bool:
    """Reports whether `script` may print the warning of `mark`, a symbolic link to the script that printed it."""
    if os.path.islink(mark) and time.time() - os.lstat(mark).st_mtime > QUIET_SECONDS:
        os.remove(mark)
    try:
        os.symlink(script, mark)
    except FileExistsError:
        return os.readlink(mark) == script
    return True


def install() -> None:
    """Adds the filter to the package's logger."""
    logging.getLogger("tributary").addFilter(is_first_on_machine)
