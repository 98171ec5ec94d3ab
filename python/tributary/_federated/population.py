"""Makes and calls the clients of a simulation, or the nodes of a decentralized job, in the script's process."""

import contextlib
import logging
from typing import Any, Callable, ContextManager, Iterator, Mapping, Optional, Sequence, Union

import numpy as np

from ..errors import Invalid
from .client_arrays import check_frozen, frozen_digests
from .client_calls import Calls, checked_client, new_job, numeric_metrics, start_worker
from .hooks import Hooks
from .shared_models import HiddenModels, TorchModels, is_torch_client
from .state_files import OLD_WORKER, CallState

log = logging.getLogger("tributary")

Evaluate = Callable[[int, list[np.ndarray]], Any]


class Population:
    """The user's code for one run. It makes a new client for each call, so only one model at a time stays in memory.

    The constructor makes the first client, with the script's random generators, and describes the job in `job`.
    `no_state`, if given, is the reason why the clients cannot use `client_state`.
    """

    def __init__(
        self,
        make_client: Callable[[int], Any],
        evaluate: Optional[Evaluate],
        initial_parameters: Optional[Sequence[Any]],
        fields: dict,
        hooks: Optional[Hooks] = None,
        no_state: Optional[str] = None,
    ) -> None:
        _check_functions(make_client, evaluate)
        self._make_client = make_client
        self._evaluate = evaluate
        self._hooks = hooks
        self._no_state = no_state
        self._noun = "client" if fields.get("decentralized") is None else "node"
        self._compared: set[int] = set()  # the clients whose model was compared with the job's
        self._seed = 0  # The calls bring the job's seed and its number of clients.
        self._size = 0

        with self._blank_state(0):
            first = self._checked_client(0)
            self._arrays, initial, self.job = new_job(first, initial_parameters, fields)
        self._initial = [initial]
        self.frozen = frozen_digests(first)  # the digests of the frozen parameters that the job began with
        self._uses_torch = is_torch_client(first)
        self._models: Union[TorchModels, HiddenModels] = (
            TorchModels(first) if self._uses_torch else HiddenModels(initial)
        )
        self._inherits = self._models.inherited and initial_parameters is None and not self.job["model"].get("init")

    @contextlib.contextmanager
    def running(self, flags: Sequence[str]) -> Iterator[Calls]:
        """Runs a Go worker with the initial parameters for the block, and restores the script's generators after it."""
        with contextlib.ExitStack() as stack:
            stack.callback(self._models.close)
            if self._uses_torch:
                from . import random_states

                stack.enter_context(random_states.restored())
            worker = start_worker(flags, hooks=bool(self._hooks and self._hooks.methods), job=self.job)
            stack.callback(worker.close)
            worker.write_first([self._initial.pop()])
            yield Calls(worker, self._arrays)

    def answer(self, calls: Calls, call: dict) -> dict:
        """Returns the answer to a call of the Go worker. It is empty for a call that only reports something."""
        self._seed = call.get("seed", 0)
        self._size = call.get("population", 0)
        method = call["method"]
        if method in ("fit", "evaluate"):
            self._warn_if_inherited(call["round"])
            return self._call_client(calls, call)
        if method == "central" and self._evaluate is not None:
            return {"metrics": numeric_metrics(_central_metrics(self._evaluate(call["round"], calls.parameters())))}
        if self._hooks and method in self._hooks.methods:
            return self._hooks.answer(calls, call)
        if method == "check":
            calls.arrays.check_job(call["tensors"], self.job["name"])
            self.frozen = call.get("frozen_digests")
        return {}

    def finish(self, calls: Calls) -> list[np.ndarray]:
        """Returns the final parameters, and leaves them in a module that several clients share."""
        if self._models.needs_second_client and self._size > 1:
            with self._blank_state(1):
                self._new_client(1)
        arrays = calls.parameters()
        with self._blank_state(0):  # A subclass may read its state in set_parameters.
            self._models.set_result(arrays)
        return arrays

    def _warn_if_inherited(self, first_round: int) -> None:
        if self._inherits and first_round == 1:  # A resumed run has its own parameters.
            log.warning(
                "this run starts from the parameters that an earlier run has left in the model: "
                "pass initial_parameters=, or build a new model for each run"
            )
        self._inherits = False

    def _blank_state(self, number: int) -> ContextManager[None]:
        """Gives `client_state` an empty dict while a client is used outside of any round."""
        return self._state(None if self._no_state else {}, f"{self._noun} {number}").current()

    def _state(self, paths: Optional[dict], where: str) -> CallState:
        return CallState(paths, where, self._no_state or OLD_WORKER)

    def _checked_client(self, number: int) -> Any:
        return checked_client(self._make_client(number), f"the result of make_client({number})")

    def _new_client(self, number: int) -> Any:
        if not self._uses_torch:
            return self._checked_client(number)
        from . import random_states

        with random_states.of_client(self._seed, number):
            client = self._checked_client(number)
        self._models.note_client(number, client)
        return client

    def _compare(self, client: Any, number: int) -> None:
        if number not in self._compared:
            self._compared.add(number)
            self._arrays.check_names(client, f"{self._noun} {number}")
            check_frozen(client, self.frozen, f"{self._noun} {number}")

    def _call_client(self, calls: Calls, call: dict) -> dict:
        """Returns a client's answer to a call. Errors name the client and the round."""
        number = call["client"]
        where = f"{self._noun} {number} in round {call['round']}"
        state = self._state(call.get("state"), where)
        with state.current():
            client = self._new_client(number)
            self._compare(client, number)
            try:
                with _naming(where):
                    result = calls.invoke(client, call)
            except Exception:
                log.error("%s of %s raised an exception", call["method"], where)
                raise
        with _naming(where):
            answer = calls.answer(call, result)
        if answer:
            self._models.note_call(number, calls.vector())
        if self._hooks and call["method"] == "fit":
            self._hooks.keep(number, result)
        return {**answer, "stored": state.store()}


@contextlib.contextmanager
def _naming(where: str) -> Iterator[None]:
    """Puts `where` before the text of an `Invalid` that the block raises."""
    try:
        yield
    except Invalid as e:
        if not str(e).startswith(where):
            e.args = (f"{where}: {e}",)
        raise


def _check_functions(make_client: object, evaluate: object) -> None:
    if not callable(make_client):
        raise TypeError(
            f"make_client is a {type(make_client).__name__}: "
            "want a function that returns the client with a given number"
        )
    if evaluate is not None and not callable(evaluate):
        raise TypeError(f"evaluate is a {type(evaluate).__name__}: want a function of the round and the arrays")


def _central_metrics(result: object) -> Mapping[str, Any]:
    if result is None or isinstance(result, Mapping):
        return result or {}
    if isinstance(result, (tuple, list)) and len(result) == 2 and isinstance(result[1], Mapping):
        return {**result[1], "loss": result[0]}
    if hasattr(result, "__float__"):
        return {"loss": result}
    raise Invalid(f"evaluate returned {result!r:.60}: want a loss, a dict of metrics, both as a pair, or None")
