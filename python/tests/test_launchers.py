"""Scripts under SLURM and other launchers: experiments, late tasks and signals."""

import contextlib
import importlib.util
import os
import signal
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

import numpy as np
import torch

import tributary
import tributary._worker
from cluster import Cluster, until
from tributary._base import launchers
from tributary._launch.experiments import describe_script


def srun(job=11, task=0, tasks=1):
    values = {"JOB_ID": job, "STEP_ID": 0, "PROCID": task, "LOCALID": task % 2, "STEP_NUM_TASKS": tasks}
    return {f"SLURM_{name}": str(value) for name, value in values.items()}


@contextlib.contextmanager
def started(arguments, variables):
    with mock.patch.object(sys, "argv", ["fit.py", *arguments.split()]), mock.patch.dict(os.environ, variables):
        yield


def finish(session):
    with contextlib.suppress(tributary.Done), session:
        while True:
            for rank in session.pull().ranks:
                session.push(rank, {"w": np.ones(2)})


class Variables(unittest.TestCase):
    def test_the_innermost_launcher_numbers_and_the_outermost_identifies(self):
        run = {"TRIBUTARY_LOCAL_RANK": "0", "TRIBUTARY_LOCAL_WORLD_SIZE": "2", "TRIBUTARY_RUN_ID": "x"}
        torchrun = {"TORCHELASTIC_RUN_ID": "y", "WORLD_SIZE": "6", "RANK": "5", "LOCAL_RANK": "2"}
        for variables, want in [
            ({}, (1, True, None, "")),
            ({"SLURM_JOB_ID": "11", "SLURM_NTASKS": "8", "SLURM_PROCID": "0"}, (1, True, None, "11")),
            (srun(), (1, True, None, "11 0")),
            (srun(task=3, tasks=8), (8, False, 1, "11 0")),
            ({**srun(), **run}, (2, True, 0, "11 x")),
            ({"SLURM_JOB_ID": "11", **torchrun}, (6, False, 2, "11 y")),
            (run, (2, True, 0, "x")),
            ({**srun(task=3, tasks=8), **run}, (2, True, 0, "11 0")),
            ({**srun(tasks=2), **torchrun}, (6, False, 2, "11 0")),
        ]:
            with self.subTest(variables), mock.patch.dict(os.environ, variables, clear=True):
                got = launchers.processes(), launchers.is_first(), launchers.local_index(), launchers.identity()
                self.assertEqual(got, want)

    def test_the_form_of_options_does_not_count(self):
        def options(text):
            with started(text, {}):
                return " ".join(describe_script("job")["options"])

        self.assertEqual(options("--local-rank=1 a.yaml --lr 1"), options("a.yaml --lr=1"))

    def test_a_notebook_has_no_arguments(self):
        with mock.patch.dict(sys.modules, IPython=mock.Mock()):
            self.assertIsNone(describe_script("job"))


