"""main_process_first() and its variants, among real processes whose order the test controls."""

import contextlib
import errno
import functools
import importlib.util
import multiprocessing
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

from cluster import HANG_SECONDS, PS, PYTHONPATH, long
from tributary._base.imports import after_import
from tributary._launch import turns
from tributary._loop.due import Due

FORK = multiprocessing.get_context("fork")
HAS_FRAMEWORKS = all(map(importlib.util.find_spec, ("transformers", "accelerate", "lightning_fabric")))
WAITS = "waiting for another process to finish"
first = functools.partial(turns.first_alone, "it", local=False)


class Script:
    """A process that enters and leaves a block when it is told to, and reports what happens."""

    def __init__(self, block, machine):
        self._pipe, theirs = FORK.Pipe()
        self._process = FORK.Process(target=self._run, args=(block, machine, theirs))
        self._process.start()
        theirs.close()

    @staticmethod
    def _run(block, machine, pipe):
        tempfile.tempdir = str(machine)
        turns.FIRST_NOTICE = 0
        turns.log.warning = lambda text, *args, **_: pipe.send(text % args)
        due = Due()
        turns.follow(due)
        while True:
            due.step = pipe.recv()
            with contextlib.suppress(MemoryError), block():
                pipe.send("inside")
                if pipe.recv() == "fail":
                    raise MemoryError
            pipe.send("outside")

    def event(self):
        assert self._pipe.poll(HANG_SECONDS), "the process hangs"
        return self._pipe.recv()

    def enter(self, step=0):
        self._pipe.send(step)
        return self.event()

    def leave(self, how="well"):
        self._pipe.send(how)
        assert self.event() == "outside"

    def kill(self):
        self._process.kill()
        self._process.join()
        self._pipe.close()


class Case(unittest.TestCase):
    def setUp(self):
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.dir = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tributary-")))
        stack.enter_context(mock.patch.object(turns, "_start_folder", str(self.dir)))

    def scripts(self, block, machines):
        """Starts a script for each letter. Equal letters share the folder of temporary files."""
        for machine in machines:
            (self.dir / machine).mkdir(exist_ok=True)
            script = Script(block, self.dir / machine)
            self.addCleanup(script.kill)
            yield script

    def python(self, text, *launcher):
        (self.dir / "script.py").write_text(text)
        command = [*(launcher or [sys.executable]), "script.py"]
        env = dict(os.environ, PYTHONPATH=PYTHONPATH, GLOO_SOCKET_IFNAME="lo")
        done = subprocess.run(command, cwd=self.dir, env=env, capture_output=True, text=True, timeout=HANG_SECONDS)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout


class Turns(Case):
    def test_first_runs_alone_and_the_others_together(self):
        a, b, c, late = self.scripts(first, "xxyy")
        for _ in range(2):  # The second visit has new work.
            self.assertEqual(a.enter(), "inside")
            self.assertIn(WAITS, b.enter())
            self.assertIn(WAITS, c.enter())
            a.leave()
            self.assertEqual([b.event(), c.event(), late.enter()], ["inside"] * 3)
            for script in b, c, late:
                script.leave()
            a, b = b, a

    def test_the_file_ends_with_the_last_block_so_that_a_kill_leaves_nothing(self):
        a, b = self.scripts(first, "xx")
        for _ in range(2):
            self.assertEqual(a.enter(), "inside")
            self.assertIn(WAITS, b.enter())
            a.leave()
            self.assertEqual(b.event(), "inside")
            self.assertEqual(len(list(self.dir.glob("*.lock"))), 1)
            b.leave()
            self.assertEqual(os.listdir(self.dir), ["x"])

    def test_next_runs_alone_if_the_first_fails(self):
        a, b, c, d = self.scripts(first, "xxxx")
        a.enter()
        self.assertIn(WAITS, b.enter())
        a.kill()
        self.assertEqual(b.event(), "inside")
        self.assertIn(WAITS, c.enter())
        b.leave("fail")
        self.assertEqual(c.event(), "inside")
        self.assertIn(WAITS, d.enter())

    def test_restarted_processes_do_not_take_a_later_block_for_a_finished_one(self):
        a, b, c = self.scripts(first, "xxx")
        a.enter(step=10)
        a.leave()
        self.assertEqual(b.enter(step=20), "inside")
        self.assertIn(WAITS, c.enter(step=20))

    def test_folder_that_cannot_be_written_leaves_a_lock_for_each_machine(self):
        turns._start_folder = str(self.dir / "missing")
        a, b = self.scripts(first, "xx")
        a.enter()
        self.assertIn(WAITS, b.enter())

    def test_without_locks_it_warns_and_runs(self):
        with mock.patch("fcntl.lockf", side_effect=OSError(errno.ENOLCK, "no locks")):
            a, = self.scripts(first, "x")
        self.assertIn("no file can be locked", a.enter())
        self.assertEqual(a.event(), "inside")

    def test_one_at_a_time(self):
        a, b = self.scripts(lambda: turns.one_at_a_time("it"), "xx")
        a.enter()
        for _ in range(2):
            self.assertIn(WAITS, b.enter())
            a.leave()
            self.assertEqual(b.event(), "inside")
            a, b = b, a

    def test_inner_block_keeps_the_outer_lock(self):
        @contextlib.contextmanager
        def nested():
            with first():
                with first():
                    pass
                yield

        a, b = self.scripts(nested, "xx")
        self.assertEqual(a.enter(), "inside")
        self.assertIn(WAITS, b.enter())

    def test_children_do_not_wait_for_their_parent_and_no_file_stays(self):
        output = self.python("""
import multiprocessing
from tributary._launch.turns import first_alone, one_at_a_time

def prepare(*methods):
    with first_alone("it", False), one_at_a_time("it"), one_at_a_time("it"):
        for method in methods:
            child = multiprocessing.get_context(method).Process(target=prepare)
            child.start()
            child.join()
            print(child.exitcode, flush=True)

if __name__ == "__main__":
    prepare("fork", "spawn")
""")
        self.assertEqual(output.split(), ["0", "0"])
        self.assertEqual(os.listdir(self.dir), ["script.py"])

    def test_all_hooks_of_a_module_run_also_after_a_search(self):
        (self.dir / "hooked.py").touch()
        calls = []
        after_import("hooked", lambda _: calls.append(1))
        after_import("hooked", lambda _: calls.append(2))
        with mock.patch.object(sys, "path", [str(self.dir)]):
            importlib.util.find_spec("hooked")
            importlib.import_module("hooked")
        self.assertEqual(calls, [1, 2])


