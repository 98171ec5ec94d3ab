"""After failures, the files and figures of a Trainer and of Lightning are those of a calm run."""

import contextlib
import gc
import importlib.util
import json
import logging
import multiprocessing
import os
import pkgutil
import shutil
import signal
import socket
import sys
import unittest
import warnings
from unittest import mock

import torch

import disturbed
import tributary
from cluster import Cluster, long, until
from test_run import Launch
from tributary._frameworks.job_state import JobState, SmallStates
from tributary._frameworks.records import Records


class SameOutputs:
    """Most schedules run in forked processes, which import nothing again."""

    maxDiff = None
    calm = None

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)
        torch.optim.SGD([torch.zeros(1)], 1)  # The first optimizer imports for seconds.
        importlib.import_module(cls.module)
        gc.freeze()

    def setUp(self):
        super().setUp()
        self.job = self._testMethodName[5:35].strip("_").replace("_", "-")
        if self.calm is None:
            self.fork(2, job="calm", folder="calm")
            type(self).calm = self.outputs("calm")
        self.assertEqual((self.calm["step"], self.calm["best"]), (18, 9))

    def fork(self, count, *faults, job=None, folder=".", env={}, killed=0, refused=False, **options):
        """Runs the script in some processes, and returns their warnings."""
        job, folder = job or self.job, self.dir / folder
        folder.mkdir(exist_ok=True)

        def run(index):
            os.chdir(folder)
            os.environ.update(env, TRIBUTARY_LOCAL_RANK=str(index))
            if "WORLD_SIZE" in env:
                os.environ.update(RANK=str(index), LOCAL_RANK=str(index), GLOO_SOCKET_IFNAME="lo")
            sys.stdout = open(os.devnull, "w")
            warnings.simplefilter("ignore")
            logging.getLogger("pytorch_lightning").setLevel(logging.ERROR)
            logging.getLogger("tributary").addHandler(logging.FileHandler("log"))
            settings = {**disturbed.SETTINGS, "workers": 1 if "WORLD_SIZE" in env else count}
            with self.assertRaisesRegex(tributary.Refused, "the best checkpoint") if refused else contextlib.nullcontext():
                getattr(disturbed, self.script_name)(faults, job, nats=self.cluster.nats, settings=settings, **options)

        def have_ended():
            return all(p.exitcode is not None for p in processes) or any(p.exitcode == 1 for p in processes)

        processes = [multiprocessing.get_context("fork").Process(target=run, args=(i,)) for i in range(count)]
        for p in processes:
            p.start()
            self.addCleanup(p.kill)
        if "rollback" in faults:
            until(lambda: have_ended() or (folder / "rollback").exists() and any(d["kind"] == "cut" for d in self.cluster.decisions(job)))
            self.cluster.kill("ps-1")
            self.cluster.serve("ps-1")
            (folder / "rollback done").touch()
        until(have_ended)
        killed += len({*faults} - {"rollback"})
        self.assertCountEqual([p.exitcode for p in processes], [-signal.SIGKILL] * killed + [0] * (count - killed))
        return (folder / "log").read_text()

    def outputs(self, folder="."):
        return json.loads((self.dir / folder / "outputs.json").read_text())

    def assert_calm(self, log):
        for key, value in self.outputs().items():
            self.assertEqual(value, self.calm[key], f"{key}\n{log}")
        self.assertNotRegex(log, "own variables|not repeated|cannot|lacks|absent")

    def test_one_failure_after_another(self):
        self.fork(2, "rollback", "evaluation", "last save")
        self.assert_calm(self.fork(1, env={"TRIBUTARY_RUN_LAST_SAVE": self.job}))

    def test_the_last_weights_do_not_replace_the_best(self):
        self.fork(1, "after the best", folder="lost")
        shutil.rmtree(self.dir / "lost")
        with mock.patch("tributary._frameworks.mirror.PATIENCE", 0):
            self.fork(1, folder="other", refused=True)

    @long
    def test_rollback_across_an_evaluation(self):
        self.assert_calm(self.fork(2, "rollback"))

    @long
    def test_leader_killed_in_training(self):
        self.assert_calm(self.fork(2, "training"))

    @long
    def test_leader_killed_in_an_evaluation(self):
        self.assert_calm(self.fork(2, "evaluation"))

    @long
    def test_only_process_killed(self):
        self.fork(1, "training")
        self.fork(1, "evaluation")
        self.assert_calm(self.fork(1))

    @long
    def test_optimizer_in_the_workers(self):
        self.fork(2, job="external", folder="external", rule="external")
        self.calm = self.outputs("external")
        self.assert_calm(self.fork(2, "rollback", "evaluation", rule="external").replace("servers cannot", ""))

    @long
    def test_job_without_a_state_continues_from_the_files(self):
        with mock.patch.object(JobState, "write"):  # as in 0.8.0
            self.fork(1, "after the best")
        self.fork(1)
        self.assertEqual(*([outputs[key] for key in ("step", "best", "weights")] for outputs in (self.outputs(), self.calm)))

    @long
    def test_more_steps_continue_an_early_stop(self):
        self.fork(1)
        self.fork(1, steps=40)
        self.assertEqual([self.outputs()[key] for key in ("step", "best")], [21, 9])

    @long
    def test_leader_killed_in_the_last_save(self):
        self.assert_calm(self.run_to_end("-n", "2", disturbed.__file__, self.script_name, "last save"))
        self.assertTrue((self.dir / "last save").exists())

    @long
    def test_ctrl_c(self):
        command = "-n", "2", disturbed.__file__, self.script_name, "interrupt"
        run = self.start(*command)
        until(lambda: (self.dir / "interrupt").exists() or run.poll() is not None)
        run.send_signal(signal.SIGINT)
        self.read_until(run, "stopping")
        (self.dir / "interrupt done").touch()
        run.communicate()
        log = self.run_to_end(*command)
        self.assertIn("resuming at step", log)
        self.assert_calm(log)


