"""Runs every script of examples/pytorch and examples/tutorial through a kill and a stop, and compares its warnings.

The processes are forked with the variables of `tributary run`, since each start would otherwise import torch and
transformers. A new example needs a row in `RUNS`.
"""

import contextlib
import itertools
import logging
import multiprocessing
import os
import pathlib
import re
import runpy
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
import unittest
from typing import NamedTuple
from unittest import mock

import torch

import tributary
from cluster import HANG_SECONDS, PS, Cluster, long, until
from test_loss_examples import ENVIRONMENT, EXAMPLES, with_transformers
from test_preference_scripts import DIFFUSION, POINTS, REWARDS
from tributary._loop.loop import Loop

KILL, STOP, STEPS = 2, 4, 10
TOYS = shlex.quote(str(EXAMPLES.parent / "papers/pytorch"))
SHORT = f"--steps {STEPS}"
LM = f"{SHORT} --model random --max-answer 4 --batch 2"
SUMS = f"{LM} --data sums.jsonl --reward rewards.py:no_plus"

USUAL = [r"resuming at step \d+"]


class Run(NamedTuple):
    arguments: str = ""
    processes: int = 2
    expects: tuple = ()  # patterns of further warnings
    shortened: bool = False  # whether the test cuts the script's jobs short, because no option does
    group: bool = False  # whether the processes are one worker, as under torchrun


COMPARISON = Run(processes=1, shortened=True)
RUNS = {
    "accelerated": Run(),
    "antidote": COMPARISON,
    "cell_search": COMPARISON,
    "deepfm": Run("--examples 2000 --batch 64"),
    "diffusion_seppo": Run(f"{DIFFUSION} --steps {2 * STEPS} --iterations 2"),
    "diffusion_steps": Run(f"{DIFFUSION} {SHORT} --scorer points.py:Scorer --scorer-steps {STEPS} --scorer-lr 0.1"),
    "digits": Run(),
    "grpo": Run(),
    "igb": Run("--epochs 3 --epoch-steps 4", processes=1, expects=("store= may lack the update",)),  # It has its own batches.
    "in_context": Run(f"{SHORT} --tasks 4 --length 4", processes=1),
    "llama_fsdp": Run(shortened=True, group=True),
    "lm_acecoder": Run("ACECODER " + SHORT),
    "lm_discover": Run(f"{LM} --data topics.jsonl --propose {TOYS}/toy_rewards.py:scripted --fitness {TOYS}/toy_rewards.py:fitness --rounds 2 --output found",
                       processes=1),
    "lm_grpo": Run(SUMS),
    "lm_preferences": Run(f"{LM} --data topics.jsonl --held-out topics-held-out.jsonl"),
    "lm_samplers": Run(f"{SHORT} --text {shlex.quote(__file__)} --pretrain 1 --samplers 1", processes=1),
    "lm_steps": Run(f"{SUMS} --batch 32 --step-end word --reward-steps {STEPS}"),
    "lm_tasks": Run(f"{LM} --tasks {TOYS}/toy_rewards.py:tasks"),
    "lm_values": Run(f"{LM} --batch 25 --data prompts.jsonl --held-out first.jsonl --reward rewards.py:no_plus --strengths 1 --output guided"),
    "meta_discount": COMPARISON,
    "pareto_da": COMPARISON,
    "ppo": Run("--env signs.py:Signs --rollouts 3 --rollout-steps 16 --epochs 2 --minibatches 2"),
    "quickstart": Run(),
    "rate_control": COMPARISON,
    "rationales": Run(f"{SHORT} --data reviews.jsonl --held-out reviews-held-out.jsonl --models 2 --samples 10"),
    "rl4co": Run(SHORT),
    "slow": Run("--pause 0", shortened=True),
    "train": Run(),
    "trainer": Run(),
    "voice_moe": Run(f"{SHORT} --data {shlex.quote(str(EXAMPLES.parents[1]))}/examples/data/digits.csv.gz", processes=1),
}
FILES = {path.stem: path for folder in (EXAMPLES, EXAMPLES.parent / "tutorial") for path in folder.glob("*.py")}


def write_inputs():
    import toy_language
    import toy_reviews
    import toy_rewards

    for name, text in {"points.py": POINTS, "rewards.py": REWARDS, "signs.py": ENVIRONMENT}.items():
        pathlib.Path(name).write_text(text)
    x = torch.randn(2, 64, 2, generator=torch.Generator().manual_seed(0))
    torch.save({"chosen": x[0] + 2, "rejected": x[1]}, "points.pt")
    toy_language.prepare("random", toy_language.taught_sum, 0)
    toy_rewards.write_prompts()
    toy_reviews.prepare(held_out=10)


def arguments_of(run):
    if "ACECODER" not in run.arguments:
        return shlex.split(run.arguments)
    import toy_programs

    toy_programs.acecoder()  # This pretrains its two models.
    return shlex.split(run.arguments.replace("ACECODER", toy_programs.ARGUMENTS))


