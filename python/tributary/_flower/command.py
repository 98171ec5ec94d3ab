"""Is the program that `tributary flower` becomes once it has checked its flags (cmd/internal/commands/flower)."""

import contextlib
import importlib.util
import json
import logging
import os
import re
import signal
import sys
import types
from typing import Any

from ..errors import Invalid, TributaryError

log = logging.getLogger("tributary")


def main(command: str) -> None:
    """Runs the command `simulate`, `server` or `site`, and ends the process with one line if it fails."""
    flags = types.SimpleNamespace(**json.loads(os.environ.pop("TRIBUTARY_FLOWER_FLAGS")))
    start_log()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    try:
        if importlib.util.find_spec("flwr") is None:
            raise Invalid(f"{sys.executable} lacks Flower: run pip install 'tributary-ps[flower]', or pass --python")
        {"simulate": _simulate, "server": _serve, "site": _join}[command](flags)
    except TributaryError as e:
        sys.exit(_with_flags(f"tributary: {e}"))
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)


def _with_flags(text: str) -> str:
    """Restores the flags in a message of the Go worker, which the package has turned into Python's arguments."""
    return re.sub(r"(?<![\w-])(nats|creds)=(?=[\s,;:)]|$)", r"--\1", text)


class _Formatter(logging.Formatter):
    def formatMessage(self, record: logging.LogRecord) -> str:
        return _with_flags(super().formatMessage(record))


def start_log() -> None:
    """Shows this package's messages, however the app configures logging."""
    handler = logging.StreamHandler()
    handler.setFormatter(_Formatter("tributary: %(message)s"))
    log.addHandler(handler)
    log.setLevel(logging.INFO)
    log.propagate = False


# The functions below import late, so that the nodes' processes can import Flower at the same time as this one.


def _simulate(flags: Any) -> None:
    from .app import App
    from .simulated_nodes import SimulatedNodes

    app = App(flags.app)
    with contextlib.closing(SimulatedNodes(app, flags.nodes, flags.processes)) as nodes:
        from .server import run_study

        run_study(app, nodes, flags, name=app.name, sites=None, seed=flags.seed or 0)


def _serve(flags: Any) -> None:
    from .app import App
    from .server import run_study
    from .sites import Sites

    app = App(flags.app)
    with contextlib.closing(Sites(app, flags)) as sites:
        seed = (flags.seed or 0) if flags.reproducible else None
        run_study(app, sites, flags, name=flags.job, sites=flags.sites, seed=seed)


def _join(flags: Any) -> None:
    from .app import App
    from .site import run_site

    run_site(App(flags.app), flags)
