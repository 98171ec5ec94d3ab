"""Gives a class the path under which users know it."""

from typing import TypeVar

_Class = TypeVar("_Class", bound=type)


def public(cls: _Class) -> _Class:
    """Makes pickles name the class as `tributary.NAME`, so that they still load after its module has moved."""
    cls.__module__ = "tributary"
    return cls


def is_of_this_package(cls: type) -> bool:
    return str(cls.__module__).partition(".")[0] == "tributary"
