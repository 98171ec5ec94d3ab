"""Drawn training scripts give the result of plain torch, with two processes and after a kill, or are refused.

Each draw runs three times: as a job, as a job with a kill, and in plain torch on the batches that the job has logged. Its weights and
saved files must agree, and no warning excuses a difference. Processes are forked from this one, which has imported torch.
TRIBUTARY_DRAWS="0:20 82" chooses the seeds; TRIBUTARY_SOAK=1 runs 300.
"""

import contextlib
import copy
import gc
import io
import itertools
import json
import logging
import multiprocessing
import os
import pathlib
import random
import re
import signal
import tempfile
import traceback
import unittest
import warnings

import torch
from torch import nn, optim

import idioms
import keepers
import tributary
from cluster import HANG_SECONDS, LONG, SOAK, Cluster, until
from tributary._wrap import wrapping  # noqa: F401 (the forked processes must not import it each)
from tributary._launch.last_leader import LastLead

torch.set_num_threads(1)
optim.SGD([torch.zeros(1)], lr=1)  # in torch 2 the first optimizer imports for seconds
TOLERANCE = 1e-5
BFLOAT16_TOLERANCE = 2e-3  # weights that differ in their last bit may round to different bfloat16 numbers
# What a sound script may hear. The state of mixed rules stays on the servers.
NEWS = ("resuming at step|changes steps from|every process runs the optimizer|has already finished|evaluation is not divided|and this loop ends|"
        "state_dict.. is without optimizer state")


class Centre(nn.Module):
    """Subtracts a running mean, which it assigns anew."""

    def __init__(self, mean):
        super().__init__()
        self.register_buffer("mean", mean)

    def forward(self, x):
        before = 0 if self.mean is None else self.mean
        if self.training:
            self.mean = 0.5 * before + 0.5 * x.detach().float().mean(0)
        return x - before


class Net(nn.Module):
    teaches = False

    def __init__(self):
        super().__init__()
        self.body, self.norm, self.head = nn.Linear(4, 6, bias=False), nn.Identity(), nn.Linear(6, 2)
        self.register_buffer("temperature", torch.ones(()))

    def extra(self, hidden):
        return 0

    def forward(self, x, numbers):
        hidden = self.norm(self.body(x).float()).tanh()
        target = x[:, :2] + (self.ema(hidden).detach() if self.teaches else 0)
        return (self.head(hidden) / self.temperature - target).pow(2).mean() + self.extra(hidden)


class State:
    """Variables of a loop, as store= takes them."""

    def __init__(self, **values):
        self.load_state_dict(values)

    def state_dict(self):
        return dict(vars(self))

    def load_state_dict(self, values):
        vars(self).update(values)


def validate(model):
    with torch.no_grad():
        loss = float(model.eval()(torch.eye(4), None))
    model.train()
    return loss


def own_batches(opt, data, accumulate):
    while not opt.ended:
        for _ in range(accumulate):
            opt.seed_unit()
            yield data[torch.randint(len(data), (idioms.SIZE,), generator=torch.Generator().manual_seed(torch.initial_seed()))]


class Together:
    """Torch's optimizers as one, with a count of their steps."""

    def __init__(self, optimizers):
        self.optimizers, self.version, self.stopped = optimizers, 0, False

    def step(self):
        self.version += 1
        for o in self.optimizers:
            o.step()

    def zero_grad(self, **options):
        for o in self.optimizers:
            o.zero_grad(**options)

    def state_dict(self):
        return [o.state_dict() for o in self.optimizers]

    def stop(self):
        self.stopped = True


def data_parallel(model, ranks):
    """Yields each rank's batches. Afterwards gradients and buffers are the means over the ranks, by their examples."""
    start, total = copy.deepcopy(dict(model.named_buffers())), sum(len(x) for batches in ranks for _, x in batches)
    gradients, buffers = {}, {}
    for batches in ranks:
        model.zero_grad(set_to_none=True)
        for name, b in model.named_buffers():
            b.copy_(start[name])
        for i, (seed, x) in enumerate(batches, 1):
            torch.manual_seed(seed)
            yield i, (x, None)
        share = sum(len(x) for _, x in batches) / total
        gradients = {p: gradients.get(p, 0) + share * p.grad for p in model.parameters() if p.grad is not None}
        buffers = {name: buffers.get(name, 0) + share * b.double() for name, b in model.named_buffers()}
    for p, gradient in gradients.items():
        p.grad = gradient
    for name, b in model.named_buffers():
        b.copy_(buffers[name] if b.is_floating_point() else buffers[name].round())


