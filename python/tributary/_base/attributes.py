"""Changes attributes for a while."""

import contextlib
from typing import Any, Iterator


@contextlib.contextmanager
def replacing(target: object, /, **values: Any) -> Iterator[None]:
    """Gives one object other attributes within a block."""
    before = {name: vars(target)[name] for name in values if name in vars(target)}
    vars(target).update(values)
    try:
        yield
    finally:
        for name in values:
            del vars(target)[name]
        vars(target).update(before)
