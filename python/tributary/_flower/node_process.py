"""Is the program of a process that runs simulated nodes."""

import traceback

from .._federated.parallel.script_link import ScriptLink
from ..errors import TributaryError
from . import contract
from .app import App
from .command import start_log


def serve(server: ScriptLink) -> None:
    """Answers each call with the reply and the node's state if that has changed, or with why the app cannot run."""
    app: App = server.receive()
    start_log()
    try:
        contract.check_flower()
        from .node import Node

        node = Node(app, is_real=False, is_reproducible=True)
    except Exception as e:
        cause = str(e) if isinstance(e, TributaryError) else f"the ClientApp's import failed:\n{traceback.format_exc()}"
        if server.receive():
            server.send(cause.rstrip())
        return
    while call := server.receive():
        call.pop("deaths", None)
        reply, state = node.answer(**call)
        server.send((reply, None if _are_same(state, call["state"]) else state))
        del reply, state, call


def _are_same(a: object, b: object) -> bool:
    """Is stricter than ==, for which 1 is True, and the order of a dict does not count."""
    if type(a) is dict and type(b) is dict:
        return _are_same(list(a.items()), list(b.items()))
    if isinstance(a, (list, tuple)) and isinstance(b, type(a)):
        return len(a) == len(b) and all(map(_are_same, a, b))
    return a == b if type(a) is bytes else repr(a) == repr(b)
