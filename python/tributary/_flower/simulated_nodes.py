"""Runs the nodes of a simulation in other processes, so that they share no module with the server, as in Flower."""

import collections
import sys
from multiprocessing.connection import wait

from .._federated.parallel.interpreters import Interpreters
from ..errors import Invalid
from .app import App
from .letters import FIRST_NODE, Letter, Reply, Terms


class SimulatedNodes:
    """Implements `Nodes`. The nodes compute when the server asks for a reply, and their states stay in this process."""

    are_real = False
    are_timed = False
    _terms: Terms

    def __init__(self, app: App, count: int, processes: int) -> None:
        self.count = count
        self._processes = min(processes, count)
        self._queues: dict[int, collections.deque[Letter]] = {}  # by node
        self._interpreters = Interpreters(
            f"{__package__}.node_process",
            greeting=lambda: app,
            where=lambda call: f"node {FIRST_NODE + call['head'].node} in {call['head'].type}",
            option="--processes",
        )
        for _ in range(self._processes):
            self._interpreters.add()
        self._has_finished = False

    def open(self, terms: Terms) -> None:
        self._terms = terms

    def connected(self) -> list[int]:
        return list(range(self.count))

    def send(self, letters: list[Letter], round: int) -> None:
        for letter in letters:
            self._queues.setdefault(letter.head.node, collections.deque()).append(letter)

    def receive(self, seconds: float) -> dict[int, Reply]:
        """Answers all messages, however long that takes."""
        sys.stdout.flush()  # What the server has printed comes before the output of the nodes.
        replies = {}
        due = collections.deque(self._queues)  # the nodes that have a message, and are not computing
        busy = 0
        while due or busy:
            while due and busy < self._processes:
                self._start(self._queues[due.popleft()].popleft())
                busy += 1
            for call, answer in self._interpreters.finished(wait(self._interpreters.waitables())):
                if isinstance(answer, str):
                    raise Invalid(answer)
                busy -= 1
                head = call["head"]
                replies[head.number], state = answer
                if state is not None:
                    self._terms.states.put(head.node, state)
                if self._queues[head.node]:
                    due.append(head.node)
        self._queues.clear()
        return replies

    def _start(self, letter: Letter) -> None:
        node = letter.head.node
        self._interpreters.start(
            {
                "head": letter.head,
                "body": letter.body,
                "state": self._terms.states.get(node, {}),
                "node_config": {"partition-id": node, "num-partitions": self.count},
                "run_config": self._terms.run_config,
                "seed": self._terms.seed,
            }
        )

    def drop(self, numbers: list[int]) -> None:
        raise AssertionError("a simulation waits for every reply")

    def dismiss(self, nodes: list[int]) -> list[int]:
        self._has_finished = bool(nodes)
        return []

    def close(self) -> None:
        """Ends the processes. Those of a study that has just finished get time to close their files."""
        self._interpreters.close(self._has_finished)
