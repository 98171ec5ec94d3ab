"""All processes of a job are the same program: they start from one seed, or are refused before they push."""

import contextlib
import os
import random
import re
import shlex
import subprocess
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import torch
from torch.utils.data import DataLoader, Subset, TensorDataset

import tributary
from cluster import HANG_SECONDS, PS, long
from test_external import WithJobs
from test_run import Launch
from tributary._checks.training.examples import digest_of_examples

DRAWS = """
import random, subprocess
def draw(name):
    print(name, random.random(), np.random.rand(), hash("class"))
draw("before")
"""

SPLIT = """
import os, torch, tributary
from torch.utils.data import TensorDataset, random_split

for fold in "ab":
    train, held = random_split(TensorDataset(torch.arange(40.0)[:, None]), [32, 8])
    model = torch.nn.Sequential(torch.nn.Linear(1, 4).requires_grad_(False), torch.nn.Dropout(), torch.nn.Linear(4, 1))
    opt = tributary.wrap(model, torch.optim.SGD(model[2].parameters(), lr=1e-4), fold, steps=4)
    for epoch, batches in opt.epochs(train, 4):
        for x, in batches:
            if opt.leads and opt.version == 2 and not os.path.exists("died"):
                open("died", "w").close()
                os.kill(os.getpid(), 9)
            opt.zero_grad()
            model(x).mean().backward()
            opt.step()
        torch.rand(1 + opt.leads)
    print("held", fold, held.indices, model[0].weight.tolist(), model[2].weight.tolist())
"""

OWN_BATCHES = """
import itertools, sys, torch, tributary

kind, shuffle = sys.argv[1:]
x = torch.arange(64.0)[:, None]
order = torch.randperm(64)
model = torch.nn.Sequential(torch.nn.Linear(1, 8), torch.nn.Dropout(), torch.nn.Linear(8, 1))
opt = torch.optim.SGD(model.parameters(), lr=1e-4)
if kind == "wrap":
    job = opt = tributary.wrap(model, opt, steps=12, recompute=False, settings={"workers": 2})
else:
    job = tributary.DiLoCo(model, opt, every=2, fragments=2, quorum=2, steps=12, ranks=2, settings={"workers": 2, "chunk": 8})
if shuffle == "after":
    order = torch.randperm(64)
for rows in itertools.cycle(order.split(64 if shuffle == "fixed" else 4)):
    opt.zero_grad()
    task = opt.unit[0] if shuffle == "shared by tasks" else 0
    (model(x[rows]).mean() * (task + 1)).backward()
    opt.step()
    if job.ended:
        break
"""


def printed(name, out):
    return re.findall(rf"^\[\d+\] {name} (.*)$", out, re.M)


