"""Machines behind one switch, as network namespaces whose links have a rate in each direction. See testbed.py."""

from __future__ import annotations

import contextlib
import ctypes
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from testbed import Testbed, kill_tree, wait_until


def address(machine: int) -> str:
    return f"192.0.2.{machine + 1}"


def network_of(pid: int | str) -> str:
    return os.readlink(f"/proc/{pid}/ns/net")


class Switch(Testbed):
    """A testbed with `count` machines. With `mbit` 0 the links are as fast as the processors allow."""

    def __init__(self, count: int, mbit: float) -> None:
        super().__init__()
        self.holders: list[int] = []  # for each machine, a process that keeps its namespaces
        self._shell([], "ip link add switch up type bridge")
        self.callback(self._shell, [], "ip link del switch")
        self.mbit = mbit
        for machine in range(count):
            self.holders.append(self._create_namespaces())
            self._connect(machine)
        self.env.update(GLOO_SOCKET_IFNAME="eth0")

    def _shell(self, prefix: list[str], *lines: str) -> None:
        subprocess.run([*prefix, "sh", "-ec", "\n".join(lines)], check=True)

    def _create_namespaces(self) -> int:
        holder = self.start("unshare", "--net", "--uts", "sleep", "infinity").pid
        wait_until(lambda: network_of(holder) != network_of("self"), "the machine exists")
        return holder

    def _connect(self, machine: int) -> None:
        peer = f"name eth0 address 02:00:00:00:00:{machine + 1:02x} netns {self.holders[machine]}"
        self._shell([], f"ip link add port{machine} up master switch type veth peer {peer}")
        self.callback(self._remove_port, machine)
        self._shell(
            self.on(machine),
            f"hostname m{machine}",
            "ip link set lo up",
            f"ip address add {address(machine)}/24 dev eth0 noprefixroute",
            "ip link set eth0 up",
            "ip route add 192.0.2.0/24 dev eth0 congctl cubic",
        )
        if self.mbit:
            shape = f"root tbf rate {self.mbit}mbit burst 128kb latency 20ms"
            self._shell([], f"tc qdisc add dev port{machine} {shape}")
            self._shell(self.on(machine), "ip link set eth0 gso_max_size 16000", f"tc qdisc add dev eth0 {shape}")

    def limit_connections(self, mbit: float) -> None:
        """Limits the rate of each open TCP connection, as clouds do. Later connections share one such limit."""
        leaf = f"htb rate 500kbit ceil {mbit}mbit burst 32k cburst 32k quantum 16000"
        for machine in range(len(self.holders)):
            lines = [
                "qdisc replace dev eth0 root handle 1: htb default 2",
                f"class add dev eth0 parent 1: classid 1:1 htb rate {self.mbit}mbit burst 64k cburst 64k quantum 16000",
                f"class add dev eth0 parent 1:1 classid 1:2 {leaf}",
            ]
            for number, match in enumerate(self._match_connections(machine), 3):
                lines.append(f"class add dev eth0 parent 1:1 classid 1:{number} {leaf}")
                lines.append(f"filter add dev eth0 parent 1: protocol ip prio 1 u32 {match} flowid 1:{number}")
            subprocess.run([*self.on(machine), "tc", "-batch", "-"], input="\n".join(lines), text=True, check=True)

    def _match_connections(self, machine: int) -> Iterator[str]:
        """Yields the condition of a filter for each open TCP connection of a machine."""
        rows = subprocess.check_output([*self.on(machine), "ss", "-Htn", "state", "established"], text=True)
        for own, host, peer in re.findall(r":(\d+) +\S*?(192\.0\.2\.\d+)]?:(\d+)", rows):
            yield f"match ip dst {host} match ip sport {own} 0xffff match ip dport {peer} 0xffff"

    def _remove_port(self, machine: int) -> None:
        self._shell([], f"if ip link show port{machine} >/dev/null 2>&1; then ip link del port{machine}; fi")

    def on(self, machine: int) -> list[str]:
        """Returns the prefix of commands on a machine."""
        return ["nsenter", f"--target={self.holders[machine]}", "--net", "--uts"]

    def move_to(self, machine: int) -> None:
        """Moves the calling process to a machine's network."""
        with open(f"/proc/{self.holders[machine]}/ns/net") as network:
            if ctypes.CDLL(None, use_errno=True).setns(network.fileno(), 0):
                raise OSError(ctypes.get_errno(), "setns")

    def unplug(self, machine: int) -> None:
        self._shell([], f"ip link set port{machine} down")

    def boot(self, machine: int) -> None:
        """Connects an unplugged machine again, with a new network stack.

        The old one still has the sockets of killed processes, and would send the heartbeats that they have buffered.
        """
        self._remove_port(machine)
        kill_tree(self.holders[machine])
        self.holders[machine] = self._create_namespaces()
        self._connect(machine)

    def traffic(self, machine: int) -> tuple[int, int]:
        """Returns the bytes that a machine has sent and received."""
        counters = Path(f"/proc/{self.holders[machine]}/net/dev").read_text().split(" eth0:")[1].split()
        return int(counters[8]), int(counters[0])

    def processes(self, machine: int) -> list[Path]:
        """Returns the folders in /proc of a machine's processes."""
        network, found = network_of(self.holders[machine]), []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):  # The process has ended.
                if network_of(process.name) == network:
                    found.append(process)
        return found

    def _read_all(self, machine: int, name: str) -> list[str]:
        """Returns the named file in /proc of each process of a machine."""
        texts = []
        for process in self.processes(machine):
            with contextlib.suppress(OSError):
                texts.append((process / name).read_text())
        return texts

    def cpu_seconds(self, machine: int, scripts: bool = False) -> float:
        """Returns the user and system time of a machine's processes. Python's count only with `scripts`."""
        stats = [stat for stat in self._read_all(machine, "stat") if scripts or "(python" not in stat]
        rows = [stat.rsplit(")", 1)[1].split() for stat in stats]
        return sum(int(row[11]) + int(row[12]) for row in rows) / os.sysconf("SC_CLK_TCK")

    def memory(self, machine: int) -> int:
        """Returns the resident bytes of a machine's processes. Shared pages count once."""
        return sum(1024 * int(text.split("Pss:")[1].split()[0]) for text in self._read_all(machine, "smaps_rollup"))
