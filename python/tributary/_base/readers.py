"""Finds out whether it is the script or a library that reads a value."""

import types
from typing import Container, NamedTuple


class Reader(NamedTuple):
    """The code that reads a value."""

    package: str  # the top package of its module
    through: list[str]  # the functions that have passed the value on to it, the innermost first
    place: tuple[str, int]  # its file and line


def outer_reader(frame: types.FrameType, packages: Container[str], forwarders: Container[str]) -> Reader:
    """Returns the first caller, from `frame` outwards, that is none of the `forwarders` of the `packages`."""
    through = []
    while _package(frame) in packages and frame.f_code.co_name in forwarders and frame.f_back is not None:
        through.append(frame.f_code.co_name)
        frame = frame.f_back
    return Reader(_package(frame), through, (frame.f_code.co_filename, frame.f_lineno))


def _package(frame: types.FrameType) -> str:
    return str(frame.f_globals.get("__name__", "")).partition(".")[0]
