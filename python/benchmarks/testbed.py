"""Processes and a slow link for benchmarks, in namespaces that end with the script. Needs Linux, root and iproute2.

Packets pass through two TUN devices and a process that delays them. A TCP proxy would hide slow start and the sockets'
buffers, and not every kernel has netem.
"""

from __future__ import annotations

import collections
import contextlib
import ctypes
import fcntl
import json
import multiprocessing
import os
import select
import signal
import struct
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Callable

PS = os.path.abspath(os.environ.get("TRIBUTARY_PS", "bin/ps"))
WORKER = os.path.abspath(os.environ.get("TRIBUTARY_WORKER", "bin/worker"))
NEAR, FAR, DEVICE = "192.0.2.1", "192.0.2.2", "slow0"
SEGMENT, HEADERS, VIRTIO_HEADER = 1448, 52, 10  # bytes
ROUND_TRIP, QUEUE = 0.08, 0.1  # seconds


def isolate() -> None:
    """Restarts the script with a network and a process table of its own."""
    if not os.environ.get("TESTBED_ISOLATED"):
        command = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", sys.executable, "-u", *sys.argv]
        os.execvpe("unshare", command, dict(os.environ, TESTBED_ISOLATED="1", OMP_NUM_THREADS="1"))
    subprocess.run("ip link set lo up".split(), check=True)


def record(name: str, value: float) -> None:
    """Prints a measured value for figures.py, if JSON is 1."""
    _print_json({"name": name, "value": value})


def record_settings(**settings: object) -> None:
    """Prints the settings of a measurement for figures.py, if JSON is 1."""
    _print_json({"settings": settings})


def _print_json(line: dict) -> None:
    if os.environ.get("JSON") == "1":
        os.write(sys.stdout.fileno(), f"\n{json.dumps(line)}\n".encode())  # Several processes may share the output.


def traffic(device: str = DEVICE) -> tuple[int, int]:
    """Returns the bytes that this process's host has sent and received on a device."""
    counters = Path("/proc/net/dev").read_text().split(f" {device}:")[1].split()
    return int(counters[8]), int(counters[0])


def wait_until(condition: Callable[[], object], what: str, seconds: float = 300) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds:.0f} s until {what}")
        time.sleep(0.1)


def kill_tree(root: int) -> None:
    """Kills a process and its descendants, as a power failure would."""
    children = collections.defaultdict(list)
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            parent = int(stat.read_text().rsplit(")", 1)[1].split()[1])
            children[parent].append(int(stat.parent.name))
    tree = [root]
    for pid in tree:
        tree += children[pid]
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


class Testbed(contextlib.ExitStack):
    """A temporary folder and the processes of one measurement. After an exception it prints the end of their log."""

    def __init__(self) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="testbed-")))
        self.log = self.folder / "log"
        self.output = self.enter_context(self.log.open("a"))
        self.env = dict(os.environ, TRIBUTARY_PS=PS, TRIBUTARY_WORKER=WORKER)
        self.push(self._show_log)

    def _show_log(self, error: object, *_: object) -> None:
        if error:
            print(self.log.read_text()[-3000:], file=sys.stderr)
            for log in sorted(self.folder.rglob("log.jsonl")):  # The folder is deleted next.
                print(log.relative_to(self.folder), *log.read_text().splitlines()[-5:], sep="\n", file=sys.stderr)

    def start(self, *command: str, **env: str) -> subprocess.Popen:
        process = subprocess.Popen(
            command,
            cwd=self.folder,
            env={**self.env, **env},
            stdin=subprocess.DEVNULL,
            stdout=self.output,
            stderr=self.output,
        )
        self.callback(process.wait)
        self.callback(lambda: kill_tree(process.pid) if process.poll() is None else None)
        return process

    def run(self, *command: str, **env: str) -> None:
        if self.start(*command, **env).wait(600):
            raise RuntimeError(f"{' '.join(command)} has failed")

    def fork(self, function: Callable[..., object], *args: object) -> Any:
        """Calls a function in a new process, which need not import torch again."""

        def child() -> None:
            os.environ.update(self.env)
            os.dup2(self.output.fileno(), sys.stderr.fileno())
            function(*args)

        process: Any = multiprocessing.get_context("fork").Process(target=child)
        process.start()
        self.callback(process.join)
        self.callback(lambda: kill_tree(process.pid) if process.is_alive() else None)
        return process


