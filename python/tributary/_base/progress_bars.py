"""Starts this package's messages on a line of their own while tqdm shows a progress bar."""

import contextlib
import logging
import sys


def end_line_of_bar() -> None:
    """Begins a new line if a bar is shown. The bar continues below the text that follows."""
    tqdm = getattr(sys.modules.get("tqdm"), "tqdm", None)
    with contextlib.suppress(AttributeError, OSError, RuntimeError, ValueError):  # Threads open and close bars.
        shown = [bar for bar in getattr(tqdm, "_instances", ()) if not bar.disable]
        if shown:
            print(file=shown[0].fp, flush=True)


def _before_message(_: logging.LogRecord) -> bool:
    end_line_of_bar()
    return True


def install() -> None:
    """Adds a filter to the package's logger."""
    logging.getLogger("tributary").addFilter(_before_message)
