"""Simulates a federated job with Python clients, without a broker or servers."""

import contextlib
import dataclasses
import logging
import os
from typing import Any, Callable, Mapping, Optional, Sequence, Union

import numpy as np

from ..errors import Invalid
from .client_arrays import check_frozen, frozen_digests
from .client_calls import Calls, ask_with_job, checked_client, new_job, numeric_metrics, start_worker
from .hooks import Hooks

log = logging.getLogger("tributary")


@dataclasses.dataclass(frozen=True)
class SimulationResult:
    """The final model and the history of a federated run, as returned by `simulate`.

    `arrays` are the final parameters, and `digest` is their hash, as `tributary model` prints it. `rounds` has a dict
    for each round, as in rounds.jsonl. `dir` is the run's folder.
    """

    arrays: list[np.ndarray] = dataclasses.field(repr=False)
    rounds: list[dict] = dataclasses.field(repr=False)
    digest: str
    dir: str


def simulate(
    make_client: Callable[[int], Any],
    *,
    evaluate: Optional[Callable[[int, list[np.ndarray]], Any]] = None,
    initial_parameters: Optional[Sequence[Any]] = None,
    dir: Union[str, os.PathLike, None] = None,
    resume: bool = False,
    hooks: Any = None,
    **job: Any,
) -> SimulationResult:
    """Runs a federated job in this process, and returns a `SimulationResult`.

    An exception in a client ends the simulation, as does a client's result that contains NaN or reports 0 examples. To
    customize the rounds, pass as `hooks` an object with any of these methods:

    * `configure(round, clients)` returns `{number: config}`: the clients that train, with additions to their `config`.
      If it returns None, the job chooses the clients.
    * `aggregate(round, arrays, results)` returns new arrays in place of the built-in aggregate, or None. Each result
      has `number`, `arrays`, `examples` and `metrics`. The job's optimizer treats the difference between the new and
      the old arrays as the round's update.
    * `after_round(round, arrays, metrics)` may return `{"stop": True}`. `metrics` has a dict for each client number:
      `examples`, `loss` and the metrics of `fit` if the client trained, and the same under `evaluation` if it
      evaluated.

    Args:
        make_client: Returns the client with a given number: a `TorchClient`, or any object with the methods of Flower's
            `NumPyClient`. It is called in this thread whenever that client trains or evaluates, and the client is
            dropped afterward.
        evaluate: Evaluates the model centrally, as `evaluate(round, arrays)`. It returns a loss, a dict of metrics,
            both as a pair, or None.
        initial_parameters: The model's initial parameters as a list of arrays, by default those of client 0.
        dir: The run's folder, which `tributary web` shows; by default runs/NAME-TIME.
        resume: Whether an interrupted run in `dir` continues.
        hooks: An object with any of the three methods above.
        **job: Fields of the job (docs/federated.md).
    """
    if not callable(make_client):
        raise TypeError(
            f"make_client is a {type(make_client).__name__}: "
            "want a function that returns the client with a given number"
        )
    if evaluate is not None and not callable(evaluate):
        raise TypeError(f"evaluate is a {type(evaluate).__name__}: want a function of the round and the arrays")
    options = {"dir": os.fspath(dir or ""), "resume": bool(resume), "central": evaluate is not None}
    simulation = _Simulation(make_client, evaluate, None if hooks is None else Hooks(hooks))
    return simulation.run(initial_parameters, {"name": "simulation", **job}, options)


class _Simulation:
    """Starts the Go worker's simulation, and answers its calls with the user's clients, hooks and evaluation."""

    def __init__(self, make_client: Callable[[int], Any], evaluate: Optional[Callable], hooks: Optional[Hooks]) -> None:
        self._make_client = make_client
        self._evaluate = evaluate
        self._hooks = hooks
        self._frozen: Optional[dict[str, str]] = None  # the digests of the first client's frozen parameters
        self._compared: set[int] = set()  # the clients whose model was compared with the job's
        self._rounds: list[dict] = []

    def run(self, initial_parameters: Optional[Sequence[Any]], job: dict, options: dict) -> SimulationResult:
        """Runs the job to its end."""
        first = self._client(0)
        arrays, initial, fields = new_job(first, initial_parameters, job)
        self._frozen = frozen_digests(first)
        del first  # Only one model at a time stays in memory.
        methods = self._hooks.methods if self._hooks else []
        with contextlib.closing(start_worker(["--simulate"], hooks=bool(methods))) as worker:
            worker.write_first([initial])
            del initial
            calls = Calls(worker, arrays)
            reply = ask_with_job(worker, "simulate", fields, simulation=options, hooks=methods)
            while "call" in reply:
                reply = worker.ask("return", result=self._dispatch(calls, reply["call"]))
            return SimulationResult(calls.parameters(), self._rounds, reply["digest"], reply["dir"])

    def _client(self, number: int) -> Any:
        return checked_client(self._make_client(number), f"the result of make_client({number})")

    def _dispatch(self, calls: Calls, call: dict) -> dict:
        if call["method"] == "round":
            self._rounds.append(call["result"])
            log.info("round %d: loss %.4g", call["round"], call["result"]["loss"])
            return {}
        if call["method"] == "central" and self._evaluate is not None:
            return {"metrics": numeric_metrics(_central_metrics(self._evaluate(call["round"], calls.parameters())))}
        if self._hooks and call["method"] in self._hooks.methods:
            return self._hooks.answer(calls, call)
        number = call["client"]
        client = self._client(number)
        if number not in self._compared:
            self._compared.add(number)
            calls.arrays.check_names(client, f"client {number}")
            check_frozen(client, self._frozen, f"client {number}")
        return _answer(calls, client, call, self._hooks)


def _answer(calls: Calls, client: Any, call: dict, hooks: Optional[Hooks]) -> dict:
    """Returns a client's answer to a call. Errors name the client and the round."""
    where = f"client {call['client']} in round {call['round']}"
    try:
        result = calls.invoke(client, call)
    except Exception:
        log.error("%s of %s raised an exception", call["method"], where)
        raise
    try:
        answer = calls.answer(call, result)
    except Invalid as e:
        raise Invalid(f"{where}: {e}") from None
    if hooks and call["method"] == "fit":
        hooks.keep(call["client"], result)
    return answer


def _central_metrics(result: object) -> Mapping[str, Any]:
    if result is None or isinstance(result, Mapping):
        return result or {}
    if isinstance(result, (tuple, list)) and len(result) == 2 and isinstance(result[1], Mapping):
        return {**result[1], "loss": result[0]}
    if hasattr(result, "__float__"):
        return {"loss": result}
    raise Invalid(f"evaluate returned {result!r:.60}: want a loss, a dict of metrics, both as a pair, or None")
