"""Notices hooks that change variables of the script which the clients use, and of which their processes have copies."""

from typing import TYPE_CHECKING, Any, Callable, Iterator

from ..._base.guard import guarded_block
from ..._base.once import WarnOnce
from ..._base.script_files import UserCode
from .variables import Exchanged, Variables

if TYPE_CHECKING:
    from ..._federated.client_calls import Calls

SUBJECT = "variable of a hook"
NAMES = {"configure": "configure", "aggregate": "aggregate", "after_round": "after_round", "central": "evaluate="}


class HookWatch:
    """Compares the variables that `make_client` uses around the hooks and `evaluate=` of one round, and warns once."""

    def __init__(self, make_client: Callable[[int], Any], argument: str) -> None:
        self._make_client = make_client
        self._argument = argument
        self._round: int | None = None
        self._warn = WarnOnce()
        self._code = UserCode(make_client)

    @guarded_block
    def watching(self, calls: "Calls", call: dict) -> Iterator[None]:
        """Surrounds a call of the server's code."""
        if call["method"] in NAMES and self._round is None:
            self._round = call["round"]
        if call["method"] not in NAMES or call["round"] != self._round or SUBJECT in self._warn:
            yield
            return
        exchanged = Exchanged(calls.arrays.size)
        exchanged.add(calls.arrays.read(calls.vector(), copy=False))
        before = self._variables()
        yield
        exchanged.add(calls.arrays.read(calls.vector(), copy=False), returned=True)
        changed = exchanged.others(self._variables().changed_since(before))
        if call["method"] == "central":  # It often shares the clients' code, with their caches and counters.
            changed = before.overwritten(changed)
        if changed:
            self._warn.about(
                SUBJECT,
                "%s has changed the variable %s in round %d, and the clients use a copy from before, because of %s=: "
                "let configure pass such values in config, large ones in tributary.Bulk",
                NAMES[call["method"]],
                next(iter(changed)).path,
                call["round"],
                self._argument,
            )

    def _variables(self) -> Variables:
        return Variables(self._make_client, "make_client", through_code=True, code=self._code)
