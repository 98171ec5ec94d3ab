"""Tells the Go worker what makes a study one experiment, apart from its job."""

import contextlib
import sys
from typing import Any, Iterator

from .._checks.federated.reached_code import ReachedCode
from .._launch.experiments import accepts_result
from .population import Population


@contextlib.contextmanager
def described(population: Population, make_client: Any, hooks: Any, accept: bool) -> Iterator[dict[str, Any]]:
    """Yields the field `experiment` of a study that runs in the block. Under `run_server`, `make_client` is None."""
    parts = {"clients": ReachedCode("make_client", make_client, population.first_client)}
    if hooks is not None:
        parts["hooks"] = ReachedCode("hooks", hooks)
    try:
        yield {
            "python": sys.implementation.cache_tag,
            "names_initial": population.names_initial,
            "inherits": population.inherits,
            "accept": bool(accept) or accepts_result(),
            **{name: part.describe() for name, part in parts.items()},
        }
    finally:
        for part in parts.values():
            part.note_end()