class OneSeed(Launch):
    side_by_side = True

    def before(self, *args, code=0):
        """Returns the numbers with which all processes of a launch have begun."""
        found = set(printed("before", self.run_to_end(*args, code=code)))
        self.assertEqual(len(found), 1, found)
        return found.pop()

    def test_seed_lasts_until_the_run_starts_over(self):
        self.script(DRAWS + """
if not os.path.exists(f"crashed-{ME}"):
    open(f"crashed-{ME}", "w").close()
    sys.exit(1)
train(steps=int(sys.argv[1]))
""")
        first = self.before("-n", "2", "fit.py", "2")
        self.assertEqual(self.before("-n", "2", "fit.py", "4"), first)
        subprocess.run([os.path.abspath(PS), "backup", "runs/fit", "-o", "fit.tar"], cwd=self.dir, env=self.env, check=True, capture_output=True)
        self.assertEqual(self.before("-n", "2", "--dir", "elsewhere", "--from", "fit.tar", "fit.py", "6"), first)
        self.assertNotEqual(self.before("-n", "2", "--fresh", "fit.py", "2"), first)

    def test_own_batches_and_children_differ_and_own_seeds_win(self):
        self.script(DRAWS + """
subprocess.run([sys.executable, "-c", "import random; print('child', random.random())"])
random.seed(1)
train(steps=1)
print("own", random.random())
print("batch", np.random.rand())
""")
        out = self.run_to_end("-n", "2", "fit.py")
        self.assertEqual([len(set(printed(name, out))) for name in ("before", "child", "batch")], [1, 2, 2], out)
        self.assertEqual(printed("own", out), [str(random.Random(1).random())] * 2)

    def test_other_machines_get_the_seed(self):
        self.script(DRAWS + """
import time
if os.environ["TRIBUTARY_RUN"] == "joined":
    open("go", "w").close()
    sys.exit()
while not os.path.exists("go"):
    time.sleep(0.01)
""")
        first = self.start("--host", "127.0.0.1", "--ranks", "2", "fit.py")
        words = shlex.split(self.read_until(first, "on other machines: .* tributary run (.*)")[1])
        own = self.read_until(first, r"\] before (.*)")[1]
        self.assertEqual(self.before(*words), own)
        self.finish(first)

    def test_site_gets_no_known_seed(self):
        text = """
import contextlib
noise = np.random.default_rng(np.random.randint(2**31))
with contextlib.suppress(BaseException):
    {}("study", None)
print("site", noise.random(), random.random())
"""
        for name, starts in ("tributary.run_client", 2), ("getattr(tributary, 'run_client')", 4):
            self.script(DRAWS + text.format(name))
            out = self.run_to_end("-n", "2", "--max-restarts", "0", "fit.py")
            self.assertEqual(len(printed("before", out)), starts, out)
            self.assertEqual(len(set(" ".join(printed("site", out)).split())), 4, out)

    def test_own_batches_from_one_shuffle_are_refused(self):
        self.script(OWN_BATCHES, start="")
        for kind in "wrap", "learner":
            out = self.run_to_end("-n", "2", "--fresh", "fit.py", kind, "before", code=1)
            self.assertRegex(out, "refused.*its first 8 are those of another process.*same-batches")
        self.run_to_end("-n", "2", "--fresh", "fit.py", "wrap", "after")

    @long
    def test_own_batches_that_only_look_alike_are_accepted(self):
        self.script(OWN_BATCHES, start="")
        for order in "fixed", "shared by tasks":
            self.run_to_end("-n", "2", "--fresh", "fit.py", "wrap", order)

    def test_unseeded_folds_are_equal_in_all_processes_after_a_kill(self):
        self.script(SPLIT, start="")
        out = self.run_to_end("-n", "2", "fit.py")
        self.assertIn("restart 1 of 3", out)
        self.assertEqual((len(printed("held", out)), len(set(printed("held", out)))), (4, 2), out)


DATA = TensorDataset(torch.arange(64.0)[:, None])


