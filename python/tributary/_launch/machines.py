"""What `tributary run --machines LIST` tells a script about its machine."""

import json
import os
import socket


def _place() -> dict:
    return json.loads(os.environ.get("TRIBUTARY_RUN_MACHINES") or "{}")


def prefix() -> str:
    """Returns the start of a worker's name. It gives the first ranks to the first machine."""
    return _place().get("prefix", "")


def name() -> str:
    """Returns this machine's name for a message, with its number in the list if there is one."""
    number = prefix().lstrip("m0").rstrip("-")
    return f"machine {number} ({socket.gethostname()})" if number else socket.gethostname()


def follows() -> bool:
    """Reports whether another machine of the list leads at the start."""
    return _place().get("follows", False)