class Sites(Testbed):
    """Two hosts and a link between them. This process is on the near host, with a broker and a server that use TLS."""

    def __init__(self, mbit: float) -> None:
        super().__init__()
        holder = self.start("unshare", "--net", "sleep", "infinity").pid
        self.network = f"/proc/{holder}/ns/net"
        self.far = ["nsenter", f"--net={self.network}"]  # the prefix of commands on the far host
        wait_until(lambda: os.readlink(self.network) != os.readlink("/proc/self/ns/net"), "the far host exists")
        far_end = open_tun()
        self.run("ip", "link", "set", DEVICE, "netns", str(holder))
        near_end = open_tun()
        self.fork(carry, near_end, far_end, mbit)
        os.close(near_end)
        os.close(far_end)
        self._configure([], NEAR, FAR)
        self._configure(self.far, FAR, NEAR)
        self.run(PS, "keys", "keys", "--address", f"{NEAR}:4222")
        self.start(PS, "broker", "--keys", "keys/broker", "--host", NEAR, "--dir", "broker")
        self.start(PS, "serve", "--creds", "keys/server.creds", "--dir", "ps", "--direct-at", f"{NEAR}:4300")
        self.env.update(TRIBUTARY_CREDS=str(self.folder / "keys/operator.creds"), GLOO_SOCKET_IFNAME=DEVICE)

    def _configure(self, prefix: list[str], own: str, peer: str) -> None:
        for command in (
            "ip link set lo up",
            f"ip address add {own}/32 dev {DEVICE}",
            f"ip link set {DEVICE} txqueuelen 5000 up",
            f"ip route add {peer}/32 dev {DEVICE} congctl cubic",
            "sysctl -q -w net.ipv4.tcp_no_metrics_save=1",  # A connection learns nothing from earlier ones.
        ):
            self.run(*prefix, *command.split())

    def move_far(self) -> None:
        """Moves the calling process to the far host."""
        with open(self.network) as network:
            if ctypes.CDLL(None, use_errno=True).setns(network.fileno(), 0):
                raise OSError(ctypes.get_errno(), "setns")


def open_tun() -> int:
    """Creates the link's device. It passes packets of many segments, which saves CPU time."""
    tunsetiff, tunsetoffload = 0x400454CA, 0x400454D0
    iff_tun, iff_no_pi, iff_vnet_hdr, tun_f_csum, tun_f_tso4 = 0x1, 0x1000, 0x4000, 0x1, 0x2
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, tunsetiff, struct.pack("16sH22x", DEVICE.encode(), iff_tun | iff_no_pi | iff_vnet_hdr))
    fcntl.ioctl(device, tunsetoffload, tun_f_csum | tun_f_tso4)
    return device


def transfer_time(payload: float, mbit: float) -> float:
    """Returns the seconds that the given bytes take on the link, with the headers of TCP and IP."""
    segments = max(1, -(-payload // SEGMENT))
    return 8 * (payload + HEADERS * segments) / (mbit * 1e6)


def carry(near: int, far: int, mbit: float) -> None:
    """Moves packets in both directions for ever. It drops those that would wait for longer than QUEUE."""
    other = {near: far, far: near}
    busy_until = {near: 0.0, far: 0.0}
    in_flight: dict[int, collections.deque[tuple[float, bytes]]] = {end: collections.deque() for end in other}
    while True:
        arrivals = [packets[0][0] for packets in in_flight.values() if packets]
        timeout = max(0, min(arrivals) - time.monotonic()) if arrivals else None
        for end in select.select([near, far], [], [], timeout)[0]:
            packet, now = os.read(end, 1 << 17), time.monotonic()
            if busy_until[end] - now <= QUEUE:
                busy_until[end] = max(busy_until[end], now) + transfer_time(len(packet) - VIRTIO_HEADER - HEADERS, mbit)
                in_flight[end].append((busy_until[end] + ROUND_TRIP / 2, packet))
        for end, packets in in_flight.items():
            while packets and packets[0][0] <= time.monotonic():
                with contextlib.suppress(OSError):  # The other device may not be up yet.
                    os.write(other[end], packets.popleft()[1])