@unittest.skipUnless(HAS_FRAMEWORKS, "NOT RUN: transformers, accelerate and Lightning are not installed")
class Frameworks(Case):
    def test_every_variant(self):
        import accelerate
        import lightning_fabric
        import transformers

        args = transformers.TrainingArguments(str(self.dir), use_cpu=True, report_to=[])
        accelerator = accelerate.Accelerator(cpu=True)
        fabric = lightning_fabric.Fabric(accelerator="cpu", devices=1)
        for block, local, words in (
            (lambda: args.main_process_first(desc="tokenizing"), True, "tokenizing in main_process_first()"),
            (lambda: args.main_process_first(False), False, "its work in main_process_first()"),
            (accelerator.main_process_first, False, "its work in main_process_first()"),
            (accelerator.local_main_process_first, True, "its work in local_main_process_first()"),
            (fabric.rank_zero_first, False, "its work in rank_zero_first()"),
        ):
            a, b, elsewhere = self.scripts(block, "xxy")
            self.assertEqual(a.enter(), "inside")
            self.assertIn(f"{WAITS} {words}", b.enter())
            self.assertIn("inside" if local else WAITS, elsewhere.enter())
            for script in elsewhere, b, a:
                script.kill()

    @long
    def test_process_group_keeps_its_barriers(self):
        torchrun = [sys.executable, "-m", "torch.distributed.run", "--nproc_per_node=2", "--rdzv_backend=c10d"]
        output = self.python("""
import glob, tributary, accelerate, torch
state = accelerate.PartialState(cpu=True)
with state.main_process_first():
    print(state.process_index, glob.glob(".tributary*"), flush=True)
torch.distributed.destroy_process_group()
""", *torchrun, "--rdzv_endpoint=127.0.0.1:0", "--local_addr=127.0.0.1")
        self.assertEqual([line for line in output.splitlines() if line[:1].isdigit()], ["0 []", "1 []"])

    @long
    def test_leader_goes_first_after_lead(self):
        output = self.python("""
import pathlib, tributary, accelerate, torch
accelerator = accelerate.Accelerator(cpu=True)
model = torch.nn.Linear(1, 1)
opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), steps=6)
tributary.lead(opt, accelerator)
for epoch, batches in opt.epochs(torch.arange(4.).view(4, 1), batch_size=1, seed=0):
    for x in batches:
        model(x).sum().backward()
        opt.step()
    with accelerator.main_process_first():
        if accelerator.is_main_process:
            pathlib.Path(f"epoch-{epoch}").touch()
        print("found", pathlib.Path(f"epoch-{epoch}").exists())
""", os.path.abspath(PS), "run", "-n", "2", "--port=-1", "--python", sys.executable)
        self.assertIn("found True", output)
        self.assertNotIn("found False", output)
