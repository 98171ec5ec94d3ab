"""A real broker and parameter servers for the tests, as processes."""

import contextlib
import json
import logging
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import time
import unittest

PS = os.environ.get("TRIBUTARY_PS", os.path.join(os.path.dirname(__file__), "..", "..", "bin", "ps"))
HERE = pathlib.Path(__file__).resolve().parent
PYTHONPATH = os.pathsep.join([str(HERE.parent), str(HERE / "startup")])  # for the scripts that tests start
SOAK = os.environ.get("TRIBUTARY_SOAK") == "1"
LONG = SOAK or os.environ.get("TRIBUTARY_LONG") == "1"
# Tests wait this long for a process or a condition before they count it as hanging. It is beyond the reach of load.
HANG_SECONDS = 300
# Marks a test, or a class of tests, that only `make test-long` runs.


def long(test):
    test.is_long = True
    return unittest.skipUnless(LONG, "a long test, which needs TRIBUTARY_LONG=1")(test)


def is_not_progress(record):
    """Prints what a process says after it has waited for a while, and keeps that out of the log. Whether these messages
    come depends on the machine's load, so a test that counts warnings would fail by chance."""
    slow_broker = record.getMessage().startswith("waiting for a broker") and "i/o timeout" in record.getMessage()
    slow_evaluation = "steps have waited for evaluation" in record.msg or "evaluated %d of" in record.msg
    if slow_broker or slow_evaluation or record.msg == "%s (for %.0f s)" or "waiting for the leading process" in record.msg:
        print(record.getMessage(), file=sys.stderr)
        return False
    return True


logging.getLogger("tributary").addFilter(is_not_progress)


@contextlib.contextmanager
def progress_in_log():
    """Lets the messages of a waiting process into the log within the block."""
    logging.getLogger("tributary").removeFilter(is_not_progress)
    try:
        yield
    finally:
        logging.getLogger("tributary").addFilter(is_not_progress)


class Cluster:
    def __init__(self, servers=1, *flags):
        self.flags = flags  # of the servers
        self.dir = tempfile.TemporaryDirectory(prefix="tributary-")
        self.processes = {}
        broker = self.start("broker", "broker", "--port=-1", "--dir", self.path("broker"))
        self.nats = self._line(broker, "broker at ").strip()
        for i in range(servers):
            self.serve(f"ps-{i + 1}")

    def path(self, name):
        return os.path.join(self.dir.name, name)

    def start(self, name, *args):
        p = subprocess.Popen([PS, *args, "--log-level=error"], stderr=subprocess.PIPE, text=True)
        self.processes[name] = p
        return p

    def serve(self, name):
        p = self.start(name, "serve", "--nats", self.nats, "--name", name, "--dir", self.path(name), *self.flags)
        self._line(p, "is up")

    def ps(self, *args: str) -> str:
        """What a command prints."""
        return subprocess.run([PS, *args, "--nats", self.nats], capture_output=True, text=True, timeout=120).stdout

    def decisions(self, job: str) -> list[dict]:
        """Those of a job so far, from the files of all servers."""
        files = pathlib.Path(self.dir.name).glob(f"*/{job}/decisions.jsonl")
        found = {}
        for d in (json.loads(line) for f in files for line in f.read_text().split("\n")[:-1]):
            if "last" in d:  # the record, in place of what a server missed
                d = {**d["last"], "ranks": [{"worker": d["workers"][i], "inc": d["incs"][i]} for i in d.get("of", ())]}
            if "n" in d:
                found[d["n"]] = d
        return [found[n] for n in sorted(found)]

    @staticmethod
    def _line(process, text):
        for line in process.stderr:
            if text in line:
                return line.split(text, 1)[1]
        raise RuntimeError(f"{process.args}: ended before it said {text!r}")

    def kill(self, name):
        self.processes[name].send_signal(signal.SIGKILL)
        p = self.processes.pop(name)
        p.wait()
        p.stderr.close()

    def close(self):
        for p in reversed(self.processes.values()):
            p.kill()
            p.wait()
            p.stderr.close()
        with contextlib.suppress(OSError):
            self.dir.cleanup()


def until(what, seconds=HANG_SECONDS):
    """Waits until what() is true."""
    end = time.monotonic() + seconds
    while not what():
        if time.monotonic() > end:
            raise TimeoutError("nothing happened")
        time.sleep(0.02)
