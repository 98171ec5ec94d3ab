"""Trainer and Lightning behave as under DDP, also after a failure. The package `conformance` draws and compares the runs."""

import importlib.util
import pathlib
import tempfile
import unittest

from cluster import LONG, SOAK, long
from conformance import draw
from conformance.__main__ import PAGE
from conformance.accepted import is_accepted, manual
from conformance.cases import Refused, make_runs, unaccepted
from conformance.compare import against_undisturbed, against_ddp
from conformance.draw import Failure
from conformance.runs import Event, Run, Runner

HAS_FRAMEWORKS = all(map(importlib.util.find_spec, ("transformers", "accelerate", "pytorch_lightning", "rich")))
DRAWN_SEEDS = range(200 if SOAK else 12 if LONG else 0)
WITHIN_A_STEP = {"accumulate": 3, "ask": "stop", "ask_in": "on_train_batch_start", "min_epochs": None, "patience": 0, "sync_dist": True,
                 "metrics": "logged", "steers_in": None, "disks": "shared"}

# If a process that does not lead had the claim, the one that may lead would not get it, and neither would save.
CLAIMS_ONLY_TO_LEAD = """
from tributary._launch import last_leader

def has_had_leader(self, own=last_leader.LastLead._has_had_leader):
    if own(self):
        last_leader.claim_folder = None
        return True
    return False

last_leader.LastLead._has_had_leader = has_had_leader
"""
# The other process finds no trace of the leader at the last barrier, as under a launcher without a shared run folder.
LEADER_HAS_LEFT = """
from unittest import mock
from tributary._launch import barrier, leading
from tributary.lightning import _fit

def wait(self, name="", own=barrier.Barrier.wait):
    if name != "the end of fit":
        return own(self, name)
    with mock.patch.object(leading.LeadFile, "read", return_value=leading.Notice(False, {})), \\
            mock.patch.object(barrier.run_folder, "has_happened", return_value=False), \\
            mock.patch.object(barrier, "say_waiting", side_effect=AssertionError("it waits")):
        own(self, name)

_fit.ARRIVAL = float("inf")
barrier.Barrier.wait = wait
"""


