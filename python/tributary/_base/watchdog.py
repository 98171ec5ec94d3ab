"""Lets the Go worker show where this process hangs, and end it. docs/internals/protocol.md describes their lines.

A thread answers the worker's requests. If native code holds the GIL, the worker instead sends that thread a signal that
the script does not use, on which `faulthandler` writes the stacks.
"""

import contextlib
import ctypes
import faulthandler
import functools
import json
import os
import select
import signal
import socket
import sys
import threading
import traceback
from typing import Any

from .launchers import in_notebook

SAY_EVERY = 100  # The milliseconds after which a waiting thread calls `say_waiting` again.

_watchdogs: list["Watchdog"] = []
_signal_owners: dict[int, object] = {}


def _borrow_signal() -> int:
    """Returns a signal for which neither the script nor a native library has a handler, or 0."""
    caught = 0
    with contextlib.suppress(OSError, IndexError), open("/proc/self/status", "rb") as status:
        caught = int(status.read().partition(b"SigCgt:")[2].split()[0], 16)
    # Programs count real-time signals from either end. macOS has none, and ignores SIGURG by default.
    numbers = range(signal.SIGRTMAX - 7, signal.SIGRTMIN + 7, -1) if hasattr(signal, "SIGRTMIN") else [signal.SIGURG]
    owner = object()
    for number in numbers:
        if _is_unused(number) and not caught >> (number - 1) & 1 and _signal_owners.setdefault(number, owner) is owner:
            return number
    return 0


def _is_unused(number: int) -> bool:
    return signal.getsignal(number) == signal.SIG_DFL


@functools.cache
def _exit_signal() -> int:
    """Returns a signal that makes this process exit with a failure, without the GIL."""
    number = _borrow_signal()
    libc = ctypes.CDLL(None)
    libc.signal(number, libc._exit)
    return number


def _describe_process(thread: int | None, stack_signal: int) -> dict:
    try:
        with open("/proc/sys/kernel/random/boot_id") as boot:
            space = f"{boot.read().strip()} {os.readlink('/proc/self/ns/pid')}"
    except OSError:
        space = socket.gethostname()
    exit_signal = _exit_signal() if os.getpid() == 1 else 0  # A container's first process ignores SIGKILL from within.
    return {"space": space, "pid": os.getpid(), "thread": thread, "signal": stack_signal, "exit_signal": exit_signal}


def _stacks() -> str:
    """Returns the stacks of all threads as faulthandler writes them. It reads no file, since a file system may hang."""
    lines = []
    for thread, top in sys._current_frames().items():
        lines.append(f"Thread {thread:#018x} (most recent call first):")
        for frame, number in traceback.walk_stack(top):
            lines.append(f'  File "{frame.f_code.co_filename}", line {number} in {frame.f_code.co_name}')
        lines.append("")
    return "\n".join([*lines, "end\n"])


class Watchdog:
    """This process's end of the socket to the watchdog of one Go worker."""

    def __init__(self, fd: int) -> None:
        os.set_inheritable(fd, False)
        self._socket = socket.socket(fileno=fd)
        self._socket.setblocking(True)  # The script may have set a default timeout.
        self.trainer = threading.get_ident()
        try:
            socket.send_fds(self._socket, [b"\n"], [2])
        except OSError:  # The process has no standard error.
            self.say("")
        self._signal = _borrow_signal()
        if self._signal:
            faulthandler.register(self._signal, fd)
        _watchdogs.append(self)
        self._thread = threading.Thread(target=self._serve, name="tributary-watchdog", daemon=True)
        self._thread.start()
        self.describe(
            **_describe_process(self._thread.native_id, self._signal),
            trainer=f"{self.trainer:#018x}",
            interactive=in_notebook() or not hasattr(sys.modules["__main__"], "__file__") and hasattr(sys, "ps1"),
        )

    def say(self, line: str) -> None:
        """Sends a line, unless the Go worker has ended or does not read."""
        with contextlib.suppress(OSError):
            self._socket.send(line.encode() + b"\n", socket.MSG_DONTWAIT)

    def describe(self, **fields: object) -> None:
        """Changes what the Go worker knows about this process."""
        self.say(json.dumps(fields))

    def _serve(self) -> None:
        requests = select.poll()
        requests.register(self._socket, select.POLLIN)
        with contextlib.suppress(OSError):
            while not requests.poll(1000) or self._answer(self._socket.recv(256)):
                if self._signal and not _is_unused(self._signal):  # The script has taken the signal for itself.
                    self._signal = 0
                    self.describe(signal=0)
        self.release()

    def _answer(self, request: bytes) -> bool:
        """Handles a request, and reports whether the socket is still open."""
        if b"exit" in request:
            with contextlib.suppress(Exception):
                sys.stdout.flush()  # If this blocks, the Go worker kills the process.
            os._exit(1)
        if request:
            self._socket.sendall(_stacks().encode(errors="backslashreplace"))
        return bool(request)

    def release(self) -> None:
        """Gives the signal back and closes the socket. It is for the thread that answers, or for a forked process."""
        _watchdogs.remove(self)
        if self._signal and _is_unused(self._signal):
            faulthandler.unregister(self._signal)
            del _signal_owners[self._signal]
        self._socket.close()


def is_watched() -> bool:
    """Reports whether some Go worker times this process."""
    return bool(_watchdogs)


def say_waiting() -> None:
    """Tells the calling thread's jobs that it waits for servers or other processes, so that the time does not count."""
    for watchdog in list(_watchdogs):
        if watchdog.trainer == threading.get_ident():
            watchdog.say("waiting")


@functools.cache
def _describe_member(pid: int) -> dict:
    """Describes a process that has no Go worker. It writes its stacks to its own standard error."""
    number = _borrow_signal()
    if number:
        faulthandler.register(number, 2)
    idle = threading.Thread(target=threading.Event().wait, name="tributary-watchdog", daemon=True)
    idle.start()
    return _describe_process(idle.native_id, number)


def watch_group(site: Any, session: Any) -> None:
    """Lets a timeout end a whole process group. All of its processes call this, and the first has the session."""
    if site.size == 1:
        return
    first, *others = site.all(_describe_member(os.getpid()) if site.me else _describe_process(None, 0))
    if session is not None and session._worker.watchdog is not None:
        session._worker.watchdog.describe(group=[other for other in others if other["space"] == first["space"]])


def _release_after_fork() -> None:
    for watchdog in list(_watchdogs):
        watchdog.release()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_release_after_fork)
