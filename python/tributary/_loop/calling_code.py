"""Finds the code that the script may run after its present call of this package."""

import ast
import functools
import inspect
import types
from typing import Any, Iterator

from .._base.inspection import attributes_of, words_in
from .._base.reach import CALLABLES, Reach, value_of
from .._base.script_files import is_library
from .._base.syntax import assignments, loops_around, own_nodes, tree_of

SEARCHED = 5000  # functions, classes and other objects, the nearest first


def _is_users(names: dict[str, Any], reach: Reach) -> bool:
    """Reports whether some globals are those of the user's code. Code that `exec` runs may have no module."""
    return "__name__" not in names or reach.is_users(names["__name__"])


def user_frames(reach: Reach) -> Iterator[types.FrameType]:
    """Yields the user's frames on the stack, beginning with the one that has called this package."""
    frame = inspect.currentframe()
    while frame is not None:
        if _is_users(frame.f_globals, reach):
            yield frame
        frame = frame.f_back


def is_in_users_loop(frame: types.FrameType, as_test: bool) -> bool:
    """Reports whether the user's code is within a loop, or with `as_test` in the test of a `while`."""
    tree = tree_of(frame.f_code) if _is_users(frame.f_globals, Reach()) else None
    loops = [] if tree is None else loops_around(tree, frame.f_lineno)
    if as_test:
        return any(isinstance(x, ast.While) and frame.f_lineno <= (x.test.end_lineno or 0) for x in loops)
    return tree is not None and (bool(loops) or (frame.f_back is not None and is_in_users_loop(frame.f_back, False)))


def keeps_answer(frame: types.FrameType) -> bool:
    """Reports whether a caller may use a result after the next step(): a library, or code that assigns it."""
    if is_library(str(frame.f_globals.get("__name__"))):
        return True
    return frame.f_lineno in _lines_that_assign_lead(frame.f_code)


@functools.lru_cache(maxsize=64)
def _lines_that_assign_lead(code: types.CodeType) -> set[int]:
    tree = tree_of(code)
    values = (value for node in (() if tree is None else own_nodes(tree)) for _, value in assignments(node))
    return {x.lineno for value in values for x in ast.walk(value) if isinstance(x, ast.Attribute) and x.attr == "leads"}


def words_of_caller() -> set[str]:
    """Returns the names that the function or script uses which has called this package."""
    frame = next(user_frames(Reach()), None)
    return set() if frame is None else words_in(frame.f_code)


def code_reached(*roots: Any) -> list[types.CodeType]:
    """Returns the user's code that the frames on the stack, or some objects, can reach. It reads no local variable."""
    reach = Reach()
    codes = []
    found = list(roots)
    for frame in user_frames(reach):
        own = words_in(frame.f_code)
        codes.append(frame.f_code)
        names = dict(frame.f_globals)
        named = [names[name] for name in own & names.keys()]
        found += [*named, *(variable.value for _, variable in reach.in_modules(list(named), own))]
        found += [x for x in names.values() if issubclass(type(x), type) and _has_method(x, frame.f_code)]
    seen = {id(x): x for x in found}
    for x in found:
        if type(x) is types.FunctionType and _is_users(x.__globals__, reach):
            codes.append(x.__code__)
        for held in _held_by(x, reach) if len(found) < SEARCHED else ():
            if id(held) not in seen:
                seen[id(held)] = held
                found.append(held)
    return codes


def _has_method(kind: type, code: types.CodeType) -> bool:
    return any(type(f) is types.FunctionType and f.__code__ is code for f in list(vars(kind).values()))


def _held_by(x: Any, reach: Reach) -> list[Any]:
    """Returns what may lead to code: all that `Reach` finds, and the items of containers that are code themselves."""
    if type(x) in (tuple, list, dict):
        items = list(x.values() if type(x) is dict else x) if len(x) < SEARCHED else []
        return [item for item in items if issubclass(type(item), CALLABLES)]
    return [*map(value_of, reach.of(x).values()), *([attributes_of(x)] if reach.is_users(type(x).__module__) else ())]
