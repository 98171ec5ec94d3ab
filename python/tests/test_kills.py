"""Workers, their children and servers are killed, and it changes nothing."""

import contextlib
import os
import pathlib
import random
import signal
import subprocess
import sys
import tempfile
import time
import traceback
import unittest

import numpy as np
import torch

import tributary
from cluster import LONG, Cluster, until
from test_torch import flat

torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)], lr=1)  # in torch 2 the first optimizer imports for seconds, which every forked script would repeat
DIGITS = pathlib.Path(__file__).parents[2] / "examples" / "data" / "digits.csv.gz"


def digits():
    table = torch.from_numpy(np.loadtxt(DIGITS, np.float32, delimiter=","))
    torch.manual_seed(1)
    model = torch.nn.Sequential(torch.nn.Linear(64, 32), torch.nn.ReLU(), torch.nn.Linear(32, 10))
    return torch.utils.data.TensorDataset(table[:, :-1] / 16, table[:, -1].long()), model


class Script:
    """A training script in a forked process, which writes down what it sees."""

    def __init__(self, train, folder):
        self.log = os.path.join(folder, f"{time.monotonic_ns()}.log")
        open(self.log, "w").close()
        self.pid = os.fork()
        if self.pid == 0:
            code = 1
            try:
                with open(self.log, "w", buffering=1) as log:
                    train(log)
                code = 0
            except tributary.Lost:
                pass  # the child was killed: whoever watches the script starts it again
            except BaseException:
                traceback.print_exc()
            finally:
                os._exit(code)

    def lines(self, word):
        with open(self.log) as f:
            return [line.split()[1:] for line in f if line.startswith(word + " ") and line.endswith("\n")]

    def ended(self):
        """The exit code, or None."""
        if self.pid and os.waitpid(self.pid, os.WNOHANG) != (0, 0):
            self.pid = 0
        return self.pid == 0

    def kill(self, child=False):
        victim = self.lines("child")[-1:] if child else [[self.pid]]
        if victim and self.pid:
            with contextlib.suppress(ProcessLookupError):  # The child may have been killed before.
                os.kill(int(victim[0][0]), signal.SIGKILL)


class Kills(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(servers=2)
        self.addCleanup(self.cluster.close)
        self.dir = tempfile.TemporaryDirectory(prefix="tributary-")
        self.addCleanup(self.dir.cleanup)
        self.scripts = []
        self.addCleanup(lambda: [s.kill() for s in self.scripts if not s.ended()])

    def start(self, train):
        self.scripts.append(Script(train, self.dir.name))
        return self.scripts[-1]

    def train(self, job, steps, may_finish=lambda: True):
        def run(log):
            data, model = digits()
            opt = tributary.Optimizer(model, job, lr=3e-3, steps=steps, ranks=3, nats=self.cluster.nats,
                                      settings={"checkpoint": {"every": 20}, "timeouts": {"worker": "1s", "retry": "150ms"}})
            print("child", opt.session._worker.process.pid, file=log)
            for x, y in opt.loader(data, seed=0):
                print("batch", *opt.unit, x.double().sum().item(), file=log)
                if opt.unit[1] == steps - 1:
                    until(may_finish)
                loss = torch.nn.functional.cross_entropy(model(x), y)
                opt.zero_grad()
                loss.backward()
                opt.step(loss=loss)
            print("model", *flat(model).tolist(), file=log)
            opt.close()

        return run

    def seen(self):
        """The batches of all scripts: sums by rank and step; two sums would be two batches."""
        out = {}
        for s in self.scripts:
            for rank, step, total in s.lines("batch"):
                out.setdefault((rank, step), set()).add(total)
        return out

    def test_no_bit_changes(self):
        steps, kills = (360, 30) if LONG else (120, 10)
        quiet = self.start(self.train("quiet", steps))
        until(quiet.ended)
        want, batches = quiet.lines("model"), self.seen()
        self.assertEqual(len(batches), 3 * steps)
        self.scripts.clear()

        all_killed = pathlib.Path(self.dir.name, "all-killed")  # The job cannot finish before, however late the kills are.
        train, r = self.train("killed", steps, all_killed.exists), random.Random(1)
        running, victims = [self.start(train) for _ in range(3)], []
        for i in range(kills):
            def far():
                for j, s in enumerate(running):
                    if s.ended():
                        running[j] = self.start(train)
                return any(int(b[1]) >= (i + 1) * steps // (kills + 5) for s in running for b in s.lines("batch")[-1:])

            until(far)
            if i % 15 == 7:
                name = r.choice(["ps-1", "ps-2"])
                self.cluster.kill(name)
                self.cluster.serve(name)
            else:
                victims.append(r.choice(running))
                victims[-1].kill(child=i % 3 == 0)
        all_killed.touch()
        until(lambda: all([s.ended() for s in running]))
        if all(s in victims for s in running):  # Late kills follow each other so quickly that no script is left.
            until(self.start(train).ended)
        models = [m for s in self.scripts for m in s.lines("model")]
        self.assertTrue(models)
        for m in models:
            self.assertEqual(m, want[0])
        self.assertEqual(self.seen(), batches)

    def test_diloco_goes_on(self):
        """A worker dies in mid-round, another comes later; the rounds go on."""
        def train(log):
            data, model = digits()
            inner = torch.optim.AdamW(model.parameters(), lr=1e-3)
            sync = tributary.DiLoCo(model, inner, "rounds", every=5, steps=60, ranks=2, nats=self.cluster.nats,
                                    settings={"workers": 2, "timeouts": {"worker": "1s", "retry": "150ms"}})
            for x, y in sync.loader(data, seed=0):
                print("batch", *sync.outer.unit, file=log)
                loss = torch.nn.functional.cross_entropy(model(x), y)
                inner.zero_grad()
                loss.backward()
                inner.step()
                time.sleep(0.002)
            print("loss", float(loss), file=log)

        def at(script, step):
            until(lambda: script.ended() or any(int(b[1]) >= step for b in script.lines("batch")[-1:]))

        first, second = self.start(train), self.start(train)
        at(first, 5)
        second.kill()
        at(first, 20)
        third = self.start(train)
        until(lambda: first.ended() and third.ended())
        self.assertLess(float(first.lines("loss")[0][0]), 1.5)

    def test_nothing_is_left(self):
        """A script that is killed leaves no process of ours, though its loader's live."""
        code = f"""
import sys; sys.path[:0] = {sys.path!r}
import torch, test_kills, tributary
data, model = test_kills.digits()
opt = tributary.Optimizer(model, "left", steps=10**6, nats={self.cluster.nats!r})
for x, y in opt.loader(data, num_workers=2, seed=0):
    print(opt.session._worker.process.pid, flush=True)
    model(x).sum().backward(); opt.step()
"""
        p = subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, start_new_session=True)
        self.addCleanup(p.stdout.close)
        child = int(p.stdout.readline())
        os.killpg(p.pid, signal.SIGSTOP)  # The loader's processes would end by themselves after some seconds.
        self.addCleanup(os.killpg, p.pid, signal.SIGKILL)
        os.kill(child, signal.SIGCONT)
        os.kill(p.pid, signal.SIGKILL)
        p.wait()

        def gone():
            try:
                with open(f"/proc/{child}/stat") as f:
                    return f.read().rsplit(")", 1)[1].split()[0] == "Z"
            except OSError:
                return True

        until(gone)


if __name__ == "__main__":
    unittest.main()
