"""Runs the script under DDP or `tributary run`, and collects its traces and files."""

import contextlib
import csv
import json
import os
import pathlib
import re
import shlex
import socket
import subprocess
import sys
import tempfile
from typing import NamedTuple, Optional

import torch

from cluster import HANG_SECONDS, PS, PYTHONPATH, Cluster, until

from .draw import Failure

HERE = pathlib.Path(__file__).resolve().parent
SCRIPT = str(HERE / "script.py")


class Event(NamedTuple):
    """One call of a hook, and what it has read."""

    hook: str
    step: int
    leads: bool
    reads: dict


class Run(NamedTuple):
    """All that a run has left."""

    options: dict
    failure: Optional[Failure]
    status: object  # the exit status of the last launch, or "hangs"
    log: str
    traces: dict[str, list[Event]]  # by process, in the order of their starts
    hit: str  # the process that has met the failure
    files: dict[str, object]

    def trace_of(self, leads):
        """Returns the events of the first process that has ended in a role."""
        return next((trace for trace in self.traces.values() if trace[-1].leads == leads), [])

    def to_json(self):
        return json.dumps(self)

    @staticmethod
    def from_json(text):
        run = Run(*json.loads(text))
        traces = {name: [Event(*event) for event in trace] for name, trace in run.traces.items()}
        return run._replace(failure=run.failure and Failure(*run.failure), traces=traces)


class Runner(contextlib.ExitStack):
    """Keeps the process from which the scripts are forked."""

    def __init__(self, patience=HANG_SECONDS):
        super().__init__()
        self._patience = patience
        folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(prefix="tributary-")))
        self._env = {name: value for name, value in os.environ.items() if not name.startswith("TRIBUTARY_")}
        worker = os.environ.get("TRIBUTARY_WORKER") or os.path.join(os.path.dirname(PS), "worker")
        self._env.update(PYTHONPATH=PYTHONPATH, OMP_NUM_THREADS="1", HF_HUB_OFFLINE="1", GLOO_SOCKET_IFNAME="lo",
                         TRIBUTARY_WORKER=os.path.abspath(worker))
        warm = [str(HERE / "warm.py"), str(folder / "socket")]
        self._python = folder / "python"
        self._python.write_text(f'#!/bin/sh\nexec {shlex.join([sys.executable, "-SE", *warm])} "$@"\n')
        self._python.chmod(0o700)
        command = [sys.executable, "-Wignore::DeprecationWarning", warm[0], "--serve", warm[1]]
        server = subprocess.Popen(command, env=self._env, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.enter_context(server)
        if not server.stdout.readline():
            self.close()
            raise RuntimeError("the frameworks could not be imported")

    def ddp(self, folder, options):
        """Runs two processes of plain DDP."""
        _prepare(folder, options, None)
        with socket.socket() as reserved:  # Rank 0 can listen on its port, but the system gives that to no other test.
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved.bind(("127.0.0.1", 0))
            env = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(reserved.getsockname()[1]), "WORLD_SIZE": "2", "LOCAL_WORLD_SIZE": "2",
                   "GROUP_RANK": "0", "TORCHELASTIC_RUN_ID": "1"}
            processes = [self._start(folder, [self._python, SCRIPT], **env, RANK=rank, LOCAL_RANK=rank) for rank in "01"]
            return _collect(folder, options, None, self._wait(processes))

    def job(self, folder, options, failure=None):
        """Runs two processes under `tributary run`."""
        _prepare(folder, options, failure)
        how = failure.how if failure else ""
        status = self._with_rollback(folder) if how == "rollback" else self._wait([self._launch(folder)])
        if failure and failure.ends_launch and status != "hangs":
            status = self._wait([self._launch(folder)])
        return _collect(folder, options, failure, status)

    def _with_rollback(self, folder):
        with contextlib.closing(Cluster()) as cluster:
            launcher = self._launch(folder, "--nats", cluster.nats)
            with contextlib.suppress(TimeoutError):
                until(lambda: (folder / "hit").exists() or launcher.poll() is not None, self._patience)
            cluster.kill("ps-1")
            cluster.serve("ps-1")
            (folder / "rolled back").touch()
            return self._wait([launcher])

    def _launch(self, folder, *flags):
        launcher = self._start(folder, [os.path.abspath(PS), "run", "-n", "2", "--python", self._python, *flags, SCRIPT])
        (folder / "launcher.new").write_text(str(launcher.pid))
        (folder / "launcher.new").replace(folder / "launcher")
        return launcher

    def _start(self, folder, command, **env):
        with open(folder / "log", "a") as log:
            return subprocess.Popen(command, cwd=folder, env={**self._env, **env}, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def _wait(self, processes):
        try:
            return max(abs(process.wait(self._patience)) for process in processes)
        except subprocess.TimeoutExpired:
            return "hangs"
        finally:
            for process in processes:
                process.kill()
                process.wait()


def _prepare(folder, options, failure):
    folder.mkdir(parents=True)
    (folder / "draw.json").write_text(json.dumps({**options, "failure": failure, "command": os.path.abspath(PS)}))


def _collect(folder, options, failure, status):
    # A signal may end a process within a line.
    lines = {path.name: path.read_text().split("\n")[:-1] for path in sorted(folder.glob("trace-*"))}
    traces = {name: [json.loads(line) for line in trace] for name, trace in lines.items() if trace}
    disk = folder / (folder / "last disk").read_text() if (folder / "last disk").exists() else folder  # of the last leader
    paths = (path.relative_to(disk) for path in sorted(disk.glob("out/**/*")) if path.is_file())
    files = {str(path): _content(disk / path) for path in paths if "/.tributary" not in str(path)}
    hit = (folder / "hit").read_text() if (folder / "hit").exists() else ""
    run = Run(options, failure, status, (folder / "log").read_text(errors="replace"), traces, hit, files)
    text = json.dumps(run, skipkeys=True, default=lambda x: x.tolist() if torch.is_tensor(x) else str(x))
    return Run.from_json(re.sub(rf"{re.escape(str(folder.resolve()))}/(disk-\d/)?", "", text))


def _content(path):
    try:
        return _read(path)
    except Exception as e:  # Each format has its own errors for a torn file.
        return {"unreadable": repr(e)}


def _read(path):
    if path.name == "trainer_state.json":
        state = json.loads(path.read_text())
        rows = [{key: x for key, x in row.items() if "runtime" not in key and "second" not in key} for row in state["log_history"]]
        return {**state, "log_history": rows}
    if path.suffix == ".ckpt":
        saved = torch.load(path, weights_only=False)
        loop = saved.pop("loops")["fit_loop"]
        return {**saved, "epoch_progress": loop["epoch_progress"], "batch_progress": loop["epoch_loop.batch_progress"],
                "val_progress": loop["epoch_loop.val_loop.batch_progress"]}
    if path.suffix == ".csv":
        return {"rows": [{key: float(x) for key, x in row.items() if x} for row in csv.DictReader(path.read_text().splitlines())]}
    if path.suffix == ".safetensors":
        from safetensors.torch import load_file

        return load_file(path)
    return torch.load(path) if path.suffix == ".pt" else {}