class Jobs(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def setUp(self):
        variables = {"TRIBUTARY_NATS": self.cluster.nats, "TRIBUTARY_JOB": self._testMethodName[:40]}
        self.enterContext(mock.patch.dict(os.environ, variables))

    def join(self, arguments="", variables=(), steps=3):
        with started(arguments, variables):
            return self.enterContext(tributary.join(None, {"w": np.zeros(2)}, rule="sgd", lr=1, steps=steps))

    def test_array_elements_share_no_job(self):
        first = self.join("--fold 0", srun(11))
        refusal = r"another TRIBUTARY_JOB .*\$SLURM_ARRAY_TASK_ID.* it had --fold 0 where this run has --fold 1"
        with self.assertRaisesRegex(tributary.Invalid, "being trained .*" + refusal):
            self.join("--fold 1", srun(12), steps=9)
        self.join("--fold=0", srun(12)).close()
        finish(first)
        for variables in srun(12), srun(11):  # A refusal must not store the refused arguments.
            with self.assertRaisesRegex(tributary.Invalid, "finished .*" + refusal):
                self.join("--fold 1", variables).pull()
        with self.assertRaises(tributary.Done):
            self.join("--fold 1", {"TRIBUTARY_ACCEPT_RESULT": "1"}).pull()
        self.assertEqual(self.join("--fold 1", {**srun(12), "TRIBUTARY_JOB": "fold-1"}).pull().step, 0)

    def test_tasks_of_one_launch_may_differ(self):
        with self.assertNoLogs("tributary"):
            first = self.join("--part 0", srun(11, 0))
            self.join("--part 1", srun(11, 1)).close()
        finish(first)
        for arguments, variables in ("--part 2", srun(11, 2)), ("--part 1", srun(12, 1)):
            with self.assertRaises(tributary.Done):
                self.join(arguments, variables).pull()

    def test_every_task_is_refused_a_second_experiment(self):
        first = self.join("--fold 0", srun(11, 0))
        self.join("--fold 0", srun(11, 1)).close()
        finish(first)
        with self.assertRaises(tributary.Done):
            self.join("--fold 0", srun(11, 2)).pull()
        for task in range(3):
            with self.subTest(task), self.assertRaisesRegex(tributary.Invalid, "finished with other arguments"):
                self.join("--fold 1", srun(11, task)).pull()

    def test_a_resume_and_workers_started_by_hand_are_warned(self):
        self.join("--lr 1", srun(11)).close()
        for rate in 2, 3:
            with self.assertLogs("tributary") as logs:
                self.join(f"--lr {rate}")
            self.assertIn(f"it had --lr {rate - 1} where this run has --lr {rate}", logs.output[0])
        self.assertIn("trains the same model: use another TRIBUTARY_JOB", logs.output[0])

    def test_outputs_resources_and_parts_only_warn(self):
        first = self.join("--data a --log-dir left", srun(11))
        part = {"TRIBUTARY_RUN_SCRIPT": '{"arguments": ["--data", "b"], "accept": false, "part": true}', **srun(13)}
        with self.assertRaisesRegex(tributary.Invalid, "--accept-result to join this one"):
            self.join("", {**part, "SLURM_ARRAY_TASK_ID": "1"})
        self.join("", {"TRIBUTARY_RUN_SCRIPT": '{"arguments": ["--data", "c"], "accept": true}', **srun(15)}).close()
        for arguments, variables in ("--data a --log-dir right --num-workers 2", srun(12)), ("", part):
            with self.assertLogs("tributary"):
                self.join(arguments, variables).close()
        finish(first)
        with self.assertLogs("tributary") as logs, self.assertRaises(tributary.Done):
            self.join("--data a --log-dir 12:00", srun(14)).pull()
        self.assertIn("this run gets its model", logs.output[0])

    def test_a_silent_launch_has_ended_and_is_refused_when_it_wakes(self):
        for ranks in "1", "2":  # The old launch wakes up as a spare, or gets a rank.
            with self.subTest(ranks), started("", {"TRIBUTARY_RANKS": ranks, "TRIBUTARY_JOB": "silent-" + ranks}):
                old = self.join("--data 11", srun(11))
                old.pull()
                old._worker.process.send_signal(signal.SIGSTOP)
                self.addCleanup(old._worker.process.kill)
                until(lambda: '"alive":false' in self.cluster.ps("status", old.job, "--json"))
                with self.assertLogs("tributary") as logs:
                    new = self.join("--data 12", srun(12))
                self.assertIn("continues with other arguments", logs.output[0])
                new.pull()
                old._worker.process.send_signal(signal.SIGCONT)
                with old, self.assertRaisesRegex(tributary.Invalid, "taken over by another launch"):
                    old.pull()
                finish(new)

    def test_a_job_that_the_script_names_keeps_its_epochs(self):
        def join(ranks):
            with started("", {"TRIBUTARY_RANKS": str(ranks)}):
                return tributary.join("named", {"w": np.zeros(2)}, steps=tributary.epoch_steps(8, batch_size=1))

        finish(join(ranks=2))
        with self.assertRaisesRegex(tributary.Invalid, "another number of epochs: use tributary run --ranks 2"):
            join(ranks=4)
        with self.assertRaises(tributary.Done):
            self.enterContext(join(ranks=2)).pull()

    def test_epoch_steps_stay_if_the_script_sets_other_ranks(self):
        for launched in "2", "2", "1":
            with started("", {"TRIBUTARY_RANKS": launched}):
                with tributary.join(None, {"w": np.zeros(2)}, ranks=4, steps=tributary.epoch_steps(8, 1)) as session:
                    self.assertEqual(session.steps, 4)

    def test_other_processes_do_not_change_the_epochs(self):
        def join(ranks, epochs):
            with started("", {"TRIBUTARY_RANKS": str(ranks)}):
                return self.join(steps=epochs * tributary.epoch_steps(8, batch_size=1))

        finish(join(ranks=2, epochs=1))
        for ranks in 1, 4:
            with self.assertRaises(tributary.Done):
                join(ranks, epochs=1).pull()
        longer = join(ranks=4, epochs=2)
        self.assertEqual((longer.steps, longer.pull().step), (8, 4))
        finish(longer)
        self.assertEqual(self.join(steps=9).ranks, 2)  # A length in steps suits any launch.

    def test_a_late_task_succeeds(self):
        finish(self.join())
        script = "import tributary; from tributary.errors import too_late; raise too_late(%r, tributary.Done())"
        for variables, status in (srun(task=1, tasks=2), 0), ({}, 1):
            command = [sys.executable, "-c", script % os.environ["TRIBUTARY_JOB"]]
            done = subprocess.run(command, env={**os.environ, **variables}, capture_output=True, text=True)
            self.assertEqual(done.returncode, status, done.stderr)

    def test_the_worker_outlives_signals(self):
        session = self.join(steps=20)
        for number in signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1:
            session._worker.process.send_signal(number)
        finish(session)
        self.assertEqual(session.version, 19)

    @contextlib.contextmanager
    def signal_in_request(self, when, handler):
        """Raises SIGUSR1 once, while a request waits for its answer and when() holds."""
        read = tributary._worker.Worker._line
        sent = []

        def line(worker):
            if not sent and when():
                sent.append(True)
                signal.raise_signal(signal.SIGUSR1)
            return read(worker)

        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, lambda *_: handler()))
        with mock.patch.object(tributary._worker.Worker, "_line", line):
            yield

    def test_a_handler_takes_no_answer(self):
        model = torch.nn.Linear(2, 1)
        opt = tributary.wrap(model, torch.optim.Adam(model.parameters()), steps=4)
        self.addCleanup(opt.close)
        with self.signal_in_request(lambda: opt.version == 2, opt.state_dict), self.assertLogs("tributary") as logs:
            while not opt.ended:
                opt.zero_grad()
                model(torch.ones(2)).backward()
                opt.step()
        self.assertIn("set a flag in the handler", "".join(logs.output))
        self.assertEqual(opt.state_dict()["state"][0]["step"], 4)

    @unittest.skipUnless(importlib.util.find_spec("pytorch_lightning"), "NOT RUN: pytorch_lightning is not installed")
    def test_lightning_saves_between_steps(self):
        import lit

        file = self.enterContext(tempfile.TemporaryDirectory()) + "/requeued.ckpt"
        trainer = lit.trainer(os.path.dirname(file), max_epochs=1, callbacks=[])
        tributary.lightning.adopt(trainer, ranks=2)
        with self.signal_in_request(lambda: trainer.global_step == 1, lambda: trainer.save_checkpoint(file)):
            trainer.fit(lit.Module())
        saved = torch.load(file, weights_only=False)
        self.assertEqual((saved["global_step"], saved["optimizer_states"][0]["state"][0]["step"]), (2, 2))