def kill_loaders():
    """Kills the processes of this script's loaders. They watch the fork server, so they would outlive the script."""
    for process in multiprocessing.active_children():
        process.kill()


class Run:
    """One drawn script as a job of two processes. `kill` has the victims, the step, and the side of step() on which they die.
    The victim "leader" is not restarted, so that the other process has to take over.

    With the steps `drill`, this class plays the launcher's part of --drill, and `differs` has its message.
    """

    def __init__(self, case, job, kill=None, drill=None, processes=idioms.RANKS, launch=0):
        self.case, self.job, self.kill, self.drill, self.processes = case, job, kill, drill, processes
        self.differs = ""
        self.folder = pathlib.Path(case.folder, job)
        self.folder.mkdir(exist_ok=launch > 0)
        self.launch = launch
        for file in self.folder.glob("*.result"):
            file.unlink()
        self.running = {self.start(i, first=True): i for i in range(processes)}
        self.kills = 0
        self.away = set()  # the processes that wait for their restart
        try:
            until(self.reap, HANG_SECONDS)
        finally:
            for pid in self.running:
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)
        self.said = "\n".join(self.read("said"))
        self.refusals = self.read("refused")

    def read(self, kind):
        return [json.loads(line) for file in sorted(self.folder.glob(f"*.{kind}")) for line in file.read_text().splitlines()]

    def write(self, kind, value):
        with open(self.folder / f"{os.getpid()}.{kind}", "a") as file:
            print(json.dumps(value), file=file)

    def save(self, name, values):
        (self.folder / f"{name}.saved").write_text(json.dumps(numbers_in(values)))

    def saved(self):
        """Returns what the script has saved last under each name."""
        return {file.stem: json.loads(file.read_text()) for file in self.folder.glob("*.saved")}

    def reap(self):
        """Restarts the processes that were killed, and reports whether all have ended."""
        for pid, index in list(self.running.items()):
            ended, status = os.waitpid(pid, os.WNOHANG)
            if ended:
                del self.running[pid]
                if os.WIFSIGNALED(status):
                    self.kills += 1
                    if not self.kill or "leader" not in self.kill[0]:
                        self.away.add(index)
                elif (self.folder / "differs").exists():
                    self.differs = (self.folder / "differs").read_text()
                    return True
                elif status and not self.read("refused"):
                    raise AssertionError("".join(self.read("error")))
                else:
                    (self.folder / "exited").touch()
        for index in [i for i in self.away if not (self.folder / f"away-{i}").exists()]:
            self.away.remove(index)
            self.running[self.start(index, first=False)] = index
        return not self.running

    def start(self, index, first):
        pid = os.fork()
        if pid:
            return pid
        try:
            multiprocessing.set_forkserver_preload(["torch", "tributary"])  # as the imports of a script in a file do
            os.environ["TRIBUTARY_LOCAL_RANK"] = str(index)
            if not first:
                os.environ["TRIBUTARY_RUN_RESTARTED"] = "1"
                # A launcher tells a process that comes after the end that another one has led and saved.
                LastLead._was_led_elsewhere = lambda _: bool(self.read("result"))
            if self.drill:
                os.environ["TRIBUTARY_LOCAL_WORLD_SIZE"] = str(self.processes)
                os.environ["TRIBUTARY_RUN_DRILL"] = json.dumps({"steps": self.drill, "folder": str(self.folder)})
            self.train(index, first)
            kill_loaders()
            os._exit(0)
        except tributary.Refused as e:
            self.write("refused", str(e))
            os._exit(1)
        except BaseException:
            self.write("error", traceback.format_exc())
            os._exit(1)

    def record_warnings(self):
        handler = logging.Handler()
        handler.emit = lambda record: self.write("said", record.getMessage())
        logging.getLogger("tributary").addHandler(handler)

    def train(self, index, first):
        self.record_warnings()

        def watched(opt, batches):
            for x, numbers in batches:
                if self.kill is None or self.case.has_random_order:
                    self.write("batch", [*reversed(opt.unit), names.get("epoch"), torch.initial_seed(), numbers.tolist()])
                returns = self.kill and self.kill[0] not in ((), ("leader",))
                if returns and first and index not in self.kill[0] and opt.version == self.kill[1] + 1:  # leaves steps for the restarted process
                    with contextlib.suppress(TimeoutError):
                        until(lambda: self.read("back"), 0.5)
                elif not first:
                    self.write("back", True)
                names["sizes"].append(len(x))
                yield x, numbers

        def may_die(opt, side):
            if not first or not self.kill or opt.version < self.kill[1] or side != self.kill[2] or opt.ended:
                return
            if index in self.kill[0] or ("leader" in self.kill[0] and opt.leads and not self.read("died")):
                self.write("died", True)
                kill_loaders()
                os.kill(os.getpid(), signal.SIGKILL)

        common = {"steps": self.case.steps, "ranks": idioms.RANKS, "nats": self.case.nats, "settings": {"workers": self.processes}}
        names = {"job": self.job, "common": common, "watched": watched, "may_die": may_die, "sizes": [], "ACCUMULATE": self.case.names["accumulate"]}
        names.update(save=self.save, launch=self.launch, leave=lambda: (names["opt"].close(), os._exit(0)))
        self.case.execute("job", names)
        if names["opt"].leads and names["opt"].session is not None:
            self.write("result", weights(names["model"]))


