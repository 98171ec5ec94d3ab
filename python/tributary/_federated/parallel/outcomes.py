"""Answers a call away from the script, and carries the result, the exception or the log records back to it."""

import contextlib
import dataclasses
import io
import logging
import pickle
import traceback
from typing import Any, Iterator

import cloudpickle

from ...errors import Invalid, TributaryError
from ..clients import Clients
from ..hooks import ClientResult
from ..lanes import Lane
from ..state_files import CallState


class ClientTraceback(Exception):
    """Shows where an exception was raised in another process. It is that exception's cause."""


@dataclasses.dataclass
class Outcome:
    """What a call has given."""

    answer: dict = dataclasses.field(default_factory=dict)
    result: ClientResult | None = None
    error: BaseException | None = None
    traceback: str = ""
    records: list[dict] = dataclasses.field(default_factory=list)

    @classmethod
    def of_error(cls, error: BaseException) -> "Outcome":
        """Returns the outcome of a call that has raised an exception."""
        text = "".join(traceback.format_exception(type(error), error, error.__traceback__))
        return cls(error=error, traceback=text.rstrip())

    def raise_error(self) -> None:
        """Raises the call's exception, if it had one."""
        if self.error is not None:
            raise self.error from ClientTraceback(f"in the client's process:\n{self.traceback}")


def run_call(clients: Clients, lane: Lane, call: dict, state: CallState) -> Outcome:
    """Answers a call."""
    try:
        return Outcome(*clients.answer(lane, call, state))
    except BaseException as e:
        return Outcome.of_error(e)


def unloadable(error: Exception, argument: str) -> Outcome:
    """Returns the outcome of a call whose process cannot load the snapshot."""
    text = (
        f"{argument}: another process cannot load make_client ({type(error).__name__}: {error}): "
        "let it import the same modules, and create inside make_client what cannot be copied"
    )
    return dataclasses.replace(Outcome.of_error(error), error=Invalid(text))


class Recorder(logging.Handler):
    """Keeps log records for the script, whose handlers are the user's."""

    def __init__(self) -> None:
        super().__init__()
        self._records: list[dict] = []

    def emit(self, record: logging.LogRecord) -> None:
        """Keeps the plain values of a record, with its message and traceback as text."""
        logging.Formatter().format(record)
        plain = {name: x for name, x in vars(record).items() if isinstance(x, (str, int, float))}
        self._records.append({**plain, "msg": record.getMessage()})

    def take(self) -> list[dict]:
        """Returns the records since the last call."""
        records = self._records
        self._records = []
        return records

    @contextlib.contextmanager
    def replacing_handlers(self, logger: logging.Logger) -> Iterator[None]:
        """Receives a logger's records alone within the block."""
        with contextlib.ExitStack() as stack:
            stack.callback(setattr, logger, "handlers", logger.handlers)
            stack.callback(setattr, logger, "propagate", logger.propagate)
            logger.handlers = [self]
            logger.propagate = False
            yield


def dumps(outcome: Outcome, classes: list[type]) -> bytes:
    """Pickles an outcome. It refers to the snapshot's `classes` by number, so that the script gets its own back."""
    for candidate in _simpler_and_simpler(outcome):
        try:
            stream = io.BytesIO()
            _Pickler(stream, classes).dump(candidate)
            if candidate.error is not None:
                loads(stream.getvalue(), classes)
            return stream.getvalue()
        except Exception as e:
            failure = e
    text = f"fit returned a metric that cannot be sent to the hook aggregate ({failure}): return plain values"
    error = Invalid(text) if outcome.error is None else TributaryError(repr(outcome.error))
    return pickle.dumps(Outcome(error=error, traceback=outcome.traceback, records=outcome.records))


def loads(data: bytes, classes: list[type]) -> Outcome:
    """Returns the outcome that `dumps` has got."""
    return _Unpickler(io.BytesIO(data), classes).load()


def _simpler_and_simpler(outcome: Outcome) -> Iterator[Outcome]:
    """Yields the outcome with its exception in three forms. Pickle would call its constructor with the wrong values."""
    error: Any = outcome.error
    if error is None or isinstance(error, (OSError, SystemExit)) or type(error).__module__ == "builtins":
        yield outcome
    if error is not None:
        whole: Any = _Exception(type(error), error.args, vars(error))
        yield dataclasses.replace(outcome, error=whole)
        only_text: Any = _Exception(type(error), (str(error),), {})
        yield dataclasses.replace(outcome, error=only_text)


class _Exception:
    """Is unpickled as an exception, without a call of its constructor."""

    def __init__(self, kind: type, args: tuple, attributes: dict) -> None:
        self._parts = (kind, args, attributes)

    def __reduce__(self) -> tuple:
        return _exception, self._parts


def _exception(kind: Any, args: tuple, attributes: dict) -> BaseException:
    error = kind.__new__(kind, *args)
    error.args = args
    vars(error).update(attributes)
    return error


class _Pickler(cloudpickle.Pickler):
    def __init__(self, file: Any, classes: list[type]) -> None:
        super().__init__(file, protocol=5)
        self._numbers = {id(x): number for number, x in enumerate(classes)}

    def persistent_id(self, x: Any) -> int | None:
        return self._numbers.get(id(x))


class _Unpickler(pickle.Unpickler):
    def __init__(self, file: Any, classes: list[type]) -> None:
        super().__init__(file)
        self._classes = classes

    def persistent_load(self, number: int) -> type:
        return self._classes[number]
