"""Starts, replaces and ends the processes in which a simulation runs its clients."""

import contextlib
import glob
import json
import logging
import os
import signal
import subprocess
import sys
import time
import weakref
from multiprocessing.connection import Pipe
from typing import Any, Callable

from ...errors import TributaryError
from ..._worker import _anonymous
from .shared_file import Parcel, Reader, Writer

log = logging.getLogger("tributary")

DEATHS = 3  # A call that has ended this many processes ends the run.
EXIT_SECONDS = 10  # After a run, the processes have this long to close their files.
# A fork would be faster, but CUDA fails in it.
PROGRAM = (
    "import json, sys; sys.path[:] = json.loads(sys.argv[1]); "
    f"from {__package__}.script_link import run; run(sys.argv[2], *map(int, sys.argv[3:]))"
)

_live: "weakref.WeakSet[_Process]" = weakref.WeakSet()


def _close_pipes_after_fork() -> None:
    for process in _live:  # A loader of the script would otherwise keep the processes alive after the script.
        process.close_pipes()


os.register_at_fork(after_in_child=_close_pipes_after_fork)


class Interpreters:
    """Runs each call in an idle process, and starts one if there is none.

    Args:
        module: Each process runs this module's function `serve` with a `ScriptLink`.
        greeting: Returns the first value that a new process receives.
        where: Names a call in messages.
        files: The descriptors that the processes inherit.
        option: How the user sets the number of processes.
    """

    def __init__(
        self,
        module: str,
        greeting: Callable[[], Any],
        where: Callable[[dict], str],
        files: tuple[int, ...] = (),
        option: str = "processes=",
    ) -> None:
        self._module = module
        self._greeting = greeting
        self._where = where
        self._option = option
        self._files = (_anonymous(), *files)
        self._writer = Writer(self._files[0])
        self._environment = {"OMP_NUM_THREADS": "1", "PYTHONHASHSEED": "0", **os.environ}
        self._folder = os.getcwd()
        self._gpus = _gpus()
        self._all: list[_Process] = []

    def add(self) -> None:
        """Starts a process before a call needs it."""
        self._all.append(self._new_process(len(self._all)))

    def start(self, call: dict) -> None:
        """Starts a call."""
        if all(process.call for process in self._all):
            self.add()
        self._start_in(next(index for index, process in enumerate(self._all) if not process.call), call)

    def waitables(self) -> list[Any]:
        """Returns what becomes readable when a call has ended."""
        return [process.pipe for process in self._all if process.call]

    def finished(self, ready: list[Any]) -> list[tuple[dict, Any]]:
        """Returns the calls that have ended with their answers, and repeats those whose process has died."""
        ended = []
        for index, process in enumerate(self._all):
            if not process.call or process.pipe not in ready:
                continue
            call = process.call
            if parcel := process.receive():
                ended.append((call, Reader(process.answers).unpack(parcel)))
            else:
                self._replace(index, call)
        return ended

    def close(self, finished: bool) -> None:
        """Ends the processes and their loaders, which happens at once unless the run has finished."""
        with contextlib.ExitStack() as stack:
            stack.callback(os.close, self._files[0])
            for process in self._all:
                stack.callback(process.kill)
            for process in self._all:  # This is done first, because waiting for one process takes a while.
                stack.callback(process.signal_kill)
            if finished:
                deadline = time.monotonic() + EXIT_SECONDS
                for process in self._all:
                    process.send(None)
                for process in self._all:
                    process.wait_until(deadline)

    def _start_in(self, index: int, call: dict) -> None:
        self._all[index].call = call
        self._all[index].send(self._writer.pack(call, index))

    def _new_process(self, index: int) -> "_Process":
        gpu = {"CUDA_VISIBLE_DEVICES": self._gpus[index % len(self._gpus)]} if self._gpus else {}
        try:
            process = _Process(self._module, self._files, {**self._environment, **gpu}, self._folder)
        except OSError as e:
            raise TributaryError(f"cannot start process {index + 1}: {e}; resume with fewer {self._option}") from None
        process.send(self._writer.pack(self._greeting(), ("greeting", index)))
        return process

    def _replace(self, index: int, call: dict) -> None:
        death = f"the process of {self._where(call)} {_describe(self._all[index].kill())}"
        deaths = call.get("deaths", 0) + 1
        if deaths == DEATHS:
            raise TributaryError(
                f"{death}, and that call has now ended {DEATHS} processes: "
                f"if memory is short, resume with fewer {self._option}"
            )
        log.warning("%s, so a new process repeats the call", death)
        self._all[index] = self._new_process(index)
        self._start_in(index, {**call, "deaths": deaths})


class _Process:
    """One fresh interpreter, which leads a process group with its loaders. `call` is the call that it works on."""

    def __init__(self, module: str, files: tuple[int, ...], environment: dict[str, str], folder: str) -> None:
        self.call: dict | None = None
        self._answers = open(_anonymous(), "rb", buffering=0)
        self.pipe, their_pipe = Pipe()
        their_lifeline, self._lifeline = Pipe(duplex=False)
        _live.add(self)
        with their_pipe, their_lifeline:
            fds = (their_pipe.fileno(), their_lifeline.fileno(), self.answers, *files)
            flags = subprocess._args_from_interpreter_flags()  # type: ignore[attr-defined]
            self._process = subprocess.Popen(
                [sys.executable, *flags, "-c", PROGRAM, json.dumps(list(map(str, sys.path))), module, *map(str, fds)],
                env=environment,
                cwd=folder,
                pass_fds=fds,
                stdin=subprocess.DEVNULL,
                start_new_session=True,  # Ctrl-C is for the script to handle.
            )

    @property
    def answers(self) -> int:
        return self._answers.fileno()

    def send(self, message: Parcel | None) -> None:
        with contextlib.suppress(OSError):  # The process has died, which receive will show.
            self.pipe.send(message)

    def receive(self) -> Parcel | None:
        """Returns the answer to the call, or None if the process is ending."""
        self.call = None
        try:
            return self.pipe.recv()
        except EOFError, OSError:
            self.wait_until(time.monotonic() + EXIT_SECONDS)  # Our signal should not replace its own status.
            return None

    def wait_until(self, deadline: float) -> None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(max(deadline - time.monotonic(), 0))

    def signal_kill(self) -> None:
        if not self._lifeline.closed:
            with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS refuses a group of zombies.
                os.killpg(self._process.pid, signal.SIGKILL)
        self.close_pipes()

    def kill(self) -> int:
        """Ends the process group, and returns the process's status."""
        self.signal_kill()
        return self._process.wait()

    def close_pipes(self) -> None:
        self.pipe.close()
        self._lifeline.close()
        self._answers.close()


def _describe(status: int) -> str:
    if status >= 0:
        return f"exited with status {status}"
    names = {number.value: number.name for number in signal.Signals}
    return f"was ended by {names.get(-status, f'signal {-status}')}"


def _gpus() -> list[str]:
    """Returns the GPUs that the script may use, as entries of CUDA_VISIBLE_DEVICES."""
    if "CUDA_VISIBLE_DEVICES" in os.environ:
        return [name.strip() for name in os.environ["CUDA_VISIBLE_DEVICES"].split(",") if name.strip()]
    torch = sys.modules.get("torch")
    return [str(i) for i in range(torch.cuda.device_count() if torch else len(glob.glob("/dev/nvidia[0-9]*")))]