def weights(model):
    return numbers_in(model.state_dict().values())


def numbers_in(values):
    return torch.cat([torch.as_tensor(x, dtype=torch.float64).reshape(-1) for x in values]).tolist()


class Case:
    """One draw, or the plain script with the idiom `more`."""

    def __init__(self, seed, nats, folder, more=None):
        self.seed, self.nats, self.folder, self.names = seed, nats, folder, idioms.PLAIN if more else idioms.draw(seed)
        self.more = more or idioms.Idiom()
        self.has_source = more is None  # Without it the job finds no numbers, and a loop's hidden state stays hidden.
        self.has_random_order = self.names.get("seeding") == "loader without a seed"
        self.saved = {}  # by the script for plain torch
        n = self.names["examples"]
        self.data = torch.utils.data.TensorDataset(torch.randn(n, 4, generator=torch.Generator().manual_seed(seed)), torch.arange(n))
        self.epoch = tributary.epoch_steps(n, idioms.SIZE, idioms.RANKS, accumulate=self.names["accumulate"], drop_last="drop_last" in self.names["loop"])
        self.steps = idioms.EPOCHS * self.epoch

    def script(self, side):
        return idioms.script(self.names, side, self.more)

    def execute(self, side, names):
        names.update(torch=torch, nn=nn, optim=optim, lr=optim.lr_scheduler, copy=copy, io=io, tributary=tributary, data=self.data, steps=self.steps, Net=Net,
                     Centre=Centre, validate=validate, own_batches=own_batches, Together=Together, data_parallel=data_parallel,
                     State=State, gc=gc, random=random, itertools=itertools, keepers=keepers, SCORES=keepers.SCORES)
        text, path = self.script(side), "<script>"
        if self.has_source:
            names["__name__"], path = "__main__", f"{self.folder}/{side}-{self.seed}-{os.getpid()}.py"
            pathlib.Path(path).write_text(text)
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # of torch, about a scheduler that steps first
            exec(compile(text, path, "exec"), names)

    def plain(self, log):
        """Returns the weights of plain torch on the logged batches."""
        units = {}
        for step, rank, epoch, seed, numbers in log:
            units.setdefault((epoch, step), {}).setdefault(rank, {})[seed] = self.data.tensors[0][numbers]

        def replay(opt):
            for epoch, steps in itertools.groupby(sorted(units), key=lambda unit: unit[0]):
                if not opt.stopped:
                    yield epoch, ([list(batches.items()) for batches in units[unit].values()] for unit in steps if not opt.stopped)

        self.saved = {}
        names = {"replay": replay, "save": lambda name, values: self.saved.update({str(name): numbers_in(values)})}
        self.execute("torch", names)
        return weights(names["model"])

    def draw_kill(self):
        rng, stopping = random.Random(f"kill {self.seed}"), self.names["stopping"]
        last = {"by the leader": 2 * self.epoch, "at a step": 4}.get(stopping, self.steps)
        step, side = rng.randrange(last), rng.choice(["before", "after"])
        return rng.choice([(0,), (1,), (0, 1), ("leader",)]), step, side

    def run(self, job, kill=None):
        """Runs all launches of the script, and returns the last one."""
        run = Run(self, f"{job}-{self.seed}", kill)
        launches = self.names.get("launches", "one")
        if not run.refusals and (launches == "extended" or (launches != "one" and not run.read("result"))):
            kills = run.kills
            run = Run(self, run.job, kill and (() if kills else kill[0], *kill[1:]), launch=1)
            run.kills += kills
        return run

    def compare(self, run):
        """Compares the weights and the files of a run with those of plain torch, and returns the largest difference."""
        results, plain = run.read("result"), self.plain(run.read("batch"))
        assert len(results) == 1, "one process must lead at the end"
        assert run.saved().keys() == self.saved.keys(), f"the files are {sorted(run.saved())}, and torch has {sorted(self.saved)}"
        pairs = {"the model": (results[0], plain), **{f"the file {name}": (x, self.saved[name]) for name, x in run.saved().items()}}
        gap, name = max((abs(a - b), name) for name, pair in pairs.items() for a, b in zip(*pair))
        assert gap <= (BFLOAT16_TOLERANCE if self.names["autocast"] in ("forward", "whole loop") else TOLERANCE), f"{name} is {gap:.1e} from torch"
        return gap

    def is_refused(self, run):
        for refusal in run.refusals:
            assert any(f'allow=["{finding}"]' in refusal for finding in findings_of(self.names)), refusal
        return bool(run.refusals)

    def check(self):
        """Returns what the draw has shown, or raises AssertionError."""
        calm = self.run("calm")
        if self.is_refused(calm):
            return "refused"
        gap = self.compare(calm)
        advice = [line for line in calm.said.splitlines() if line.startswith("job '") and not re.search(NEWS, line)]
        assert not advice, advice
        killed = self.run("killed", self.draw_kill())
        if self.is_refused(killed):
            return "refused after the kill"
        assert killed.kills, "no process was killed"
        assert not re.search("--drill|changes the gradient|differs between the ranks", killed.said), killed.said
        if self.names["optimizer"] == "two jobs":  # docs/guarantees.md excludes them.
            return "equal without the kill"
        if self.has_random_order:
            self.compare(killed)
        else:
            assert killed.read("result") == calm.read("result"), f"the kill {killed.kill} has changed the model: {killed.said}"
            assert killed.saved() == calm.saved(), f"the kill {killed.kill} has changed the files: {killed.said}"
        return "equal" if gap <= TOLERANCE else "equal within bfloat16"


