"""`tributary run --drill` for `run_nodes`: it tests that a node trains the same in a restarted process."""

import base64
import contextlib
import json
import logging
import os
import signal
import sys
from typing import Iterator

import numpy as np

from .._checks.training.drill_folder import DrillFolder
from .client_calls import Calls

log = logging.getLogger("tributary")

# These are shares of the update's norm. On a GPU, the order of sums varies from run to run.
TOLERANCE = 1e-4
GPU_TOLERANCE = 1e-2


class NodeDrill:
    """Kills each process once in each of the drill's rounds, and compares the updates that are computed again."""

    def __init__(self, job: str) -> None:
        order = json.loads(os.environ.get("TRIBUTARY_RUN_DRILL") or "{}")
        self._job = job
        self._rounds: list[int] = order.get("steps", [])
        self._folder = DrillFolder(order.get("folder", ""))

    @contextlib.contextmanager
    def watching(self, calls: Calls, call: dict) -> Iterator[None]:
        """Surrounds the answering of a call."""
        if call["method"] != "fit" or call["round"] not in self._rounds:
            yield
            return
        before = calls.vector().copy()
        yield
        self._check(call["client"], call["round"], calls.vector() - before)

    def _check(self, node: int, number: int, update: np.ndarray) -> None:
        prefix = f"{self._job}.{number}"
        file = f"{prefix}.rank-{node}-0"
        first = self._folder.read(file)
        if self._folder.claim(f"{prefix}.killed-{self._folder.index}"):
            if not first:
                self._folder.write(file, base64.b64encode(update.tobytes()).decode())
            self._folder.announce_kill()
            os.kill(os.getpid(), signal.SIGKILL)
        if not first:  # The killed process had further nodes, and did not reach this one.
            return
        where = f"job {self._job!r}: drill in round {number}: a restarted process trains node {node}"
        earlier = np.frombuffer(base64.b64decode(first), np.float32)
        if np.linalg.norm(update - earlier) > _tolerance() * np.linalg.norm(update):
            self._folder.write(
                "differs",
                f"{where} differently, so a restart changes the result: "
                'draw batches inside fit from config["seed"], and keep state in tributary.client_state()',
            )
            raise SystemExit(1)
        if self._folder.claim(f"{prefix}.same"):
            log.warning("%s in the same way", where)


def _tolerance() -> float:
    torch = sys.modules.get("torch")
    return GPU_TOLERANCE if torch and torch.cuda.is_initialized() else TOLERANCE