def shorten():
    import comparison

    wrap = tributary.wrap
    tributary.wrap = lambda *args, **options: wrap(*args, **{**options, "steps": STEPS})
    comparison.over_seeds = lambda experiment: experiment(1)


def end_group(pid):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(pid, signal.SIGKILL)


class Trial:
    """One example on a cluster of its own. The first job of its script is disturbed."""

    def __init__(self, name, cluster):
        self.name, self.run, self.cluster = name, RUNS[name], cluster
        self.dir = pathlib.Path(cluster.dir.name)
        self.arguments = arguments_of(self.run)
        self.starts = 0

    def disturb(self, loop):
        """Runs before each push of rank 0."""
        job = loop.member.job
        killed = self.dir / f"killed-{loop.member.site.me}"
        if loop.due.step == KILL and not killed.exists():
            killed.touch()
            loop.member.site.any(True)
            os.killpg(0, signal.SIGKILL)
        if loop.due.step == STOP and loop.member.session and not (self.dir / "stopped").exists():
            (self.dir / "stopped").write_text(job)
            subprocess.Popen([PS, "stop", job])
            until(lambda: any(decision["kind"] == "stop" for decision in self.cluster.decisions(job)))

    def process(self, index, count, port):
        os.setpgrp()
        output = os.open(self.dir / "output", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        for stream in 1, 2:
            os.dup2(output, stream)
        logging.getLogger("tributary").addHandler(logging.FileHandler(self.dir / "warnings"))
        os.environ.update(TRIBUTARY_NATS=self.cluster.nats, TRIBUTARY_JOB="example", TRIBUTARY_RUN_FOLDER=str(self.dir))
        if self.run.group:
            os.environ.update(RANK=str(index), WORLD_SIZE=str(count), MASTER_ADDR="127.0.0.1", MASTER_PORT=str(port),
                              GLOO_SOCKET_IFNAME=socket.if_indextoname(1))
        else:
            os.environ.update(TRIBUTARY_RUN="own", TRIBUTARY_RANKS=str(self.run.processes), TRIBUTARY_LOCAL_RANK=str(index),
                              TRIBUTARY_LOCAL_WORLD_SIZE=str(count))
        if self.starts:
            os.environ["TRIBUTARY_RUN_RESTARTED"] = "1"
        if self.run.shortened:
            shorten()
        torch.seed()  # A forked process would otherwise hide a missing seed.
        push = Loop.push

        def disturbed(loop, *args):
            if loop.due.rank == 0:
                self.disturb(loop)
            push(loop, *args)

        sys.argv = [str(FILES[self.name]), *self.arguments]
        with mock.patch.object(Loop, "push", disturbed):
            runpy.run_path(sys.argv[0], run_name="__main__")

    def launch(self, count):
        """Runs the script until all its processes have ended, and returns their exit codes."""
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        processes = [multiprocessing.get_context("fork").Process(target=self.process, args=(i, count, port)) for i in range(count)]
        with contextlib.ExitStack() as stack:
            for process in processes:
                process.start()
                stack.callback(end_group, process.pid)
            until(lambda: not any(process.is_alive() for process in processes), 3 * HANG_SECONDS)
        self.starts += 1
        return [process.exitcode for process in processes]

    def read(self, name):
        return (self.dir / name).read_text() if (self.dir / name).exists() else ""


class Table(unittest.TestCase):
    def test_every_script_has_a_row(self):
        sources = "".join(path.read_text() for path in FILES.values())
        imported = set(re.findall(r"^(?:import|from) (\w+)", sources, re.M))
        self.assertEqual(FILES.keys() - imported - {"plain"}, set(RUNS))


@long
@with_transformers
class Examples(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.addClassCleanup(os.chdir, os.getcwd())
        os.chdir(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="tributary-")))
        write_inputs()

    def check(self, name):
        cluster = Cluster()
        self.addCleanup(cluster.close)
        trial = Trial(name, cluster)
        run = trial.run
        worker = run.processes if run.group else 1
        self.assertIn(-signal.SIGKILL, trial.launch(run.processes), trial.read("output"))
        if worker == run.processes:  # Otherwise the other process has taken over.
            trial.launch(worker)
        self.assertTrue(trial.read("stopped"), trial.read("output"))
        cluster.ps("resume", trial.read("stopped"))
        self.assertEqual(trial.launch(worker), [0] * worker, trial.read("output"))
        warnings = trial.read("warnings").splitlines()
        resumed = [int(step) for step in re.findall(r"resuming at step (\d+)", trial.read("warnings"))]
        self.assertGreaterEqual(max(resumed, default=0), STOP, warnings)
        expected = re.compile("|".join([*USUAL, *run.expects]))
        self.assertFalse(list(itertools.filterfalse(expected.search, warnings)))
        if name == "train":  # The tutorial's script passes store=.
            self.assertNotIn("store=", trial.read("warnings"))


for _name in RUNS:
    setattr(Examples, f"test_{_name}", lambda self, name=_name: self.check(name))
