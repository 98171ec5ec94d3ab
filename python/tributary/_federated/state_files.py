"""Reads and writes the dict that a federated client keeps between rounds.

The Go worker names the files in each call, syncs them and deletes them (cmd/internal/attach/client_states.go). A file
holds a pickle, followed by `MARK` and the pickle's CRC-32, which `pickle.load` ignores.
"""

import contextlib
import contextvars
import pathlib
import pickle
import zlib
from typing import Iterator, Optional

from ..errors import Invalid, TributaryError

MARK = b"TRIBCLS1"
STATE_PROTOCOL = 10  # the first version of the Go worker that keeps states
OLD_WORKER = "the program 'worker' is older than this package: upgrade it"

_current: contextvars.ContextVar["CallState"] = contextvars.ContextVar("client_state")


def client_state() -> dict:
    """Returns the dict that the current federated client keeps from round to round. It is empty at first.

    Call it inside the client's `fit` or `evaluate`, or the two functions of a `TorchClient`, under `simulate` or
    `run_client`. Use it for personal layers, control variates or an optimizer's state.

    After a successful `fit`, the dict is pickled into the run's folder, or into the site's folder `state`. Each `fit`
    gets the newest dict of an earlier round, so a repeated call or a resumed run advances nothing twice. `evaluate`
    also sees the dict of its own round, and its changes are discarded.
    """
    state = _current.get(None)
    if state is None:
        raise Invalid(
            "client_state() has no current client: call it inside fit or evaluate, "
            "in the thread that runs simulate or run_client"
        )
    return state.load()


class CallState:
    """A client's state during one call. It touches no file unless the user's code asks for the state."""

    def __init__(self, paths: Optional[dict[str, str]], where: str, refusal: str) -> None:
        """`where` names the client and the round. `refusal` says why there is no state if `paths` is None."""
        self._paths = paths
        self._where = where
        self._refusal = refusal
        self._values: Optional[dict] = None

    @contextlib.contextmanager
    def current(self) -> Iterator[None]:
        """Makes `client_state` return this state within the block."""
        token = _current.set(self)
        try:
            yield
        finally:
            _current.reset(token)

    def load(self) -> dict:
        """Returns the state, which is read at the first use."""
        if self._paths is None:
            raise Invalid(f"{self._where}: client_state() is not available: {self._refusal}")
        if self._values is None:
            self._values = self._read(pathlib.Path(self._paths["read"])) if "read" in self._paths else {}
        return self._values

    def _read(self, file: pathlib.Path) -> dict:
        failure = f"{self._where}: the file of client_state(), {file},"
        try:
            data = memoryview(file.read_bytes())
        except OSError as e:
            raise Invalid(f"{failure} cannot be read: {e.strerror}") from None
        pickled = data[: -len(_trailer(b""))]
        if data[len(pickled) :] != _trailer(pickled):
            raise Invalid(f"{failure} is damaged: restore it from a copy, or delete it to continue without that state")
        try:
            return pickle.loads(pickled)
        except Exception as e:
            raise Invalid(f"{failure} cannot be unpickled: {e}; keep the classes and devices that it names") from e

    def store(self) -> bool:
        """Writes the state after a successful `fit` that has used it, and reports whether it did."""
        if self._values is None or self._paths is None or "write" not in self._paths:
            return False
        try:
            pickled = pickle.dumps(self._values)
        except Exception as e:
            raise Invalid(
                f"{self._where}: client_state(){_unpicklable_key(self._values)} cannot be pickled: {e}; "
                "keep plain values in it, such as arrays or a state_dict()"
            ) from None
        file = pathlib.Path(self._paths["write"])
        try:
            file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with file.open("wb") as out:
                out.writelines([pickled, _trailer(pickled)])
        except OSError as e:
            raise TributaryError(f"{self._where}: cannot write client_state() to {file.parent}: {e.strerror}") from None
        return True


def _trailer(pickled: "bytes | memoryview") -> bytes:
    return MARK + zlib.crc32(pickled).to_bytes(4, "little")


def _unpicklable_key(values: dict) -> str:
    """Returns the first key whose value cannot be pickled, in brackets, or "" if there is none."""
    for key, value in values.items():
        try:
            pickle.dumps(value)
        except Exception:
            return f"[{key!r}]"
    return ""
