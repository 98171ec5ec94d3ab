"""Leaves this package's frames out of the traceback of an error that it has raised and no code has caught."""

import opcode
import os
import sys
from types import TracebackType
from typing import Iterator

from ..errors import TributaryError

VARIABLE = "TRIBUTARY_TRACEBACK"  # With the value "full", all frames stay.
PASSING = ("torch", "contextlib")  # Their decorators lie between a script and this package.


def install() -> None:
    """Adds a hook before Python's own, which still prints the traceback."""
    previous = sys.excepthook

    def hook(kind: type[BaseException], error: BaseException, traceback: TracebackType | None) -> None:
        if os.environ.get(VARIABLE) != "full" and shorten(error):
            traceback = error.__traceback__
        previous(kind, error, traceback)

    sys.excepthook = hook


def shorten(error: BaseException) -> bool:
    """Removes the frames from this package's errors in a chain, and from their causes. Reports whether it found one."""
    found = False
    for link in _chain(error):
        found = found or _is_ours(link)
        if found:
            link.__traceback__ = _of_script(link.__traceback__) or (link.__traceback__ if link is error else None)
    return found


def _chain(error: BaseException | None) -> Iterator[BaseException]:
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__ or error.__context__


def _entries(traceback: TracebackType | None) -> Iterator[TracebackType]:
    while traceback is not None:
        yield traceback
        traceback = traceback.tb_next


def _package(entry: TracebackType) -> str:
    return str(entry.tb_frame.f_globals.get("__name__")).partition(".")[0]


def _is_ours(error: BaseException) -> bool:
    """Reports whether this package has raised an error on purpose. A bug in it keeps all frames."""
    if isinstance(error, TributaryError):
        return True
    for last in list(_entries(error.__traceback__))[-1:] if type(error) in (TypeError, ValueError) else ():
        is_raise = last.tb_frame.f_code.co_code[last.tb_lasti] == opcode.opmap["RAISE_VARARGS"]
        return is_raise and _package(last) == "tributary"
    return False


def _of_script(traceback: TracebackType | None) -> TracebackType | None:
    kept = None
    calls_ours = False
    for entry in reversed(list(_entries(traceback))):
        calls_ours = _package(entry) == "tributary" or (calls_ours and _package(entry) in PASSING)
        if not calls_ours:
            kept = TracebackType(kept, entry.tb_frame, entry.tb_lasti, entry.tb_lineno)
    return kept
