"""Passes messages to a ClientApp. Simulations and real sites share this code, so their results are the same."""

import logging

from flwr.app import Context, Message
from flwr.clientapp import ClientApp

from .._base.seed_of import seed_of
from . import contract
from .app import App
from .convert import message_of, pack, unpack
from .generators import Generators
from .letters import FIRST_NODE, RAISED, RUN_ID, Body, Head, Reply, error_reply

log = logging.getLogger("tributary")


class Node:
    """The ClientApp of this process. At a real site, the text of an exception stays in the log: it may quote data."""

    def __init__(self, app: App, is_real: bool, is_reproducible: bool) -> None:
        self._is_real = is_real
        self._is_reproducible = is_reproducible
        self._generators = Generators(0 if is_reproducible else None)  # Modules may draw while they are imported.
        self._client_app = app.load("clientapp", ClientApp)

    def answer(
        self, head: Head, body: Body, state: Body, node_config: dict, run_config: dict, seed: int | None
    ) -> tuple[Reply, Body]:
        """Returns the reply to a message, and the node's state after it. `seed` is the study's."""
        node_id = FIRST_NODE + head.node
        contract.set_identity(RUN_ID, node_id)
        context = Context(RUN_ID, node_id, dict(node_config), unpack(state), dict(run_config))
        message = message_of(head, body)
        self._generators.seed(seed_of("message", seed or 0, head.number) if self._is_reproducible else None)
        try:
            reply = self._client_app(message, context)
            if not isinstance(reply, Message):
                raise TypeError(f"the ClientApp returned a {type(reply).__name__}: want a Message")
            if reply.has_error():
                return error_reply(int(reply.error.code), str(reply.error.reason or "")), pack(context.state)
            return {"body": pack(reply.content)}, pack(context.state)
        except Exception as e:  # As in Flower, the ServerApp decides what follows.
            log.exception("%s of node %d raised an exception", head.type, node_id)
            reason = f"raised {type(e).__name__}" + ("" if self._is_real else f": {e}")
            return {**error_reply(RAISED, reason), "raised": True}, state
