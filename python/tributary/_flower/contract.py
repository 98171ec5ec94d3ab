"""The names of Flower on which this package relies, although Flower does not export them."""

import functools
import importlib
import sys
import types
from typing import Any

from .._frameworks.contract import Contract
from ..errors import Invalid

CONTRACT = Contract(
    "tributary flower",
    oldest="1.47",
    newest="1.47",
    names={
        # These are called or written.
        "flwr.common.config": ("flatten_dict", "parse_config_args"),
        "flwr.supercore.run:Run": ("create_empty",),
        "flwr.supercore.task_identity:TaskIdentity": ("_task_id", "_run_id", "_node_id"),
        "flwr.server.compat.grid_client_proxy:GridClientProxy": ("grid", "fit", "evaluate"),
        # These are replaced.
        "flwr.server.server": ("fit_clients", "evaluate_clients"),
        "flwr.server:SimpleClientManager": ("wait_for",),
        "flwr.server:History": (
            "add_loss_centralized",
            "add_loss_distributed",
            "add_metrics_centralized",
            "add_metrics_distributed",
            "add_metrics_distributed_fit",
        ),
        "flwr.serverapp.strategy:Strategy": ("start",),
        "flwr.serverapp.strategy.strategy": ("send_and_receive",),
    },
)


def find(label: str) -> Any:
    """Returns the module or the class that a label of the contract names, or an empty object if Flower lacks it."""
    module, _, name = label.partition(":")
    try:
        return functools.reduce(getattr, filter(None, [name]), importlib.import_module(module))
    except ImportError, AttributeError:
        return types.SimpleNamespace()


def check_flower() -> None:
    """Raises `Invalid` if the installed Flower lacks a name of the contract."""
    try:
        importlib.import_module("flwr")
    except ImportError as e:
        raise Invalid(f"{sys.executable} cannot import Flower: {e}; run pip install 'tributary-ps[flower]'") from None
    CONTRACT.check("flwr", {label: find(label) for label in CONTRACT.names})


def set_identity(run_id: int, node_id: int) -> None:
    """Names the sender of the messages that this process creates."""
    identity = find("flwr.supercore.task_identity:TaskIdentity")
    identity.task_id, identity.run_id, identity.node_id = 1, run_id, node_id


def set_message_id(metadata: Any, id: str) -> None:
    """Gives a pushed message its ID, by which an app may match the replies. Flower's own grids do the same."""
    vars(metadata)["_message_id"] = id
    if metadata.message_id != id:  # The class does not show this name.
        CONTRACT._replace(names={"Metadata": ("_message_id",)}).check("flwr", {"Metadata": object()})


def parse_pairs(flag: str, given: list[str] | None) -> dict:
    """Returns the values of --run-config or --node-config."""
    try:
        values = find("flwr.common.config").parse_config_args(given)
    except Exception as e:  # It raises the exceptions of click and of tomli too.
        cause = e.strerror if isinstance(e, OSError) else e.__cause__ or e
        raise Invalid(f"{flag}: {cause}; want pairs such as \"lr=0.1 name='a'\", or one TOML file") from None
    if given and any(given) and not values:
        raise Invalid(f"{flag} has no values: want pairs such as \"lr=0.1 name='a'\", or one TOML file")
    return values


def run_config(defaults: dict, given: list[str] | None) -> dict:
    """Returns an app's default config with the values of --run-config."""
    try:
        config = find("flwr.common.config").flatten_dict(defaults)
    except ValueError as e:
        raise Invalid(f"[tool.flwr.app.config] in pyproject.toml: {e}") from None
    changes = parse_pairs("--run-config", given)
    if unknown := changes.keys() - config.keys():
        raise Invalid(f"--run-config: the app has no key {min(unknown)}: want one of {', '.join(config) or 'none'}")
    return {**config, **changes}
