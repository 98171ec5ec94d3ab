"""Simulates a federated job with Python clients, without a broker or servers."""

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
    """What `simulate` returns.

    `arrays` are the final parameters, and `digest` is their digest, as `tributary model` prints it. `rounds` has a dict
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
    """Runs a federated job in this process and returns a `SimulationResult`.

    Other keywords are job fields (docs/federated.md).

    `make_client(number)` returns a `TorchClient`, or any object with the methods of Flower's `NumPyClient`. It is
    called in this thread whenever that client trains or evaluates, and the client is dropped afterward. The job starts
    from `initial_parameters`, or else from `get_parameters` of client 0. An exception in a client ends the simulation,
    as does an answer with NaN or without examples.

    `evaluate(round, arrays)` evaluates the model centrally. It returns a loss, a dict of metrics, both as a pair, or
    None. `hooks` is a strategy of your own, an object with any of these methods:

    * `configure(round, clients)` returns `{number: config}`: who trains, with which further keys. None leaves it to the
        job.
    * `aggregate(round, arrays, results)` returns new arrays in place of the built-in aggregate, or None. Each result
        has
      `number`, `arrays`, `examples` and `metrics`. The job's optimizer applies the difference from `arrays`.
    * `after_round(round, arrays, metrics)` may return `{"stop": True}`. `metrics` has a dict for each client number:
        `examples`,
      `loss` and the metrics of `fit` if the client trained, and the same under `evaluation` if it evaluated.

    The run is written to `dir`, by default runs/NAME-TIME, which `tributary web` shows. With `resume=True` an
    interrupted run in `dir` continues.
    """
    if not callable(make_client):
        raise TypeError(
            f"make_client is a {type(make_client).__name__}: "
            "want a function that returns the client with a given number"
        )
    if evaluate is not None and not callable(evaluate):
        raise TypeError(f"evaluate is a {type(evaluate).__name__}: want a function of the round and the arrays")

    def client(number: int) -> Any:
        return checked_client(make_client(number), f"the result of make_client({number})")

    def job_client(number: int) -> Any:
        made = client(number)
        if number not in compared:
            compared.add(number)
            arrays.check_names(made, f"client {number}")
            check_frozen(made, frozen, f"client {number}")
        return made

    own = None if hooks is None else Hooks(hooks)
    first = client(0)
    arrays, initial, fields = new_job(first, initial_parameters, {"name": "simulation", **job})
    frozen = frozen_digests(first)
    compared = set[int]()
    del first
    worker = start_worker(["--simulate"], hooks=own is not None)
    try:
        worker.write_first([initial])
        del initial
        calls = Calls(worker, arrays)
        rounds = []
        options = {"dir": os.fspath(dir or ""), "resume": bool(resume), "central": evaluate is not None}
        reply = ask_with_job(worker, "simulate", fields, simulation=options, hooks=own.methods if own else [])
        while "call" in reply:
            call = reply["call"]
            answer = {}
            if call["method"] == "round":
                rounds.append(call["result"])
                log.info("round %d: loss %.4g", call["round"], call["result"]["loss"])
            elif call["method"] == "central" and evaluate is not None:
                answer = {"metrics": numeric_metrics(_central_metrics(evaluate(call["round"], calls.parameters())))}
            elif own and call["method"] in own.methods:
                answer = own.answer(calls, call)
            else:
                answer = _answer(calls, job_client(call["client"]), call, own)
            reply = worker.ask("return", result=answer)
        return SimulationResult(calls.parameters(), rounds, reply["digest"], reply["dir"])
    finally:
        worker.close()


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


def _central_metrics(result: Any) -> Mapping[str, Any]:
    if result is None or isinstance(result, Mapping):
        return result or {}
    if isinstance(result, (tuple, list)) and len(result) == 2 and isinstance(result[1], Mapping):
        return {**result[1], "loss": result[0]}
    if hasattr(result, "__float__"):
        return {"loss": result}
    raise Invalid(f"evaluate returned {result!r:.60}: want a loss, a dict of metrics, both as a pair, or None")
