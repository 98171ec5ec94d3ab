"""Names the evaluations of a process so that equal ones meet, and divides them.

A call's topic is a hash of the step, the weights (of quantized ones, the inner tensors), the batches' indexes, samples
of the first batch, the script's calling lines, and the number of such calls since the process last trained. Callers
share results only if they have one topic, and their results for batch 0 differ by at most 1e-5 of their size, or the
precision of a 16-bit type. A caller that is silent for a second and three batches loses its share. Results of up to
1 MiB in all go to every process. Larger ones go only to callers that need them, and their holder waits for that.
Results are plain data, never pickles. The leader reports its progress every 30 s.
"""

import collections
import functools
import logging
import os
import re
import sys
import threading
import traceback
from typing import Any, Callable, Iterator

import torch

from .._base import script_files
from .._base.arguments import launcher_ranks
from .._base.once import WarnOnce
from .._checks.training.evaluation_waits import EvaluationWaits
from .._loop.due import Due
from .._core.seeds import seed_of
from . import other_threads
from .board import Board
from .sharing import Sharing
from .undivided import Undivided
from .work import Evaluation, Work, digest

log = logging.getLogger("tributary")

_CALLS_MAP = re.compile(r"opt\w*\.map\(")
_TRAINING_LOOPS = ("_inner_training_loop", "_fit_impl")  # of transformers and Lightning


class Divider:
    """The evaluations of one process in one job.

    Attributes:
        has_peers: Whether other processes may run the same script.
    """

    def __init__(
        self, job: str, connection: dict, submission: str, ranks: int, due: Due, waits: EvaluationWaits | None = None
    ) -> None:
        other_threads.trainers.add(threading.current_thread())
        self.has_peers = ranks > 1
        self._job = job
        self._board = Board(job, submission, connection)
        self._due = due
        self._waits = waits
        self._calls = collections.Counter[str]()  # since this process has last trained
        self._turn = due.turn
        self._warn = WarnOnce()

    @classmethod
    def before_training(cls, job: str, connection: dict) -> "Divider":
        """Returns the divider of a trainer that has not joined its job. Only `tributary run` promises a broker then."""
        ranks = launcher_ranks() if os.environ.get("TRIBUTARY_RUN") else 1
        return cls(job, connection, "", ranks, Due(leads=os.environ.get("TRIBUTARY_LOCAL_RANK", "0") == "0"))

    def prepare(self) -> None:
        """Opens the board early, so that a late first call finds the results of processes that have exited."""
        if self.has_peers and not _has_process_group():
            self._board.start()

    def prepare_for_map(self) -> None:
        """As `prepare`, if the script's text has a call of `Optimizer.map`. Other scripts need no further child."""
        if self.has_peers and any(".map(" in text and _CALLS_MAP.search(text) for _, text in script_files.sources()):
            self.prepare()

    def advise(self, advice: str) -> None:
        """Sets what users are told if steps wait long for an undivided evaluation. "" tells them nothing."""
        if self._waits is not None:
            self._waits.advice = advice

    def explain(self, reason: object, asked: bool) -> None:
        """Says why an evaluation is not divided: at once if the script has asked, and else when steps have waited."""
        self.advise("" if asked else f"it is not divided, because {reason}")
        if asked and self.has_peers:
            self._say(f"an evaluation is not divided, because {reason}")

    def _say(self, text: str) -> None:
        self._warn.in_launch(text, "job %r: %s", self._job, text)

    @torch.no_grad()
    def map(self, function: Callable, loader: Any, model: torch.nn.Module) -> list:
        """Implements `Optimizer.map`."""
        results = self.divide(Evaluation(functools.partial(_apply, function), loader, model))
        return [function(batch) for batch in loader] if results is None else list(results)

    def divide(self, evaluation: Evaluation) -> Iterator | None:
        """Returns the results in order, or None if the caller has to evaluate alone."""
        try:
            return self._divide(evaluation)
        except Undivided as reason:
            self.explain(reason, evaluation.asked)
            return None

    def _divide(self, evaluation: Evaluation) -> Iterator | None:
        if _has_process_group():
            raise Undivided("the members of its process group may have to keep in step")
        call = digest(self._due.version, evaluation.name, _script_lines())
        number = self._count(call)
        # A script that has asked gets the same random numbers without other processes.
        if not (self.has_peers and self._board.open()) and not evaluation.asked:
            raise Undivided(self._why_alone(None))
        work = Work(evaluation, seed_of(self._due.version, number))
        try:
            sharing = Sharing(self._board, digest(call, number, work.describe()), work)
            encoded = sharing.run(self._show_progress)
        except BaseException:
            work.undo()
            raise
        work.finish()
        self._report(sharing, evaluation.asked)
        return work.replay(encoded)

    def _count(self, call: str) -> int:
        if self._turn != self._due.turn:
            self._turn = self._due.turn
            self._calls.clear()
        self._calls[call] += 1
        return self._calls[call]

    def _show_progress(self, done: int, count: int) -> None:
        if self._due.leads:
            log.warning("job %r: evaluated %d of %d batches", self._job, done, count)

    def _report(self, sharing: Sharing, asked: bool) -> None:
        if not sharing.caller.was_helped:
            self.explain(self._why_alone(sharing), asked and (sharing.caller.has_rivals or not self._board.is_open))
        elif self._waits is not None:
            self._waits.excuse()

    def _why_alone(self, sharing: Sharing | None) -> str:
        if sharing is None or not self._board.is_open:
            return f"this process cannot reach the others: {self._board.failure}"
        if sharing.caller.has_rivals:
            return "other processes get another result for its first batch: give all the same options and data"
        return "no other process has made the same call: make it in all processes, outside of if opt.leads"


def _apply(function: Callable, _: int, batch: Any) -> Any:
    return function(batch)


def _has_process_group() -> bool:
    distributed = torch.distributed
    return distributed.is_available() and distributed.is_initialized() and distributed.get_world_size() > 1


def _script_lines() -> list[tuple[str, int]]:
    """Returns the lines of the script that have led to this call.

    Within a trainer's loop it returns none, because a restarted process may have entered that from another line.
    """
    lines = []
    for frame, number in traceback.walk_stack(sys._getframe()):
        if not script_files.is_library(frame.f_globals.get("__name__", "")):
            if not script_files.is_pythons(frame.f_code.co_filename):
                lines.append((os.path.basename(frame.f_code.co_filename), number))
        elif frame.f_code.co_name in _TRAINING_LOOPS:
            return []
    return lines
