"""A loopback proxy in front of a test's broker that counts bytes and limits their rate."""

import contextlib
import os
import pathlib
import socket
import threading
import time


def user_token() -> str:
    """Returns the token of the tests' brokers. Clients send it by themselves only to a broker's own port."""
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    return pathlib.Path(state, "tributary", "token").read_text().strip()


class Proxy:
    """`rate` is in bytes per second for each direction, over all connections; 0 is no limit.
    `up` and `down` are lists of (time, bytes)."""

    def __init__(self, nats: str, rate: float = 0) -> None:
        self.rate, self.port = rate, int(nats.rsplit(":", 1)[1])
        self.up: list[tuple[float, int]] = []
        self.down: list[tuple[float, int]] = []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.nats = f"nats://{user_token()}@127.0.0.1:{self.listener.getsockname()[1]}"
        self.free, self.lock = [0.0, 0.0], threading.Lock()  # when each direction is
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                near, far = self.listener.accept()[0], socket.create_connection(("127.0.0.1", self.port))
                for ends in ((near, far, 0), (far, near, 1)):
                    threading.Thread(target=self._copy, args=ends, daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket, way: int) -> None:
        with contextlib.suppress(OSError), source:
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(int(self.rate / 20) or 1 << 20):
                if self.rate:
                    with self.lock:
                        due = self.free[way] = max(self.free[way], time.monotonic() - 0.02) + len(data) / self.rate
                    time.sleep(max(0, due - time.monotonic()))
                (self.up, self.down)[way].append((time.monotonic(), len(data)))
                sink.sendall(data)
            sink.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        with contextlib.suppress(OSError), self.listener:
            self.listener.shutdown(socket.SHUT_RDWR)
