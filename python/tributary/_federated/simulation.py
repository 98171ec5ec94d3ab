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

    The attribute `arrays` is the list of final parameters. `digest` is a hash of these parameters, for checking that
    two runs gave the same model. `rounds` has a dict of statistics for each round, which are also saved in the run's
    file `rounds.jsonl`. `dir` is the run's folder.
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

    If a client raises an exception, returns NaN or reports 0 examples, `simulate` ends with an exception. To customize
    the rounds, pass as `hooks` an object with any of these methods:

    * `configure(round, clients)` selects the clients that train in a round, from the list of client numbers `clients`.
      Return a dict from each selected number to extra entries for that client's `config`, such as
      `{0: {}, 3: {"lr": 0.01}}`. Return None to keep the default selection.
    * `aggregate(round, arrays, results)` replaces the averaging of the clients' models. `arrays` is the global model
      before the round, as a list of numpy arrays. `results` has one object per client, with the client's `number`, its
      trained model `arrays`, its count of `examples` and its `metrics`. Return the combined model as a list of arrays,
      or None to keep the built-in aggregation. With FedAvg, the model that you return becomes the global model. A
      strategy with a server optimizer, such as FedAdam, instead takes an optimizer step. Its gradient is the old
      global model minus the model that you return.
    * `after_round(round, arrays, metrics)` receives the new global model as `arrays`. If client `n` trained in the
      round, `metrics[n]` holds its `examples`, `loss` and other training metrics. If client `n` evaluated the model,
      those results are in `metrics[n]["evaluation"]`. Return `{"stop": True}` to end the job, or None to continue.

    Args:
        make_client: A function `make_client(number)` that returns a `TorchClient`, or any object with the methods of
            Flower's `NumPyClient`. `simulate` calls it anew, in your thread, each time a client trains or evaluates. To
            keep a client's state between rounds, store it outside the client, such as in a dict by `number`.
        evaluate: A function `evaluate(round, arrays)` that evaluates the global model, for example on your test set. By
            default `simulate` calls it after every round. It must return a loss, a dict of metrics, a tuple
            `(loss, metrics)`, or None.
        initial_parameters: The model's initial parameters as a list of arrays, by default those of client 0.
        dir: The folder for the run's results, which you can view with `tributary web`. The default is a folder in
            `runs` that is named after the job and the start time.
        resume: Whether to resume the interrupted simulation that is saved in `dir`.
        hooks: An object with any of the three methods above.
        **job: The job's settings (docs/federated.md), such as `strategy="FedAdam", federated={"clients": 12}`.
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
