"""The command `tributary`, also `python -m tributary`. The process becomes the Go program that the package contains."""

import os
import signal
import sys

from ._launch.launch import server_program
from .errors import TributaryError


def main(called: str = "tributary") -> None:
    """Runs the program. `called` is the command by which its messages refer to it."""
    try:
        program = server_program()
    except TributaryError as e:
        sys.exit(f"tributary: {e}")
    for ignored in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores these, and the program would inherit that
        signal.signal(ignored, signal.SIG_DFL)
    try:
        os.execve(program, [called, *sys.argv[1:]], {"TRIBUTARY_PYTHON": sys.executable, **os.environ})
    except OSError as e:
        sys.exit(f"tributary: cannot run {program}: {e.strerror}; is it the program for this machine?")


if __name__ == "__main__":
    main(f"{os.path.basename(sys.executable)} -m tributary")
