"""Shows the progress of a simulation on one line of standard error."""

import contextlib
import logging
import os
import sys
import threading
import time
from typing import Any, Callable, Iterator

from .round_metrics import has_loss

log = logging.getLogger("tributary")

QUIET_SECONDS = 2.0  # A shorter run shows nothing.
REDRAW_SECONDS = 0.2
DEFAULT_COLUMNS = 80

_one_line = threading.Lock()  # Simulations in several threads must not share the line.


def is_screen(stream: Any) -> bool:
    """Reports whether a stream leads to a terminal or to the output of a notebook's cell."""
    if any(base.__module__.startswith("ipykernel.") for base in type(stream).__mro__):
        return True
    try:
        return bool(stream.isatty())
    except AttributeError, OSError, ValueError:
        return False


def logger_shows_rounds() -> bool:
    """Reports whether the message about each round reaches the screen."""
    logger: logging.Logger | None = log if log.isEnabledFor(logging.INFO) else None
    while logger:
        if any(handler.level <= logging.INFO and _is_visible(handler) for handler in logger.handlers):
            return True
        logger = logger.parent if logger.propagate else None
    return False


def _is_visible(handler: logging.Handler) -> bool:
    if isinstance(handler, logging.StreamHandler):
        return is_screen(handler.stream)
    return hasattr(handler, "console")  # This is the handler of the package rich.


class StatusLine:
    """A line on the screen that is rewritten with a carriage return, and that gives way to all other output."""

    def __init__(self, stream: Any) -> None:
        self._stream = stream
        self._write = stream.write
        self._pid = os.getpid()
        self._lock = threading.RLock()
        self._length = 0  # the characters that are on the screen
        self._is_free = True  # Other output has ended its line.

    @property
    def columns(self) -> int:
        try:
            return os.get_terminal_size(self._stream.fileno()).columns or DEFAULT_COLUMNS
        except AttributeError, OSError, ValueError:
            return DEFAULT_COLUMNS

    def show(self, text: str, end: str = "\r") -> None:
        """Replaces the line. The cursor returns to its start, so that output of other processes overwrites it."""
        with self._lock:
            if self._is_free:
                text = text[: self.columns - 1]
                self._send("\r" + text.ljust(self._length) + end)
                self._length = len(text) if end == "\r" else 0

    def erase(self) -> None:
        with self._lock:
            if self._length:
                self._send("\r" + " " * self._length + "\r")
                self._length = 0

    @contextlib.contextmanager
    def giving_way(self, stream: Any) -> Iterator[None]:
        """Erases the line before each write to a stream.

        It replaces the stream's method and not `sys.stderr`, because log handlers hold the stream itself.
        """
        original = stream.write
        had_own = "write" in vars(stream)

        def write(text: str) -> Any:
            if not text or os.getpid() != self._pid:  # A forked process may have copied a lock that is held.
                return original(text)
            with self._lock:
                self.erase()
                self._is_free = text[-1:] in ("\n", "\r")
                return original(text)

        stream.write = write
        try:
            yield
        finally:
            if stream.write is write and had_own:
                stream.write = original
            elif stream.write is write:
                del stream.write

    def _send(self, text: str) -> None:
        with contextlib.suppress(OSError, ValueError):  # A closed terminal must not end the run.
            self._write(text)
            self._stream.flush()


class Progress:
    """Follows the Go worker's calls, and shows the round, the latest evaluation and the time left."""

    def __init__(self, line: StatusLine | None, clock: Callable[[], float] = time.monotonic) -> None:
        self._line = line
        self._clock = clock
        self._began = clock()
        self._drawn: float | None = None  # when the line was last drawn
        self._round = 0  # the round in progress; 0 while the rounds of an earlier process are reported
        self._done = 0
        self._total = 0
        self._marks: list[tuple[int, float]] = []  # rounds done and time, at the start and after the first round
        self._seconds_per_round: float | None = None
        self._ended = self._began  # when the latest round ended
        self._evaluation: list[str] = []
        self._loss: list[str] = []

    def note(self, call: dict) -> None:
        """Takes a call of the Go worker, before it is answered."""
        if self._line is None:
            return
        now = self._clock()
        self._total = call.get("rounds", self._total)
        if call["method"] == "round":
            self._end_round(call["result"], now)
        elif call["method"] == "fit":
            self._round = max(self._done + 1, call["round"])  # A late client's call names the round that invited it.
            self._marks = self._marks or [(self._done, now)]
        is_due = now >= (self._began + QUIET_SECONDS if self._drawn is None else self._drawn + REDRAW_SECONDS)
        if self._round and is_due:
            self._drawn = now
            self._line.show(self._text(self._line.columns, self._time_left(now)))

    def finish(self) -> None:
        """Leaves the last state on the screen, if the line has appeared."""
        if self._line and self._drawn is not None:
            took = f"took {_duration(self._clock() - self._began)}"
            self._line.show(self._text(self._line.columns, took), end="\n")

    def _end_round(self, result: dict, now: float) -> None:
        self._done = result["round"]
        self._ended = now
        self._evaluation = _evaluation(result) or self._evaluation
        self._loss = [f"training loss {result['loss']:.4g}"] if has_loss(result) else []
        if not self._marks:
            return
        self._round = self._done  # A private round may call no client.
        rounds, since = self._marks[-1]
        self._seconds_per_round = (now - since) / max(self._done - rounds, 1)
        if len(self._marks) == 1:  # The first round loads data and starts processes, so later ones predict better.
            self._marks.append((self._done, now))

    def _time_left(self, now: float) -> str:
        if self._seconds_per_round is None or self._done >= self._total:
            return ""
        spent = min(now - self._ended, self._seconds_per_round)
        return f"{_duration((self._total - self._done) * self._seconds_per_round - spent)} left"

    def _text(self, columns: int, timing: str) -> str:
        """Returns the line, with as many metrics as fit."""
        head = f"round {self._round}/{self._total}" if self._total else f"round {self._round}"
        metrics = self._evaluation or self._loss
        lines = (", ".join(filter(None, [head, *metrics[:count], timing])) for count in range(len(metrics), -1, -1))
        return next((line for line in lines if len(line) < columns), head)


def _evaluation(result: dict) -> list[str]:
    """Describes the central evaluation after a round, or else that by the clients."""
    values = {measure["name"]: measure["value"] for measure in result.get("measures") or ()}
    if not values:
        values = {f"client {name}": value for name, value in (result.get("client_metrics") or {}).items()}
        if "client_loss" in result:
            values["client loss"] = result["client_loss"]
    return [f"{name if name.isprintable() else ascii(name)} {value:.4g}" for name, value in list(values.items())[:4]]


def _duration(seconds: float) -> str:
    if seconds < 90:
        return f"{seconds:.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 5400 else f"{seconds / 3600:.1f} h"


@contextlib.contextmanager
def showing_progress() -> Iterator[Progress]:
    """Yields a `Progress`, which shows nothing unless standard error is a screen on which no log shows the rounds."""
    with contextlib.ExitStack() as stack:
        line = None
        if is_screen(sys.stderr) and not logger_shows_rounds() and _one_line.acquire(blocking=False):
            stack.callback(_one_line.release)
            line = StatusLine(sys.stderr)
            for stream in (sys.stderr, sys.stdout):
                if is_screen(stream) and hasattr(stream, "__dict__"):
                    stack.enter_context(line.giving_way(stream))
            stack.callback(line.erase)
        progress = Progress(line)
        yield progress
        progress.finish()