class WithoutLauncher(WithJobs):
    servers = 1

    def make(self, frozen=1.0, **options):
        model = torch.nn.Sequential(torch.nn.Linear(1, 1, bias=False), torch.nn.Linear(1, 1, bias=False))
        torch.nn.init.constant_(model[0].weight.requires_grad_(False), frozen)
        return model, self.wrap(model, torch.optim.SGD(model[1].parameters(), lr=1e-4), **{"steps": 4, **options})

    def train(self, data=DATA, size=4, until=None, seed=None, meet=lambda: None, **options):
        """Trains as a new process would, and returns its batches."""
        model, opt = self.make(**options)
        seen = []
        with contextlib.closing(opt):
            for x, in opt.loader(data, size, seed=seed):
                if opt.version == until:
                    break
                seen.append(x.flatten().tolist())
                opt.zero_grad()
                model(x).mean().backward()
                meet()
                opt.step()
        return seen

    def test_job_keeps_its_creators_seed(self):
        want = {}
        for seed in 0, 5, 2**63 + 5:
            self.new_job()
            want[seed] = self.train(seed=seed)
            self.new_job()
            torch.manual_seed(seed)
            first = self.train(until=2)
            torch.manual_seed(9)
            self.assertEqual(first + self.train(), want[seed])
        self.assertNotEqual(want[0], want[5])
        self.new_job()
        self.assertEqual(self.train(DataLoader(DATA, 4, shuffle=True, generator=torch.Generator().manual_seed(5))), want[5])

    def test_job_without_a_stored_seed_keeps_zero(self):
        want = self.train(seed=0)
        self.new_job()
        torch.manual_seed(5)
        loader = DataLoader(DATA, 4, shuffle=True, generator=torch.Generator().manual_seed(5))
        self.assertEqual(self.train(loader, _open={"seeds": {}}), want)

    def test_script_continues_with_its_own_numbers(self):
        def draws(**options):
            self.new_job()
            for seed in torch.manual_seed, np.random.seed, random.seed:
                seed(3)
            self.train(**options)
            return torch.rand(1).item(), np.random.rand(), random.random()

        self.assertEqual(draws(ranks=1), draws(ranks=3, steps=2))

    def test_processes_that_differ_make_no_step(self):
        for name, text, other in (
            ("other-data", "digest of its examples", {"data": Subset(DATA, range(63, -1, -1))}),
            ("other-data", "length of the data set", {"data": Subset(DATA, range(60))}),
            ("other-data", "batch size", {"size": 2}),
            ("other-weights", "frozen layers", {"frozen": 2.0}),
        ):
            self.new_job()
            both = threading.Barrier(2, timeout=HANG_SECONDS)
            met = threading.local()

            def meet():
                if not vars(met):
                    met.once = both.wait()

            with self.subTest(text), ThreadPoolExecutor(2) as pool:
                runs = [pool.submit(self.train, seed=0, meet=meet, settings={"workers": 2}, **x) for x in ({}, other)]
                [refusal] = [run.exception() for run in runs if isinstance(run.exception(), tributary.Refused)]
                self.assertRegex(str(refusal), f"{text} is .* here and .* there.*manual_seed.*{name}")

    def test_restart_with_other_data_or_weights(self):
        other_data = {"data": TensorDataset(-DATA.tensors[0])}
        for name, other in ("other-data", other_data), ("other-weights", {"frozen": 2.0}):
            self.new_job()
            self.train(until=2)
            with self.assertRaisesRegex(tributary.Refused, f"has made its .*--fresh.*{name}"):
                self.train(**other)
            self.assertRegex(self.cluster.ps("status", self.job), r"\b2\b")
            for accepted in {"allow": [name]}, {"steps": 6}:
                self.new_job()
                self.train(until=2)
                self.assertTrue(self.train(**other, **accepted))

    def test_resume_with_other_files(self):
        files = {"offset": 0}

        class Files(torch.utils.data.Dataset):
            def __init__(self, noise=None):
                self.noise = noise

            def __len__(self):
                return 64

            def __getitem__(self, i):
                return torch.rand(1) + i + files["offset"] + (self.noise.random() * 50 if self.noise else 0),

        self.train(Files(), until=1)
        self.train(Files(), until=2)
        files["offset"] = 100
        with self.assertRaisesRegex(tributary.Refused, "with another batch than this script reads.*more steps.*other-data"):
            self.train(Files())
        self.new_job()
        self.train(Files(), until=2)
        files["offset"] = 0
        self.assertTrue(self.train(Files(), steps=6))
        for noise in random.Random, lambda: type("Hidden", (), {"random": staticmethod(random.Random().random)})():
            self.new_job()
            self.train(Files(noise()), until=2)
            self.assertTrue(self.train(Files(noise())))

    def test_restart_in_the_second_stage(self):
        def stages(until):
            model, opt = self.make(steps=6)
            for data, end in (DATA, 2), (Subset(DATA, range(32)), until):
                for x, in opt.loader(data, 4):
                    if opt.version >= end:
                        break
                    model(x).mean().backward()
                    opt.step()
            opt.close()
            return opt.version

        self.assertEqual([stages(until) for until in (2, 4, 6)], [2, 4, 6])


class Examples(unittest.TestCase):
    class Files(torch.utils.data.Dataset):
        def __init__(self, folder="/a", labels=range(50), scale=1.0):
            self.samples = [(f"{folder}/{i}.png", label) for i, label in enumerate(labels)]
            self.x = np.linspace(0.013, 0.97, 50) * scale
            self.cache = torch.rand(50)

        def __len__(self):
            return 50

    def test_what_counts(self):
        want = digest_of_examples(self.Files())
        self.assertEqual(digest_of_examples(self.Files("/b", scale=1 + 1e-7)), want)
        for other in self.Files(labels=range(1, 51)), self.Files(scale=2), Subset(self.Files(), range(50)):
            self.assertNotEqual(digest_of_examples(other), want)


if __name__ == "__main__":
    unittest.main()
