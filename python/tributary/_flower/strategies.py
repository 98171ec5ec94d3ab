"""Follows `Strategy.start`, and lets Flower's own strategies resume from their saved state instead of from replies.

`start` itself runs unchanged, on a stand-in for the strategy. A *step* is one aggregation of training or evaluation.
After a crash, the saved steps send nothing and return their earlier results.
"""

import functools
import hashlib
import inspect
import io
import logging
import pickle
import types
from typing import Any, Callable, Iterable

from flwr.app import ArrayRecord, ConfigRecord, Message, MetricRecord
from flwr.serverapp.strategy import Strategy
from flwr.serverapp.strategy import strategy as strategy_module

from .._federated import random_states
from .convert import pack, unpack
from .digests import hash_of
from .grid import StudyGrid
from .letters import Body
from .study import Study

log = logging.getLogger("tributary")

# The state of one of Flower's own strategies refers to no other packages.
OWN_PACKAGES = ("flwr", "numpy", "builtins", "collections", "copyreg", "dp_accounting")


def follow(grid: StudyGrid, study: Study) -> None:
    """Replaces `Strategy.start` and the function that sends its messages in this process."""
    original = Strategy.start
    starts = 0

    @functools.wraps(original)
    def start(*args: Any, **keywords: Any) -> Any:
        nonlocal starts
        call = inspect.signature(original).bind(*args, **keywords)
        call.apply_defaults()
        given = call.arguments
        if given["grid"] is not grid:
            return original(*args, **keywords)
        starts += 1
        strategy, name = given["self"], type(given["self"]).__name__
        state = _own_state(strategy) if grid.journal.folder and grid.is_idle else None
        study.note_start(name, given["num_rounds"], grid.report.round, bool(state) and starts == 1 and not grid.sent)
        # `start` logs the name of the class.
        stand_in = type(name, (_Saved if state else _Watched,), {})(strategy, grid)
        if state:
            given["initial_arrays"] = stand_in.begin(starts, state, given)
            given["grid"] = stand_in
        given["self"] = stand_in
        given["evaluate_fn"] = given["evaluate_fn"] and functools.partial(_evaluate, grid, given["evaluate_fn"])
        grid.report.is_driven = True
        try:
            result = original(*call.args, **call.kwargs)
        finally:
            grid.report.is_driven = False
        grid.report.end_round()
        grid.digest.note_result(pack({"": result.arrays}))
        return result

    setattr(Strategy, "start", start)
    setattr(strategy_module, "send_and_receive", functools.partial(_exchange, strategy_module.send_and_receive))


def _exchange(polling: Callable, grid: Any, messages: Iterable[Message], timeout: float) -> list[Message]:
    """Waits for the replies in one call. Flower's function polls once a second, and the journal would record that."""
    if isinstance(grid, (StudyGrid, _Saved)):
        return grid.send_and_receive(messages, timeout=timeout)
    return polling(grid, messages, timeout)


def _evaluate(grid: StudyGrid, evaluate_fn: Callable, round: int, arrays: ArrayRecord) -> MetricRecord | None:
    metrics = evaluate_fn(round, arrays)
    if round and hasattr(metrics, "items"):
        grid.report.note_metrics("central", metrics)
    return metrics


class _Watched:
    """Stands for any strategy, and reports its rounds and metrics."""

    def __init__(self, strategy: Any, grid: StudyGrid) -> None:
        self._strategy = strategy
        self._grid = grid

    def __getattr__(self, name: str) -> Any:
        return getattr(self._strategy, name)

    def configure_train(self, round: int, arrays: ArrayRecord, config: ConfigRecord, _: Any) -> Iterable[Message]:
        self._grid.report.begin_round()
        return self._configure(self._strategy.configure_train, round, arrays, config)

    def configure_evaluate(self, round: int, arrays: ArrayRecord, config: ConfigRecord, _: Any) -> Iterable[Message]:
        return self._configure(self._strategy.configure_evaluate, round, arrays, config)

    def aggregate_train(self, round: int, replies: Any) -> tuple[ArrayRecord | None, MetricRecord | None]:
        return self._aggregate("fit", lambda: self._strategy.aggregate_train(round, replies))

    def aggregate_evaluate(self, round: int, replies: Any) -> MetricRecord | None:
        return self._aggregate("client", lambda: (None, self._strategy.aggregate_evaluate(round, replies)))[1]

    def _configure(self, method: Callable, *args: Any) -> Iterable[Message]:
        return method(*args, self._grid)

    def _aggregate(self, stage: str, method: Callable[[], tuple]) -> tuple:
        arrays, metrics = method()
        self._grid.report.note_metrics(stage, metrics if hasattr(metrics, "items") else None)
        return arrays, metrics


