"""Nested dictionaries, lists and tuples of arrays, as JAX and Keras keep parameters.

An array's name is its path, joined by dots.
"""

import numbers
from collections.abc import Mapping
from typing import Any, Iterator

import numpy as np

from ..errors import Invalid


def is_nested(tensors: Any) -> bool:
    """Whether the value is a tree, and not arrays by name. Under a name, a list that numpy can stack is one array."""
    if not hasattr(tensors, "items"):
        return isinstance(tensors, (list, tuple))
    return any(isinstance(x, Mapping) or (isinstance(x, (list, tuple)) and not _stacks(x)) for _, x in tensors.items())


def _stacks(values: Any) -> bool:
    try:
        np.asarray(values, np.float32)
    except TypeError, ValueError:
        return False
    return True


def _children(node: Any) -> list[tuple[Any, Any]] | None:
    """Returns the keys and values of a container, or None for a leaf. A list of numbers is a leaf."""
    if isinstance(node, Mapping):
        return list(node.items())
    if isinstance(node, (list, tuple)) and not (node and all(isinstance(x, numbers.Number) for x in node)):
        return list(zip(getattr(node, "_fields", range(len(node))), node))
    return None


def _leaves(node: Any, path: tuple[str, ...]) -> Iterator[tuple[str, Any]]:
    children = _children(node)
    if children is None and node is not None:
        yield ".".join(path), node
    for key, child in children or ():
        yield from _leaves(child, (*path, str(key)))


def flatten(tree: Any) -> dict[str, Any]:
    """Returns the arrays of a tree by name, without its leaves that are None."""
    named: dict[str, Any] = {}
    for name, leaf in _leaves(tree, ()):
        if not name or not (hasattr(leaf, "shape") or isinstance(leaf, (numbers.Number, list, tuple))):
            raise TypeError(
                f"{name or 'the tree'} is a {type(leaf).__name__}: "
                "want arrays in dictionaries, lists and tuples, as jax.tree.leaves returns them"
            )
        if name in named:
            raise Invalid(f"two arrays of the tree have the name {name}: rename the key that has a dot")
        named[name] = leaf
    return named


def rebuild(like: Any, named: Mapping[str, Any], path: tuple[str, ...] = ()) -> Any:
    """Returns a tree with the structure of `like` and the leaves of `named`. Every mapping becomes a dictionary."""
    children = _children(like)
    if children is None:
        return None if like is None else named[".".join(path)]
    values = [rebuild(child, named, (*path, str(key))) for key, child in children]
    if isinstance(like, Mapping):
        return dict(zip(like, values))
    return type(like)(*values) if hasattr(like, "_fields") else type(like)(values)


def structure(tree: Any) -> Any:
    """Returns the tree without its arrays, for `rebuild`."""
    return rebuild(tree, dict.fromkeys(flatten(tree), ...))
