"""Messages and replies as plain values, in the form in which they travel and are stored.

A *body* is a RecordDict as `{name: (kind, {key: value})}`. The kind is "arrays", "metrics" or "config", and an array is
`(dtype, shape, stype, data)`. A *reply* is `{"body": body}` or `{"error": (code, reason)}`; the latter also has
`"raised": True` if the ClientApp has raised an exception.
"""

import dataclasses
from typing import Any, Iterator, Protocol

RUN_ID = 1
SERVER_ID = 1
FIRST_NODE = 1000  # the ID of node 0. IDs are fixed, because apps sample from them and sort by them.

# These are Flower's error codes.
UNKNOWN = 0
RAISED = 2
EXPIRED = 3
UNAVAILABLE = 5

Body = dict[str, tuple[str, dict[str, Any]]]
Reply = dict[str, Any]


@dataclasses.dataclass(frozen=True)
class Head:
    """What identifies a message. `number` counts a study's messages from 1, and `node` its nodes from 0."""

    number: int
    node: int
    type: str
    group: str
    ttl: float

    @property
    def category(self) -> str:
        """The type without its action, such as "train"."""
        return self.type.partition(".")[0]


@dataclasses.dataclass(frozen=True)
class Letter:
    """A message with the hash of its body, which leaves out the strings of configs."""

    head: Head
    body: Body
    hash: str


def error_reply(code: int, reason: str) -> Reply:
    """Returns a reply without a body."""
    return {"error": (code, reason)}


def records(body: Body, kind: str) -> Iterator[dict[str, Any]]:
    """Yields the values of a body's records of one kind."""
    return (values for its_kind, values in body.values() if its_kind == kind)


class States(dict):
    """Holds what the server keeps about each node's `Context.state`, and knows which entries have changed."""

    def __init__(self) -> None:
        super().__init__()
        self.changed: set[int] = set()

    def put(self, node: int, value: Any) -> None:
        """Changes an entry."""
        self[node] = value
        self.changed.add(node)


@dataclasses.dataclass(frozen=True)
class Terms:
    """What the nodes need to know about a study. `seed` is None if it is secret."""

    run: int
    folder: str
    run_config: dict
    seed: int | None
    states: States


class Nodes(Protocol):
    """The nodes of a simulation, or real sites."""

    count: int
    are_real: bool
    are_timed: bool  # Time decides which nodes are connected, and which replies count.

    def open(self, terms: Terms) -> None:
        """Is called before any other method."""

    def connected(self) -> list[int]:
        """Returns the nodes that can answer now."""

    def send(self, letters: list[Letter], round: int) -> None:
        """Sends messages. A node answers its messages one at a time, in their order."""

    def receive(self, seconds: float) -> dict[int, Reply]:
        """Returns new replies by their message's number. It may give up if there is none after `seconds`."""

    def drop(self, numbers: list[int]) -> None:
        """Withdraws messages whose replies are no longer wanted."""

    def dismiss(self, nodes: list[int]) -> list[int]:
        """Tells nodes that the study has finished, and returns those that it has not reached."""