class _Saved(_Watched):
    """Stands for one of Flower's own strategies, and commits its state after each step that had messages.

    An `evaluate_fn` may have a state of its own, such as the best loss so far. It therefore gets each round's model
    again, and these models stay on disk.
    """

    def begin(self, start: int, state: bytes, given: dict) -> ArrayRecord:
        """Records or compares the arguments of a study's `start`th call of `start`, and returns the initial arrays."""
        grid, journal = self._grid, self._grid.journal
        self._start = start
        self._step = 0
        self._keeps_models = given["evaluate_fn"] is not None
        self._has_sent = False
        initial = pack({"": given["initial_arrays"]})
        arrays = grid.hasher.arrays(initial)
        configs = pack({name: given[name] or ConfigRecord() for name in ("train_config", "evaluate_config")})
        settings = hashlib.sha256(state).hexdigest(), grid.hasher.body(configs), [x[:3] for x in arrays]
        event = {"kind": "start", "settings": hash_of((settings, self._keeps_models)), "arrays": hash_of(arrays)}
        grid.skip_answers()
        self._checkpoint = journal.attachment(f"strategy-{start}") or {"step": 0}
        if not journal.is_replaying:
            journal.add(event)
            journal.attach(f"initial-{start}", {"body": initial})
            return given["initial_arrays"]
        recorded = journal.take("start")
        if not recorded or recorded["settings"] != event["settings"]:
            raise grid.differs("it starts another strategy, or gives it other settings or shapes")
        if recorded["arrays"] == event["arrays"]:
            return given["initial_arrays"]
        log.warning("the study resumes with its saved initial arrays, and the app has others now")
        return self._load(f"initial-{start}")

    def send_and_receive(self, messages: Iterable[Message], *, timeout: float | None = None) -> list[Message]:
        sent = self._grid.sent
        replies = self._grid.exchange(messages, timeout, records=not self._grid.is_idle)
        self._has_sent = self._grid.sent > sent
        return replies

    @property
    def _is_saved(self) -> bool:
        return self._step < self._checkpoint["step"]

    def _configure(self, method: Callable, *args: Any) -> Iterable[Message]:
        return [] if self._is_saved else super()._configure(method, *args)

    def _aggregate(self, stage: str, method: Callable[[], tuple]) -> tuple:
        if self._is_saved:
            return self._repeat()
        arrays, metrics = super()._aggregate(stage, method)
        self._step += 1
        journal = self._grid.journal
        if journal.take("step"):  # It had no messages, and a later commit has recorded it.
            return arrays, metrics
        event = {"kind": "step", "has_model": arrays is not None, "grid": self._grid.save()}
        event["metrics"] = None if metrics is None else pack({"": metrics})
        if self._keeps_models:  # `evaluate_fn` may draw too.
            event["generators"] = random_states.states()
        journal.add(event)
        if arrays is not None:
            journal.attach(self._model_label(), {"body": pack({"": arrays})}, lasts=self._keeps_models)
        if self._has_sent:
            checkpoint = {"step": self._step, "state": pickle.dumps(self._strategy, 5)}
            journal.attach(f"strategy-{self._start}", {**checkpoint, "generators": random_states.states()})
            journal.commit()
        return arrays, metrics

    def _repeat(self) -> tuple:
        """Returns the results of a saved step."""
        journal = self._grid.journal
        while journal.take("nodes", "push"):
            pass
        if not (event := journal.take("step")):
            raise self._grid.differs("it has sent other messages between the strategy's")
        self._step += 1
        self._grid.restore(event["grid"])
        random_states.set_states(event.get("generators", {}))
        if not self._is_saved:
            _restore(self._strategy, pickle.loads(self._checkpoint.pop("state")))
            random_states.set_states(self._checkpoint["generators"])
        metrics = event["metrics"] and _record_of(event["metrics"])
        if not event["has_model"]:
            return None, metrics
        if self._keeps_models or "model" not in self._checkpoint:  # Without `evaluate_fn`, only the newest one counts.
            self._checkpoint["model"] = self._load(self._model_label())
        return self._checkpoint["model"], metrics

    def _model_label(self) -> str:
        return f"model-{self._start}-{self._step}" if self._keeps_models else f"model-{self._start}"

    def _load(self, label: str) -> ArrayRecord:
        if (saved := self._grid.journal.attachment(label)) is None:
            raise self._grid.differs(f"the file *.{label} is missing in {self._grid.journal.folder}")
        return _record_of(saved["body"])


def _record_of(body: Body) -> Any:
    return unpack(body)[""]


class _OwnPickler(pickle.Pickler):
    def reducer_override(self, x: Any) -> Any:
        owner = x if isinstance(x, (type, types.FunctionType)) else type(x)
        if owner.__module__.partition(".")[0] not in OWN_PACKAGES:
            raise pickle.PicklingError
        return NotImplemented


def _own_state(strategy: Any) -> bytes | None:
    """Pickles a strategy, unless it has some of the user's code, whose state and effects are unknown."""
    stream = io.BytesIO()
    pickler = _OwnPickler(stream, 5)
    pickler.fast = True  # The bytes then do not depend on which equal objects are identical.
    try:
        pickler.dump(strategy)
    except pickle.PicklingError, TypeError, AttributeError, ValueError:
        return None
    return stream.getvalue()


def _restore(live: Any, saved: Any) -> None:
    """Restores an object in place, and so its inner strategies and accountants, to which the app may refer."""
    for name, value in vars(saved).items():
        is_part = type(value).__module__.startswith("flwr.") and not hasattr(value, "items")
        if is_part and hasattr(value, "__dict__") and type(vars(live).get(name)) is type(value):
            _restore(vars(live)[name], value)
        else:
            vars(live)[name] = value
