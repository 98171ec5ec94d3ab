"""Starts this package's messages on a line of their own while tqdm shows a progress bar."""

import contextlib
import logging
import sys


def end_line_of_bar(record: logging.LogRecord) -> bool:
    """Is a filter that lets every message pass. A bar continues below the message."""
    tqdm = getattr(sys.modules.get("tqdm"), "tqdm", None)
    with contextlib.suppress(AttributeError, OSError, RuntimeError, ValueError):  # Threads open and close bars.
        shown = [bar for bar in getattr(tqdm, "_instances", ()) if not bar.disable]
        if shown:
            print(file=shown[0].fp, flush=True)
    return True


def install() -> None:
    """Adds the filter to the package's logger."""
    logging.getLogger("tributary").addFilter(end_line_of_bar)
