"""Runs the child process `worker loss`, which evaluates losses (docs/internals/protocol.md, "Losses from Python").

Every request is complete, so one child serves all losses and threads of a process, and a child that has died is simply
replaced.
"""

import atexit
import io
import json
import os
import socket
import subprocess
import threading
from typing import Any, Sequence

import numpy as np

from ..errors import Invalid, Lost, TributaryError
from .._worker import program

MAX_NUMBERS = 1 << 27  # in one request; the same as in cmd/internal/bridge/losses/serve.go

Matrices = Sequence[tuple[str, np.ndarray]]


class _Child:
    def __init__(self) -> None:
        self.path = program()
        self.socket, theirs = socket.socketpair()
        try:
            # The child has its own session, because Ctrl-C is for this process to handle.
            self.process = subprocess.Popen(
                [self.path, "loss"],
                stdin=theirs.fileno(),
                stdout=theirs.fileno(),
                stderr=subprocess.PIPE,
                start_new_session=True,
            )
        except OSError as e:
            self.socket.close()
            raise TributaryError(f"cannot run {self.path}: {e}; is it the program for this machine?") from None
        finally:
            theirs.close()
        self._replies = io.BufferedReader(io.FileIO(self.socket.fileno(), closefd=False))

    def exchange(self, line: bytes, matrices: Sequence[np.ndarray]) -> tuple[dict, Matrices]:
        self.socket.sendall(line)
        for x in matrices:
            self.socket.sendall(x.reshape(-1).data)
        reply = self._receive()
        columns = [
            (c["name"], np.empty((c["rows"], c["cols"]), "<f4" if c.get("float32") else "<f8"))
            for c in reply.get("columns", [])
        ]
        for _, x in columns:
            if x.size and self._replies.readinto(x.data) < x.nbytes:
                raise ConnectionError("the child closed its socket")
        return reply, columns

    def _receive(self) -> dict:
        line = self._replies.readline()
        if not line.endswith(b"\n"):
            raise ConnectionError("the child closed its socket")
        return json.loads(line)

    def end(self) -> str:
        """Ends the child, and returns the first line that it wrote to standard error."""
        self.socket.close()
        self.process.kill()
        return self.process.communicate()[1].decode(errors="replace").strip().partition("\n")[0]


_lock = threading.Lock()
_child: _Child | None = None


def _end_child() -> str:
    global _child
    child = _child
    _child = None
    return child.end() if child else ""


def _forget_after_fork() -> None:
    """Gives a forked process its own child. Its copy of the socket would keep the parent's child alive."""
    global _child, _lock
    if _child is not None:
        _child.socket.close()
        _child.process.returncode = 0  # It is not this process's child, so there is nothing to wait for.
        if _child.process.stderr:
            _child.process.stderr.close()
    _child = None
    _lock = threading.Lock()


atexit.register(_end_child)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_after_fork)


def ask(
    op: str, settings: dict, columns: Matrices = (), by: Sequence[str] = (), along: Matrices = ()
) -> tuple[dict[str, Any], Matrices]:
    """Sends a request, and returns the reply and its columns. Matrices are float32 or float64."""
    global _child
    numbers = sum(x.size for _, x in (*columns, *along))
    if numbers > MAX_NUMBERS:
        raise Invalid(
            f"{settings['rule']}: the batch has {numbers} numbers: want at most {MAX_NUMBERS}; "
            "pass log-probabilities or a smaller batch"
        )
    shapes = {
        key: [{"name": name, "rows": x.shape[0], "cols": x.shape[1], "float32": x.itemsize == 4} for name, x in part]
        for key, part in (("columns", columns), ("along", along))
    }
    line = json.dumps({"op": op, **settings, **shapes, "by": list(by)}).encode() + b"\n"
    matrices = [np.ascontiguousarray(x, f"<f{x.itemsize}") for _, x in (*columns, *along)]
    with _lock:
        for _ in range(2):
            child = _child = _child or _Child()
            try:
                reply, results = child.exchange(line, matrices)
                break
            except ConnectionError:
                said = _end_child()
            except BaseException:  # After Ctrl-C the socket may hold a part of a request or a reply.
                _end_child()
                raise
        else:
            raise Lost(
                f"{child.path} loss ended without an answer ({said or 'it wrote nothing'}): "
                "check that it is the program worker of this release, or try a smaller batch"
            )
    if "error" in reply:
        raise Invalid("; ".join(reply["error"].splitlines()))
    return reply, results
