"""The Go worker as this process's child.

The protocol with the parameter servers, and its heartbeat, live in the child: they
do not stop while Python sorts or parses. Requests are lines of JSON over a socket
pair, tensors lie in memory without a name that both processes map, and on a server's
host the server, too (docs/internals/protocol.md, "An attached process").
"""

import collections
import contextlib
import ctypes
import json
import logging
import mmap
import os
import select
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
import weakref

from ._base import exits, watchdog
from ._base.messages import in_python_terms
from ._base.run_folder import tell_launcher
from ._base.scratch import memory_file
from .errors import KINDS, Lost, TributaryError

# Version of the requests that the program has to know; the same as in cmd/internal/bridge/attach/attach.go.
PROTOCOL = 15

log = logging.getLogger("tributary")

_live: weakref.WeakSet = weakref.WeakSet()
_held: list = []  # workers, each with a copy of its socket

HOLD_SECONDS = 10


def _forget_after_fork():
    # A copy of the socket in a forked child would keep the worker alive after
    # this process, and mix two processes' lines.
    for w in _live:
        w._forked()
    while _held:
        os.close(_held.pop()[1])


def _release_held():
    """Ends the effect of `Worker.hold`."""
    with contextlib.suppress(IndexError):  # Another thread may do the same.
        while True:
            worker, fd = _held.pop()
            os.close(fd)
            worker._is_held = False
            if worker.socket is None:
                worker._await_exit()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_after_fork)


def program():
    """The worker's program: TRIBUTARY_WORKER, the wheel's own, or the PATH's."""
    if os.name == "nt":
        raise TributaryError("Windows is not supported, Linux and macOS are: run this in the Windows Subsystem for Linux")
    own = os.path.join(os.path.dirname(os.path.abspath(__file__)), "bin", "worker")
    found = os.environ.get("TRIBUTARY_WORKER") or (own if os.path.exists(own) else shutil.which("worker"))
    if not found:
        raise TributaryError("no program 'worker': install the wheel, set TRIBUTARY_WORKER to it, or put it on the PATH (make build)")
    return found


def flags(**options: object) -> list[str]:
    """The program's flags for the options that are given."""
    return [f"--{k}={v}" for k, v in options.items() if v]


def _anonymous():
    """An open file without a name, in memory where the system has such."""
    if (fd := memory_file()) is not None:
        return fd
    fd, path = tempfile.mkstemp(prefix="tributary-")
    os.unlink(path)
    return fd


class Regions:
    """Memory that this process shares with others, by number: an mmap each."""

    PROT_READ, MAP_SHARED, MAP_FIXED = 1, 1, 0x10  # of Linux and macOS

    def __init__(self):
        self.all = {}
        self.packed = set()  # the regions that have each tensor in its own type
        self.views = {}  # the session's arrays over regions, by region and whether they are writable
        self.changing = lambda at: None  # is told the address of a region before parts of it are mapped anew

    def map(self, fd, region, at, start, size):
        """Maps a part of a file: as a new region, or over a part of one."""
        if region not in self.all:
            self.all[region] = mmap.mmap(fd, size)
            return
        libc = ctypes.CDLL(None, use_errno=True)
        libc.mmap.restype = ctypes.c_void_p
        libc.mmap.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_int64)
        begin = ctypes.addressof(ctypes.c_char.from_buffer(self.all[region]))
        self.changing(begin)
        here = begin + at
        if libc.mmap(here, size, self.PROT_READ, self.MAP_SHARED | self.MAP_FIXED, fd, start) != here:
            raise TributaryError(f"cannot map the servers' memory: {os.strerror(ctypes.get_errno())}")

    def settle(self, region: int) -> None:
        """Waits until no device copies from or to a region."""
        self.changing(ctypes.addressof(ctypes.c_char.from_buffer(self.all[region])))

    def unmap(self, region: int) -> None:
        """Forgets a region. Its memory is freed with the last array over it."""
        self.settle(region)
        del self.all[region]
        self.packed.discard(region)
        for writable in (False, True):
            self.views.pop((region, writable), None)


