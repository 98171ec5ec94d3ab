"""Examines a few calls of `fit` for state that the next call would not find."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, Callable, Iterator

from ..._base.guard import guarded_block
from ..._base.once import WarnOnce
from ..._base.script_files import UserCode
from . import lost_state
from .lost_optimizers import OptimizerWatch
from .variables import Exchanged, Variables

if TYPE_CHECKING:
    from ..._federated.client_calls import Calls
    from ..._federated.state_files import CallState

CLIENTS = 2  # A process examines this many clients,
CALLS = 4  # and this many calls of each, because state can look like a cache for two calls.


class Examiner:
    """Warns of state on a client that is made anew for each call, and of state in the variables of one process.

    `argument` is "processes" or "executor" if the clients run in several processes, and otherwise None.
    """

    def __init__(self, make_client: Callable[[int], Any], noun: str) -> None:
        self.argument: str | None = None
        self._make_client = make_client
        self._noun = noun
        self._warn = WarnOnce()
        self._code = UserCode(make_client)
        self._optimizers = OptimizerWatch()
        self._examined: dict[int, int] = {}  # the number of calls, by client
        self._earlier: dict[int, lost_state.Call] = {}  # what those calls have left
        self._uses_client_state = False

    @contextlib.contextmanager
    def watching(self, client: Any, calls: Calls, call: dict, state: CallState) -> Iterator[list]:
        """Surrounds a call of a client. The block appends the call's result to the list that it gets."""
        results: list = []
        with contextlib.ExitStack() as stack:
            if call["method"] == "fit" and self._is_to_examine(call["client"]):
                stack.enter_context(self._examining(client, calls, call, state, results))
            if call["method"] == "fit" and self._noun == "node":
                stack.enter_context(self._optimizers.watching(call["client"], call["round"]))
            yield results

    def _is_to_examine(self, number: int) -> bool:
        if number in self._examined:
            return self._examined[number] < CALLS
        return len(self._examined) < CLIENTS

    @guarded_block
    def _examining(self, client: Any, calls: Calls, call: dict, state: CallState, results: list) -> Iterator[None]:
        number = call["client"]
        exchanged = Exchanged(calls.arrays.size)
        exchanged.add(calls.arrays.read(calls.vector(), copy=False))
        self._code.add(client)
        before = Variables(client, "self", number, code=self._code)
        # The first call of a process may initialize what all later ones use.
        shared = self._shared_variables(number) if self.argument and self._examined else None
        with self._optimizers.restarted(number, before.optimizers if self._noun == "client" else []) as restarted:
            yield
        exchanged.add(results, returned=True)
        exchanged.add(state.used_values)
        self._uses_client_state |= state.used_values is not None
        this = lost_state.Call.of(before, Variables(client, "self", number, code=self._code), exchanged)
        if shared:
            self._check_shared(shared, exchanged, call)
        earlier = self._earlier.get(number)
        self._earlier[number] = this.following(earlier) if earlier else this
        self._examined[number] = self._examined.get(number, 0) + 1
        if restarted:
            self._warn_of_loss(f"the state of the optimizer {restarted[0]}", number)
        elif earlier and (path := lost_state.lost_between(earlier, this)):
            self._warn_of_loss(path, number)

    def _warn_of_loss(self, what: str, number: int) -> None:
        if self._uses_client_state:
            return
        site = ", unlike at a real site, which keeps one client" if self._noun == "client" else ""
        self._warn.about(
            "lost state",
            f"fit of {self._noun} {number} changes {what}, and the next call starts without that change, because "
            f"make_client builds a new {self._noun} for each call{site}: "
            "keep what should last in tributary.client_state(), and create the rest inside fit",
        )

    def _shared_variables(self, number: int) -> Variables:
        return Variables(self._make_client, "make_client", number, through_code=True, code=self._code)

    def _check_shared(self, before: Variables, exchanged: Exchanged, call: dict) -> None:
        changed = self._shared_variables(call["client"]).changed_since(before)
        copies = {} if self._uses_client_state else exchanged.second_copies(changed, before)
        suspects = before.overwritten(exchanged.others(changed) | copies, integers=not self._uses_client_state)
        if place := next(iter(suspects), None):
            self._warn.about(
                "shared variable",
                f"{self._noun} {call['client']} in round {call['round']}: fit has changed the variable {place.path}, "
                f"of which each process has its own copy, so the result may depend on {self.argument}=: keep a "
                "client's state in client_state(), return results as metrics, and make your own generators inside fit "
                'from config["seed"]',
            )