@unittest.skipUnless(HAS_FRAMEWORKS, "NOT RUN: transformers, accelerate, pytorch_lightning and rich are not installed")
class Seeds(unittest.TestCase):
    """The short tests name their failures, whose course does not depend on the machine's load."""

    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.runner = cls.enterClassContext(Runner())

    def folder(self):
        return pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="tributary-")))

    def check(self, name, *failures, **fixed):
        """Returns the runs of a seed. `fixed` has the options that the test needs."""
        if any(isinstance(failure, Failure) for failure in failures) and name.startswith("hf"):
            fixed = {"disks": "shared", "gradients": None, "remembers": None, **fixed}
        if any(isinstance(failure, Failure) for failure in failures) and name.startswith("lightning"):
            fixed = {"unsynced": False, **fixed}
        runs = dict(make_runs(self.runner, self.folder(), name, failures, **fixed))
        for label, differences in unaccepted(runs).items():
            self.fail("\n".join([f"{name} {label} {runs[label].failure}", *map(str, differences), runs[label].log]))
        for failure, run in zip(failures, list(runs.values())[2:]):
            self.assertTrue(run.hit or not isinstance(failure, Failure), failure)
        return runs

    def test_accelerate_loop_with_a_prepared_scheduler_loses_its_leader(self):
        self.check("accelerate:0", Failure("stay away", "stepped", 2, True), library="accelerate", scheduler="short cycle", prepared="tied",
                   lead=False, scaled=True, data="ordered")

    def test_trainer_loses_its_leader_in_an_evaluation(self):
        """The second failure is in the last evaluation, and the best weights are earlier ones."""
        runs = self.check("hf:211", Failure("stay away", "on_evaluate", 2, True), Failure("stay away", "on_evaluate", 6, True),
                          eval="epoch", best=True, limit=1, accumulate=3, subclass="penalty", steer=True, steer_in="on_evaluate",
                          stateful=True, prelude=CLAIMS_ONLY_TO_LEAD)
        self.assertNotIn("does not run", runs["undisturbed"].log)

    def test_trainer_stops_despite_sigterm_and_the_stop_command(self):
        self.check("hf:204", Failure("SIGTERM", "on_evaluate", 2, True), Failure("stop", "on_evaluate", 2, True),
                   ask="should_training_stop", ask_in="on_evaluate", ask_at=2, steer=False)

    def test_trainer_runs_again_after_an_evaluation_without_a_save(self):
        self.check("hf:41", Failure("kill", "result", 4, True), stateful=True, save="best", eval="epoch", epochs=2)

    @long
    def test_trainer_runs_again_after_its_last_checkpoint_was_deleted(self):
        """The optimizer is in the workers, so a later process lacks its state."""
        self.check("hf:9342", Failure("SIGINT", "result", 4, True))

    @long
    def test_trainer_goes_back_to_its_evaluation_on_start(self):
        self.check("hf:9315", Failure("rollback", "on_log", 3, True))

    def test_trainer_finds_a_best_checkpoint_that_precedes_its_evaluation(self):
        self.check("hf:50", Failure("kill", "result", 6, True), save="steps", every=2, eval="epoch", limit=1, best=False, ask=None)

    @long
    def test_trainer_repeats_an_evaluation_once_that_on_log_also_requests(self):
        self.check("hf:1029", Failure("stay away", "on_evaluate", 4, True), ask="should_evaluate", ask_in="on_log", ask_at=2,
                   eval="steps", every=2, log="steps", log_every=2, max_steps=4, patience=0)

    @long
    def test_trainer_repeats_a_save_in_training_mode(self):
        """The other process has already helped with the evaluation that follows that save."""
        self.check("hf:7001", Failure("stay away", "on_evaluate", 3, True), save="steps", every=3, eval="epoch", accumulate=3, batches=3)

    def test_trainer_steers_by_saves_and_logs(self):
        for event in "on_save", "on_log":
            with self.subTest(event):
                self.check("hf:211", steer=True, steer_in=event, data="ordered", log="steps", log_every=1, best=False, save="best",
                           accumulate=1, batches=3, eval="steps", every=2, ask="should_evaluate", ask_in="on_log", ask_at=3)

    def test_trainer_loses_the_disk_with_its_best_checkpoint(self):
        """The other process has changed the model's loss by itself, and lacks the scores that only the leader has noted."""
        runs = self.check("hf:211", Failure("stay away", "on_step_begin", 7, True), Failure("stay away", "on_save", 6, True), disks="local",
                          eval="steps", every=2, save="steps", best=True, limit=2, log="steps", log_every=1, accumulate=1, max_steps=8,
                          patience=0, ask=None, steer=True, steer_in="on_evaluate", steer_by="model", count_in="on_step_begin",
                          guarded=True, distinct=True, data="same", loss="ignores")
        for run in runs.values():
            self.assertLess(run.files["out/trainer_state.json"]["best_global_step"], 6)
            self.assertEqual(len(run.files["out/scores.pt"]["scores"]), 4 + run.options["eval_on_start"])

    def test_trainer_keeps_guarded_writes_and_what_callbacks_remember(self):
        """The first failure is at the end of the last step, and the second restarts all processes."""
        self.check("hf:211", Failure("stay away", "on_step_end", 5, True), Failure("SIGTERM", "on_step_end", 3, True), guarded=True,
                   remembers="stored", accumulate=1, batches=3, max_steps=5, patience=0, ask=None)

    def test_trainer_shows_callbacks_the_mean_gradient(self):
        self.check("hf:211", Failure("SIGTERM", "on_step_end", 3, True), gradients="edited", remembers="own", clip=0.3, accumulate=1,
                   batches=3, max_steps=5, patience=0, ask=None, distinct=True)

    def test_lightning_loses_its_leader_in_a_validation(self):
        """The second failure is in the last validation."""
        self.check("lightning:2322", Failure("stay away", "on_validation_end", 1, True), Failure("stay away", "on_validation_start", 2, True),
                   bar=True, datamodule=True, subclass="module", save="best", stateful=True, epochs=2, own_monitors=True, patience=2)

    def test_lightning_has_the_figures_of_all_ranks_on_local_disks(self):
        """Both failures are in the end of an epoch, where a hook changes the loss and resets a metric."""
        self.check("lightning:3", Failure("SIGTERM", "on_train_epoch_end", 4, True), Failure("stay away", "on_train_epoch_end", 8, True),
                   disks="local", loader="unshuffled", sync_dist=True, metrics="computed", steers_in="on_train_epoch_end", save="best", top=1,
                   last=False, monitor="score", batches=4, accumulate=1, epochs=3, max_steps=-1, limit_batches=1.0, patience=0, ask=None,
                   logger="csv", val_epochs=1, val_interval=1.0, test=True)

    def test_lightning_monitors_the_share_of_each_rank(self):
        self.check("lightning:3", Failure("stay away", "on_validation_end", 4, True), unsynced=True, monitor="score", carries=True,
                   disks="shared", subclass="module", save="best", batches=4, accumulate=1, epochs=3, max_steps=-1, limit_batches=1.0,
                   patience=2, ask=None, val_epochs=1, val_interval=2, test=True)

    def test_lightning_stops_despite_ctrl_c_and_the_stop_command(self):
        runs = self.check("lightning:168", Failure("SIGINT", "on_validation_end", 4, True), Failure("stop", "on_validation_end", 4, True),
                          ask="stop", ask_in="on_validation_end")
        self.assertRegex(runs["failure-1"].log, "(?s)stopped at step 4 .*finished after 4 steps")
        self.assertNotIn("failed, restart", runs["failure-1"].log)

    @long
    def test_lightning_stops_within_its_first_step(self):
        """The only checkpoint is that of on_train_end."""
        self.check("lightning:5003", Failure("SIGTERM", "on_fit_end", 0, True), Failure("stay away", "on_save_checkpoint", 0, True),
                   **WITHIN_A_STEP, ask_at=0, save="steps", last=True, logger="csv", test=True)

    @long
    def test_lightning_keeps_its_folder_through_a_restart_in_the_first_step(self):
        self.check("lightning:1024", Failure("kill", "on_before_backward", 0, True), logger="csv", save="steps")

    @long
    def test_a_log_without_rows_keeps_its_version_on_another_disk(self):
        self.check("lightning:9215", Failure("kill", "on_test_epoch_start", 2, True))

    def test_lightning_keeps_the_files_and_the_losses_of_rank_zero(self):
        """The first failure leaves rank 1's loss in the survivor. After the second, a rerun repeats a batch that has saved."""
        self.check("lightning:1", Failure("stay away", "on_train_batch_start", 0, True), Failure("kill", "fitted", 4, True),
                   data="ordered", batches=4, accumulate=2, epochs=2, max_steps=-1, limit_batches=1.0, val_interval=1.0, patience=0,
                   logger="csv", ask="save", ask_in="on_train_batch_end", ask_at=2)

    def test_lightning_does_not_wait_for_a_leader_that_has_published_its_result(self):
        run = self.runner.job(self.folder() / "run", draw.configuration("lightning:1", prelude=LEADER_HAS_LEFT))
        self.assertEqual((run.status, "Error" in run.log), (0, False), run.log)

    def test_lightning_stops_within_a_step_and_runs_again(self):
        self.check("lightning:0", Failure("kill", "fitted", 4, True), **WITHIN_A_STEP, ask_at=4, batches=5, epochs=3, max_steps=-1, limit_batches=1.0)

    @long
    def test_rollbacks(self):
        self.check("hf:211", Failure("rollback", "on_step_end", 5, True))
        self.check("hf:9237", Failure("rollback", "on_step_end", 2, True))  # to the start, with eval_on_start and store=
        self.check("lightning:168", Failure("rollback", "on_train_batch_end", 3, True))
        # The other process goes back to the step of the only validation, and needs its metrics.
        self.check("lightning:1064", Failure("rollback", "on_save_checkpoint", 7, True), val_epochs=2, accumulate=2, max_steps=8)
        # A hook stops the training within a step, and the job has gone back meanwhile.
        self.check("lightning:1031", Failure("rollback", "on_validation_batch_start", 1, True), **WITHIN_A_STEP, ask_at=1, val_epochs=1,
                   batches=5, limit_batches=1.0)

    @long
    def test_drawn_seeds(self):
        for name in (f"{framework}:{seed}" for seed in DRAWN_SEEDS for framework in draw.OPTIONS):
            with self.subTest(name):
                try:
                    self.check(name, 0, 1)
                except Refused as e:
                    self.skipTest(f"{name} fails under plain DDP: {str(e).splitlines()[-1]}")