class Worker:
    """One child with its socket and memory, for the process and thread that made it."""

    def __init__(self, args=(), environment=None):
        _release_held()
        exits.watch()
        self._is_held = False
        path = program()
        ours, theirs = socket.socketpair()
        self.memory = _anonymous()
        try:
            self.process = subprocess.Popen(
                [path, "attach", f"--socket={theirs.fileno()}", f"--memory={self.memory}", "--log-level=warn", *args],
                pass_fds=(theirs.fileno(), self.memory), stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, env=environment,
                start_new_session=True,  # Ctrl-C is for this process to handle
            )
        except OSError as e:
            ours.close()
            os.close(self.memory)
            raise TributaryError(f"cannot run {path}: {e}; is it the program for this machine?") from None
        finally:
            theirs.close()
        self.pid, self.thread = os.getpid(), threading.get_ident()
        self.socket, self.rest, self.files = ours, b"", collections.deque()
        self.last = collections.deque(maxlen=1)  # line that the child wrote
        self.listener = threading.Thread(target=_listen, args=(self.process.stderr, self.last), daemon=True)
        self.listener.start()
        self.path = path
        self.regions, self.learner = Regions(), False
        self.job_fields = False  # whether the caller's keywords are the job's fields
        self.while_waiting = None  # is called every second while an answer is outstanding
        self.watchdog = None
        self._offered = None  # the arrays of `offer_first`, until they are written
        self.owed = 0  # answers to requests that were given up, by Ctrl-C say
        self.in_request = False  # whether a signal handler would interrupt a request now
        _live.add(self)
        tell_launcher("connects", "")  # tributary run reports scripts that never use its cluster

    def _forked(self):
        if self.socket is not None:
            self.socket.close()
            self.socket = None

    def write_first(self, parts):
        """Puts arrays of float32 one after the other at the beginning of the memory."""
        self.offer_first(parts, sum(p.nbytes for p in parts))
        self._write_offered()

    def offer_first(self, parts, size: int) -> None:
        """Is like `write_first` for an iterable with `size` bytes, which is read only if `open` creates the job."""
        os.ftruncate(self.memory, max(1, size))
        self._offered = parts

    def _write_offered(self) -> None:
        parts, self._offered = self._offered, None
        at = 0
        for p in parts or ():
            at += _write_all(self.memory, memoryview(p).cast("B"), at)

    def write_at(self, at: int, array) -> int:
        """Puts a contiguous array into the memory at a byte offset, and returns its size in bytes."""
        return _write_all(self.memory, memoryview(array).cast("B"), at)

    def greet(self) -> None:
        """Refuses a program of another release."""
        if self.ask("version", protocol=PROTOCOL)["protocol"] != PROTOCOL:
            raise TributaryError(f"{self.path} and this package are of different releases: install both from the same one")

    def open(self, slots, **fields):
        """Joins a job."""
        self.greet()
        self.learner = "diloco" in fields["job"]
        if self.learner:  # A learner's exchanges start from these values.
            self._write_offered()
        answer = self.ask("open", slots=slots, on_demand=self._offered is not None, **fields)
        self._offered = None
        self.watch()
        return answer

    def watch(self) -> None:
        """Lets the child print this process's stacks if it hangs, and end it after the job's timeouts.step."""
        self.ask("watch")

    def ask(self, op, **fields):
        """Sends a request and returns its answer."""
        def request():
            self._send(op, fields)
            return self._receive()

        return self._exclusively(request)

    def _exclusively(self, request):
        """Returns the result of request(). A second request in the meantime would take its answer, and is refused."""
        self.check()
        try:
            self.in_request = True
            return request()
        finally:
            self.in_request = False

    def check(self) -> None:
        """Raises an error unless this thread can send requests."""
        if self.socket is None:
            if os.getpid() != self.pid:
                raise TributaryError(f"the session belongs to process {self.pid}, from which this one was forked: use it there")
            raise TributaryError("the session is closed")
        if threading.get_ident() != self.thread:
            raise TributaryError("a session is for the thread that opened it")
        if self.in_request:
            raise TributaryError("a signal handler cannot use the job while step() or another call waits for it: "
                                 "set a flag in the handler, and save in the loop after step()")

    def send(self, op, **fields):
        """Sends a request."""
        self._exclusively(lambda: self._send(op, fields))

    def _send(self, op, fields):
        line = json.dumps({"op": op, **fields}).encode() + b"\n"
        self.owed += 1  # first, because Ctrl-C is raised as soon as sendall has sent
        try:
            self.socket.sendall(line)
        except OSError:
            raise self._lost() from None

    def notify(self, op, **fields):
        """Sends a request that has no answer. Autograd's threads may call it while the session's thread waits in backward()."""
        if self.socket is not None:
            with contextlib.suppress(OSError):  # the next request says that the child has ended
                self.socket.sendall(json.dumps({"op": op, **fields}).encode() + b"\n")

    def receive(self):
        """The answer to the last request; errors become exceptions. Those to earlier
        ones are dropped."""
        return self._exclusively(self._receive)

    def next_call(self) -> dict:
        """Waits for the next line of a simulation whose lanes make several calls at a time."""
        self.owed = 1
        return self.receive()

    def has_line(self) -> bool:
        """Reports whether a whole line of the child has been read from the socket, and waits to be used."""
        return b"\n" in self.rest

    def _receive(self):
        while self.owed > 0:
            answer = self._answer()
            self.owed -= 1
        if "error" in answer and answer.get("kind") not in ("rewound", "not mine", "gone"):
            raise KINDS.get(answer.get("kind"), TributaryError)(in_python_terms(answer["error"], self.learner, self.job_fields))
        return answer

    def _answer(self):
        """The next answer; what the child waits for until then goes to the log."""
        since = time.monotonic()
        while True:
            answer = json.loads(self._line())
            if "map" in answer:
                m, fd = answer["map"], self.files.popleft()
                self.regions.map(fd, m["region"], m["at"], m["from"], m["len"])
                os.close(fd)  # the mapping keeps the memory
                if m.get("packed"):
                    self.regions.packed.add(m["region"])
            elif "fill" in answer:
                with open(self.files.popleft(), "wb", buffering=0) as pipe:
                    self._write_offered()
                    with contextlib.suppress(BrokenPipeError):  # the next line says that the child has ended
                        pipe.write(b"1")
            elif "socket" in answer:
                self.watchdog = watchdog.Watchdog(self.files.popleft())
            elif "waiting" in answer:
                log.warning("%s (for %.0f s)", in_python_terms(answer["waiting"]), time.monotonic() - since)
            else:
                if "warning" in answer:
                    log.warning("%s", answer["warning"])
                for region in answer.get("unmap", ()):
                    self.regions.unmap(region)
                return answer

    def _line(self):
        """The next line from the child; files that come with it go to self.files."""
        while b"\n" not in self.rest:
            waited = 0
            while (self.while_waiting or watchdog.is_watched()) and not _readable(self.socket, watchdog.SAY_EVERY):
                watchdog.say_waiting()
                waited += watchdog.SAY_EVERY
                if self.while_waiting and waited % 1000 == 0:
                    self.while_waiting()
            try:
                data, files, _, _ = socket.recv_fds(self.socket, 1 << 16, 16)
            except OSError:
                data, files = b"", ()
            if not data:
                raise self._lost()
            self.files.extend(files)
            self.rest += data
        line, self.rest = self.rest.split(b"\n", 1)
        return line

    def region(self, number):
        """The memory that an answer names; 0 is that which this process has made."""
        if number == 0 and 0 not in self.regions.all:
            self.regions.map(self.memory, 0, 0, 0, 0)
        return self.regions.all[number]

    def _lost(self):
        code = self.process.wait(10)
        self.listener.join(1)
        said = self.last[0].removeprefix("worker: ") if self.last else "it wrote nothing"
        if code < 0:
            return Lost(f"the worker process was ended by signal {-code}: {said}; start this script again, and the job goes on")
        return Lost(f"the worker process ended (exit code {code}): {said}")

    def hold(self):
        """Keeps the ranks after close() until this process exits or starts another worker, for at most HOLD_SECONDS."""
        if self.socket is None or self._is_held:
            return
        self._is_held = True
        _held.append((self, os.dup(self.socket.fileno())))
        timer = threading.Timer(HOLD_SECONDS, _release_held)
        timer.daemon = True
        with contextlib.suppress(RuntimeError):  # Python starts no thread while it exits.
            timer.start()

    def close(self):
        """Says goodbye, so that others take over at once, and waits for the child."""
        if self.socket is None:
            return
        self.socket.close()
        self.socket = None
        os.close(self.memory)
        if not self._is_held:
            self._await_exit()

    def _await_exit(self):
        try:
            self.process.wait(15)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        # The child's last warnings must be logged before the script goes on, or exits.
        if not sys.is_finalizing() and threading.current_thread() is not self.listener:
            self.listener.join(5)

    def __del__(self, is_finalizing=sys.is_finalizing):
        try:
            # In a forked process the copies are closed already, and the child is not ours.
            if getattr(self, "socket", None) is not None and os.getpid() == self.pid:
                self.close()
        except Exception:
            if not is_finalizing():  # else modules may be gone, and the child ends with this process
                raise


def _readable(connection, milliseconds):
    """Waits until a socket has something to read, and reports whether it has."""
    poll = select.poll()
    poll.register(connection, select.POLLIN)
    return bool(poll.poll(milliseconds))


def _listen(stderr, last):
    """Logs what the child writes. It knows nothing of the Worker, which could not be
    collected otherwise and would keep its ranks."""
    with stderr:
        for line in stderr:
            text = in_python_terms(line.decode(errors="replace").strip())
            last.append(text)
            if not text.startswith("worker: "):  # its last words, which the exception has
                log.warning("%s", text)


def _write_all(fd, data, at):
    done = 0
    while done < len(data):
        done += os.pwrite(fd, data[done:done + (1 << 30)], at + done)
    return done