def findings_of(names):
    """Returns the findings for which a draw may be refused."""
    return [finding for kind, name in names.items() for finding in idioms.idiom_of(kind, name).refused.split()]


def seeds_in(text):
    """Yields the seeds of a list of numbers and ranges FIRST:END."""
    for first, _, end in (part.partition(":") for part in text.split()):
        yield from range(int(first), int(end or int(first) + 1))


class Differential(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close)
        gc.freeze()  # or each process copies the whole heap when it searches for schedulers
        self.addCleanup(gc.unfreeze)

    def case(self, seed=0, more=None):
        return Case(seed, self.cluster.nats, tempfile.mkdtemp(dir=self.cluster.dir.name), more)

    def test_drill_names_hidden_state(self):
        texts = {"unseeded split": "has another batch", "counted warm-up": "has the learning rate 0.002 instead of 0.028, so", "switch that comes later": "",
                 "own generator": "has another gradient of head.bias, so", "left in eval mode": "buffer norm.running_mean"}
        for i, name in enumerate(idioms.HIDDEN if LONG else texts):
            with self.subTest(name):
                run = Run(self.case(more=idioms.HIDDEN[name]), f"hidden-{i}", drill=[13])
                if name == "plateau and decay":  # It needs no drill.
                    self.assertIn("a restart would reset a ReduceLROnPlateau", run.refusals[0])
                    continue
                differs = run.differs
                self.assertEqual(bool(differs), name != "switch that comes later", differs)
                self.assertIn(texts.get(name, "opt.version"), differs)

    def test_store_mends_hidden_state(self):
        """One process with two ranks, two that are drilled at and after an epoch's first step, and a takeover give the same bits."""
        mendable = [name for name, idiom in idioms.HIDDEN.items() if "kept =" in idiom.model + idiom.optimizer]
        for i, name in enumerate(mendable if LONG else ["plateau and decay", "normalizer beside the model"]):
            with self.subTest(name):
                idiom = idioms.HIDDEN[name]
                case = self.case(more=idiom._replace(optimizer=f"{idiom.optimizer}\noptions['store'] = kept"))
                runs = Run(case, f"alone-{i}", processes=1), Run(case, f"drilled-{i}", drill=[12, 15]), Run(case, f"killed-{i}", ((0,), 8, "after"))
                self.assertEqual((runs[1].differs, runs[1].said.count("computes the same")), ("", 2))
                for run in runs:
                    self.assertEqual(run.read("result"), runs[0].read("result"))
                    self.assertNotRegex(run.said, "--drill|lack|differs|resets it")

    def test_saved_state(self):
        """The model, the saved averages and the best weights are torch's: calm, in one process, in a drill and after a takeover."""
        for i, name in enumerate(idioms.STATES if LONG else ["large object", "dictionary"]):
            with self.subTest(name):
                case = self.case(more=idioms.STATES[name])
                calm = Run(case, f"calm-{i}")
                plain = case.plain(calm.read("batch"))
                torch.testing.assert_close((calm.read("result"), calm.saved()), ([plain], case.saved), atol=TOLERANCE, rtol=0)
                self.assertNotIn("job '", calm.said)
                ways = {"alone": {"processes": 1}, "killed": {"kill": (("leader",), 14, "before")}}
                if LONG:
                    ways.update(drilled={"drill": [6, 7]}, late={"drill": [13]}, unsaved={"kill": (("leader",), 10, "after")})
                for way, options in ways.items():
                    run = Run(case, f"{way}-{i}", **options)
                    self.assertEqual((run.differs, run.saved(), run.read("result")), ("", calm.saved(), calm.read("result")), way)
                    self.assertNotRegex(run.said, "--drill|lack|differ|resets it")
                    self.assertEqual("has rejoined" in run.said, "drill" in options, run.said)

    def test_rates_by_hand_beside_a_scheduler(self):
        """Restarts within the warm-up, at its last step and after it keep torch's result."""
        for i, name in enumerate(idioms.BY_HAND if LONG else ["warm-up"]):
            with self.subTest(name):
                case = self.case(more=idioms.BY_HAND[name])
                calm = Run(case, f"calm-{i}")
                torch.testing.assert_close(calm.read("result"), [case.plain(calm.read("batch"))], atol=TOLERANCE, rtol=0)
                drilled = Run(case, f"drilled-{i}", drill=[1, 6, 8, 9, 11, 12] if LONG else [8, 9, 11], processes=1)
                self.assertEqual((drilled.differs, drilled.read("result")), ("", calm.read("result")))
                self.assertNotIn("unless that is intended", drilled.said)

    def test_leader_dies_between_epochs(self):
        """The other process or a restarted one runs the code under `if opt.leads` once, at the right weights."""
        saves = "if leads(): save(f'{epoch} at {version()}', [model.head.weight.data])"
        for i, name in enumerate(idioms.AT_EPOCH_END if LONG else ["stop by the leader"]):
            with self.subTest(name):
                idiom = idioms.AT_EPOCH_END[name]
                case = self.case(more=idiom._replace(epoch_end=f"{saves}\n{idiom.epoch_end}"))
                calm = Run(case, f"calm-{i}")
                for victims in [("leader",), (0, 1)][:1 if name == "decay by hand" else 2]:
                    run = Run(case, f"killed-{i}-{len(victims)}", (victims, 12, "after"))
                    self.assertEqual((run.kills, run.saved(), run.read("result")), (len(victims), calm.saved(), calm.read("result")), run.said)
                    self.assertNotRegex(run.said, "--drill|may lack|differs|resets it|may not have run|cannot follow")

    def test_own_loaders(self):
        for seed, (name, loop) in enumerate(itertools.product(idioms.LOADERS, ("epochs", "loader")) if LONG else [("weighted", "epochs")]):
            with self.subTest(name, loop=loop):
                case = self.case(seed, idioms.LOADERS[name])
                case.names = {**case.names, "loop": loop}
                self.assertEqual(case.check(), "equal")

    def test_sound_draws_pass_the_drill(self):
        for seed in seeds_in(os.environ.get("TRIBUTARY_DRAWS") or ("0:40" if SOAK else "0:6" if LONG else "0:2")):
            names = idioms.draw(seed)
            if not findings_of(names) and names["optimizer"] != "two jobs" and names["launches"] == "one":
                with self.subTest(seed=seed, **names):
                    run = Run(self.case(seed), f"sound-{seed}", drill=[seed % 4])
                    self.assertEqual((run.differs, run.refusals), ("", []))
                    self.assertIn("computes the same", run.said)

    def test_draws(self):
        seeds = os.environ.get("TRIBUTARY_DRAWS") or ("0:300" if SOAK else "0:20" if LONG else "0:2 82 172")
        outcomes = []
        for seed in seeds_in(seeds):
            with self.subTest(seed=seed, **idioms.draw(seed)), tempfile.TemporaryDirectory(prefix="tributary-") as folder:
                outcomes.append(Case(seed, self.cluster.nats, folder).check())
        print({outcome: outcomes.count(outcome) for outcome in sorted(set(outcomes))})


if __name__ == "__main__":
    unittest.main()