class Comparison(unittest.TestCase):
    def run_of(self, *hooks, failure=None, model=1.0, **reads):
        traces = {name: [Event(hook, 1, leads, {"weights": 1.0, **reads}) for hook in (*hooks, "result")]
                  for name, leads in (("a", True), ("b", False))}
        options = draw.configuration("hf:0")
        return Run(options, failure, 0, "", traces, "a", {"out/model.safetensors": {"w": [model]}})

    def kinds(self, compare, run):
        differences = compare(self.run_of("on_step_end", "on_epoch_end"), run)
        return {(d.role, d.kind) for d in differences if not is_accepted(d, run) and d.role != "other"}

    def test_differences_from_ddp(self):
        for run, want in ((self.run_of("on_step_end", "on_epoch_end", model=1.00001), set()),
                          (self.run_of("on_step_end", "on_epoch_end", model=1.01), {("file", "reads")}),
                          (self.run_of("on_step_end", "on_epoch_end", weights=2.0), {("leader", "reads")}),
                          (self.run_of("on_epoch_end", "on_step_end"), {("leader", "reorders")}),
                          (self.run_of("on_step_end"), {("leader", "lacks")})):
            self.assertEqual(self.kinds(against_ddp, run), want)

    def test_only_a_rollback_repeats_the_end_of_an_epoch(self):
        for how, want in ("kill", {("survivor", "repeats")}), ("rollback", set()):
            run = self.run_of("on_step_end", "on_epoch_end", "on_epoch_end", failure=Failure(how, "on_step_end", 1, True))
            self.assertEqual(self.kinds(against_undisturbed, run), want)

    def test_the_manual_has_the_accepted_differences(self):
        self.assertEqual(PAGE.read_text(), manual(), "run python -m conformance in python/tests")
