"""The leading process is killed, and the process that takes over continues its logs, or says why it cannot."""

import csv
import importlib.util
import io
import logging
import multiprocessing
import os
import pathlib
import re
import signal
import unittest
import warnings
from unittest import mock

import torch

import tributary
from cluster import HANG_SECONDS, long
from test_epochs import Jobs, network, numbered, warnings as logged

AVAILABLE = all(map(importlib.util.find_spec, ("accelerate", "pytorch_lightning", "transformers")))
if AVAILABLE:
    import accelerate
    import tqdm
    import transformers

    import lit
    import llama

KILL, STEPS = 2, 6
PAGE = pathlib.Path(__file__).parents[2] / "docs/restarts.md"


def maybe_die(step, leads):
    if step == KILL and leads and not os.path.exists("killed"):
        pathlib.Path("killed").touch()
        os.kill(os.getpid(), signal.SIGKILL)


def append(value):
    with open("log.txt", "a") as file:
        print(value, file=file)


@unittest.skipUnless(AVAILABLE, "NOT RUN: accelerate, pytorch_lightning and transformers are not installed")
class Logs(Jobs):
    options = {"ranks": 2, "settings": {"workers": 2}}

    def take_over(self, script):
        """Runs a script in two processes, and returns the warnings of the one that survives."""
        def run(index):
            os.chdir(self.dir)
            os.environ.update(TRIBUTARY_NATS=self.cluster.nats, TRIBUTARY_LOCAL_RANK=str(index))
            warnings.simplefilter("ignore")
            with logged() as lines, mock.patch("sys.stdout"):
                script()
            pathlib.Path("warnings").write_text("\n".join(lines))

        self.dir = pathlib.Path(self.cluster.path(self._testMethodName))
        self.dir.mkdir()
        processes = [multiprocessing.get_context("fork").Process(target=run, args=(i,)) for i in range(2)]
        for process in processes:
            process.start()
            self.addCleanup(process.kill)
        for process in processes:
            process.join(HANG_SECONDS)
        self.assertCountEqual([process.exitcode for process in processes], [0, -signal.SIGKILL])
        return (self.dir / "warnings").read_text().splitlines()

    def log(self):
        return (self.dir / "log.txt").read_text().splitlines()

    def accelerated(self, guarded=False):
        class Curve(accelerate.tracking.GeneralTracker):
            name, requires_logging_directory, tracker = "curve", False, None

            def store_init_configuration(self, values):
                append(values["name"])

            def log(self, values, step):
                append(step)

        model, accelerator = network(), accelerate.Accelerator(cpu=True, log_with=Curve())
        opt = self.wrap(model, steps=STEPS, **self.options)
        tributary.lead(opt, accelerator)
        if accelerator.is_main_process or not guarded:
            accelerator.init_trackers("project", config={"name": "started"})
        for x, _ in opt.loader(numbered(32), 4, seed=0):
            maybe_die(opt.version, opt.leads)
            accelerator.log({}, step=opt.version)
            self.turn(opt, model, x)

    def test_trackers_of_accelerate(self):
        self.assertEqual(self.take_over(self.accelerated), [])
        self.assertEqual((set(self.log()), self.log().count("started")), ({"started", *map(str, range(STEPS))}, 2))

    def test_trackers_that_the_script_skips(self):
        def follow():
            with mock.patch.object(tributary.Optimizer, "leads", False), mock.patch(f"{__name__}.maybe_die"):
                self.accelerated(guarded=True)

        with mock.patch.object(self, "options", {"ranks": 1}):
            self.assertRaisesRegex(tributary.Refused, r"would end if it took the lead: .*init_trackers\(\) in every process", follow)

    def test_log_level_and_bars_follow_the_lead(self):
        own = logging.getLogger("script")

        class Notes(transformers.TrainerCallback):
            def on_step_begin(self, args, state, control, **_):
                maybe_die(state.global_step, state.is_world_process_zero)
                with transformers.logging.tqdm(total=1, file=io.StringIO()) as bar:
                    append((state.is_world_process_zero, own.level, transformers.logging.get_verbosity(), not bar.disable))

        def script():
            transformers.logging.disable_default_handler()
            transformers.logging.enable_progress_bar()
            transformers.logging.set_verbosity_info()  # The examples of transformers begin like this.
            args = llama.arguments("out", max_steps=4)
            own.setLevel(args.get_process_log_level())
            llama.Trainer(model, args, train_dataset=llama.examples(), data_collator=llama.collate, callbacks=[Notes()],
                          job="levels", ranks=2, job_options={"settings": {"workers": 2}}).train()

        model = llama.llama()
        self.take_over(script)
        self.assertEqual(set(self.log()), {"(True, 20, 20, True)", "(False, 30, 30, False)"})

    def test_a_warning_starts_below_a_bar(self):
        console = io.StringIO()
        with mock.patch.object(logging.getLogger("tributary"), "handlers", [logging.StreamHandler(console)]):
            with tqdm.tqdm(total=2, file=console, disable=False):
                logging.getLogger("tributary").warning("news")
        self.assertIn("]\nnews\n", console.getvalue())

    def test_callbacks_of_trainer(self):
        class Opens(transformers.TrainerCallback):
            def on_train_begin(self, args, state, control, **_):
                if state.is_world_process_zero:
                    append("opened")

        class Kills(transformers.TrainerCallback):
            def on_train_begin(self, args, state, control, **_):
                self.steps = state.max_steps

            def on_step_begin(self, args, state, control, **_):
                maybe_die(state.global_step, state.is_world_process_zero)

        def script():
            llama.Trainer(model, llama.arguments("out", max_steps=4), train_dataset=llama.examples(), data_collator=llama.collate,
                          callbacks=[Opens(), Kills()], job="trainer", ranks=2, job_options={"settings": {"workers": 2}}).train()

        model = llama.llama()
        self.assert_warned(self.take_over(script), "on_train_begin of Opens, which")
        self.assertEqual(self.log(), ["opened"])

    @long
    def test_loggers_of_lightning(self):
        class Lazy(lit.pl.loggers.Logger):
            """It opens its log as the loggers for TensorBoard and Weights & Biases do."""

            name, version = "lazy", 0
            experiment = property(lit.pl.loggers.logger.rank_zero_experiment(lambda self: open("log.txt", "a")))

            def log_hyperparams(self, params):
                pass

            @lit.pl.utilities.rank_zero_only
            def log_metrics(self, metrics, step):
                self.experiment.write(f"{step}\n")

        def at(module):
            maybe_die(module.global_step, module.trainer.is_global_zero)
            module.log("x", 1.0)

        def script():
            loggers = [lit.pl.loggers.CSVLogger(".", flush_logs_every_n_steps=1), Lazy()]
            trainer = lit.trainer(".", logger=loggers, max_steps=STEPS)
            tributary.lightning.adopt(trainer, "lightning", **self.options).fit(lit.Module(at=at))

        self.assertEqual(self.take_over(script), [])
        rows = [row for path in self.dir.rglob("metrics.csv") for row in csv.DictReader(path.read_text().splitlines())]
        self.assertEqual([{row["step"] for row in rows}, set(self.log())], [set(map(str, range(STEPS)))] * 2)

    @long
    def test_log_of_the_manual(self):
        def script():
            model = network()
            opt = self.wrap(model, steps=STEPS, **self.options)

            def train_step(batch):
                maybe_die(opt.version, opt.leads)
                self.turn(opt, model, batch[0])
                return torch.ones(())

            code = re.search(r"## Logs\n.*?```python\n(.*?)```", PAGE.read_text(), re.S)[1]
            exec(code, {"opt": opt, "dataset": numbered(64), "train_step": train_step})

        self.assertEqual(self.take_over(script), [])
        self.assertEqual([int(line.split()[0]) for line in self.log()], list(range(1, STEPS + 1)))