@unittest.skipUnless(importlib.util.find_spec("transformers"), "NOT RUN: transformers is not installed")
class Trainer(SameOutputs, Launch):
    script_name, module = "trainer", "tributary.hf"

    def test_best_checkpoint_on_a_lost_disk(self):
        self.fork(1, "after the best", folder="lost")
        shutil.rmtree(self.dir / "lost")
        self.fork(1, folder="other", refused=True)
        self.assertFalse((self.dir / "other/outputs.json").exists())

    def test_totals_cover_all_ranks(self):
        tokens = 18 * 2 * 4 * 4
        self.assertEqual([self.calm["history"][-1][key] for key in ("num_input_tokens_seen", "total_flos")], [tokens, 6 * 65 * tokens])
        self.assertEqual([entry["step"] for entry in self.calm["history"] if "grad_norm" in entry], [*range(2, 20, 2)])

    def test_a_kill_in_a_rerun_leaves_the_checkpoint_whole(self):
        def killed_after_opening(name, write):
            def tear(content, path, *args, **kwargs):
                if os.path.basename(str(path)) == name:
                    open(path, "w").close()
                    os.kill(os.getpid(), signal.SIGKILL)
                write(content, path, *args, **kwargs)

            return tear

        self.fork(1)
        folder = self.dir / "out/checkpoint-18"
        files = sorted(folder.iterdir())
        writers = {"model.safetensors": "safetensors.torch.save_file", "optimizer.pt": "torch.save", "rng_state.pth": "torch.save",
                   "trainer_state.json": "transformers.TrainerState.save_to_json"}
        for name, writer in writers.items():
            with mock.patch(writer, killed_after_opening(name, pkgutil.resolve_name(writer))):
                self.fork(1, killed=1)
            self.assertEqual([file.name for file in files if not file.stat().st_size], [])
        (self.dir / "outputs.json").unlink()
        self.assert_calm(self.fork(1))
        self.assertEqual(sorted(folder.iterdir()), files)

    @long
    def test_ddp_group_trains_and_then_repeats_the_end(self):
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            env = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free.getsockname()[1]), "WORLD_SIZE": "2", "LOCAL_WORLD_SIZE": "2"}
        self.fork(2, env=env)
        self.calm = self.outputs()
        self.assertEqual(self.calm["history"][-1]["total_flos"], 2 * type(self).calm["history"][-1]["total_flos"])
        (self.dir / "outputs.json").unlink()
        self.assert_calm(self.fork(2, env=env))


@unittest.skipUnless(importlib.util.find_spec("pytorch_lightning"), "NOT RUN: pytorch_lightning is not installed")
class Lightning(SameOutputs, Launch):
    script_name, module = "lightning", "pytorch_lightning"


class Parts(Launch):
    def test_a_former_leader_adds_no_records(self):
        former, leader = (Records(str(self.dir / "history"), "1") for _ in range(2))
        former.take_over(0, ["a"])
        leader.take_over(5, leader.read())
        former.save(5, ["a", "late"])
        self.assertEqual(leader.read(), ["a"])
        leader.save(5, ["a", "b"])
        former.save(5, ["a", "late", "later"])
        self.assertEqual(leader.read(), ["a", "b"])
        former.take_over(5, [])
        leader.save(6, ["a", "b", "c"])
        with open(leader.path, "a") as file:
            file.write('"torn')
        self.assertEqual((leader.read(), Records(leader.path, "2").read()), (["a", "b", "c"], []))

    def test_large_and_unusual_states_are_left_out(self):
        states = {"small": lambda: 1, "long": lambda: "x" * 2**20, "tensor": lambda: torch.zeros(2**20), "object": object}
        self.assertEqual(SmallStates().texts(states), {"small": "1"})


if __name__ == "__main__":
    unittest.main()
