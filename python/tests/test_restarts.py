"""What a loop gets and hears after a restart, a rollback or with several ranks: store=, and the checks of rates and gradients."""

import collections
import copy
import itertools
import math
import multiprocessing
import unittest

import numpy as np
import torch
from torch.optim import lr_scheduler

import cluster
import tributary
from test_differential import State
from test_epochs import Jobs, flat, loss_of, network, numbered, side_by_side, warnings
from tributary._loop.objects import load_state, save_states


class Loops(Jobs):
    def train(self, opt, model, until=None, before=lambda: None, after=lambda: None, epoch_end=lambda: None):
        """Trains in epochs of 3 steps, leaves at the step `until`, and returns opt.version of each iteration."""
        versions = []
        for _, batches in opt.epochs(numbered(12 * opt.ranks), 4, seed=0):
            for x, _ in batches:
                if opt.version == until:
                    opt.close()
                    return versions
                versions.append(opt.version)
                self.turn(opt, model, x * (before() or 1))
                after()
            epoch_end()
        return versions


class Store(Loops):
    def counting(self, job, until=None, at=lambda opt: None, steps=9, **options):
        """Returns the result of a loop that changes its state before and after step() and after each epoch, and its iterations."""
        model, state, total = network(), State(before=0, after=0, epochs=0), torch.zeros(())
        opt = self.wrap(model, job, steps=steps, ranks=2, store={"state": state, "tensors": iter([total])}, **options)

        def before():
            at(opt)
            state.before += 1
            return 1 + (state.before + state.after + state.epochs + float(total)) / 100

        def after():
            state.after += 1
            total.add_(1)

        versions = self.train(opt, model, until, before, after, lambda: setattr(state, "epochs", state.epochs + 1))
        return ([*vars(state).values(), float(total)], flat(model).tolist()), versions

    def test_restart_replays_one_iteration(self):
        with warnings() as lines:
            calm, _ = self.counting("calm")
            runs = [self.counting("restarted", until) for until in (1, 3, 4, None)]
        self.assertEqual([versions[:3] for _, versions in runs], [[0, 0], [0, 1, 1], [2, 3, 3], [3, 4, 4]])
        self.assertEqual((calm[0], runs[-1][0], lines), ([9, 9, 3, 9], calm, []))

    def test_rollbacks(self):
        def fail_once(opt):
            if opt.version == 7 and not failed:
                failed.append(True)
                self.cluster.kill("ps-1")
                self.cluster.serve("ps-1")

        calm, _ = self.counting("calm")
        for checkpoint in 0, 3, 4:
            with self.subTest(checkpoint):
                failed = []
                if checkpoint:
                    self.counting(checkpoint, checkpoint)
                    job = f"test-rollbacks-{checkpoint}"
                    self.cluster.ps("stop", job)
                    self.cluster.ps("resume", job)
                result, versions = self.counting(checkpoint, at=fail_once)
                self.assertEqual((result, min(versions[versions.index(7):])), (calm, max(0, checkpoint - 1)))

    def test_extended_and_finished_job(self):
        self.counting("", steps=3)
        (state, weights), versions = self.counting("", steps=6)
        self.assertEqual((state[:2], versions[:4]), ([6, 6], [3, 3, 3, 4]))
        self.assertEqual(self.counting("", steps=6), (([6, 5, state[2] - 1, 5], weights), []))  # as in the last step()
        model = network()
        tributary.load("test-extended-and-finished-job", model, nats=self.cluster.nats)
        self.assertEqual(flat(model).tolist(), weights)

    def test_stop_during_the_replay(self):
        self.counting("", 4)
        self.counting("", at=lambda opt: opt.stop())
        self.assertEqual(tributary.load("test-stop-during-the-replay", network(), nats=self.cluster.nats), 4)

    def test_new_leader_inherits_the_state(self):
        def run(model):
            state = State(validations=0)
            opt = self.wrap(model, steps=9, ranks=2, store=state, settings={"workers": 2})
            self.train(opt, model, 5 if opt.leads else None, epoch_end=lambda: setattr(state, "validations", state.validations + opt.leads))
            counts.append(state.validations)

        counts = []
        side_by_side(run)
        self.assertEqual(sorted(counts), [1, 3])

    def test_replay_repeats_the_validation(self):
        def run(job, until=None):
            model = network()
            opt = self.wrap(model, job, steps=9, store=State())
            plateau = lr_scheduler.ReduceLROnPlateau(opt, patience=0)
            self.train(opt, model, until, epoch_end=lambda: plateau.step(1.0))
            return flat(model).tolist()

        with warnings() as lines:
            run("restarted", 6)
            self.assertEqual((run("restarted"), lines), (run("calm"), []))

    def test_plateau_beside_another_scheduler(self):
        model = network()
        opt = self.wrap(model, steps=9)
        plateau, by_step = lr_scheduler.ReduceLROnPlateau(opt), lr_scheduler.ExponentialLR(opt, 0.9)
        with self.assertRaisesRegex(tributary.Refused, "ReduceLROnPlateau beside another scheduler"):
            self.train(opt, model, after=by_step.step, epoch_end=lambda: plateau.step(1.0))

    def test_value_that_stops_travelling(self):
        model, state = network(), {"last": None}
        opt = self.wrap(model, steps=9, store=state)
        with self.assertRaisesRegex(tributary.Refused, r"store\['last'\] has a .*unstored-value"):
            self.train(opt, model, after=lambda: state.update(last=print))

    def test_types_survive(self):
        values = dict(pair=(1, None), by_number=collections.Counter([3, 3]), best=math.inf, recent=collections.deque([0.1], 2), seen={1}, raw=b"a",
                      half=torch.ones(2, dtype=torch.bfloat16), count=torch.tensor(2**40 + 1), array=np.eye(2), scalar=np.float32(2), type={(1, 2): []})
        other = State()
        load_state(other, save_states([State(**values)])[0], torch.device("cpu"))
        self.assertEqual(repr(vars(other)), repr(values))

    def test_mistakes(self):
        for store, text in ((State(bank=np.zeros(99999)), r"State.state_dict\(\)\['bank'\] is too large"), (State(log=[0.5] * 99999), "too large"),
                            (State(f=lambda: 0), r"\['f'\] has a function"), ([0], "has a int")):
            with self.assertRaisesRegex(tributary.Invalid, text):
                self.wrap(network(), store=store)
        model, state = network(), State()
        opt = self.wrap(model, steps=3, ranks=2, store=state)
        self.train(opt, model, 2)
        other = self.wrap(model, "by-rank", steps=3, ranks=2, store=state)
        with self.assertRaisesRegex(tributary.Refused, "State in store= differs between the ranks"):
            self.train(other, model, before=lambda: setattr(state, "rank", other.unit[0]))
        with self.assertRaisesRegex(tributary.Invalid, "the same objects"):
            self.wrap(model, steps=3, ranks=2, store=[state, State()])


class Rates(Loops):
    def test_rates_that_depend_on_the_process(self):
        cases = {"jump": ({}, "step 4 had the learning rate 0.008, and this process computes 0.04 for the next step"),
                 "replay": ({"store": State()}, "step 4 had the learning rate 0.008, and this process computes 0.04"),
                 "ranks": ({"ranks": 2}, "step 0 had the learning rate 0.04, and this process computes 0.02")}
        for (name, (options, text)), sound in itertools.product(cases.items(), (False, True)):
            with self.subTest(name, sound=sound), warnings() as lines:
                for until in (None,) if name == "ranks" else (5, None):
                    model, count = network(), itertools.count()
                    opt = self.wrap(model, f"{name}{sound}", steps=9, **options)
                    self.train(opt, model, until, lambda: opt.param_groups[0].update(lr=0.04 / (1 + (opt.version if sound else next(count)))))
                self.assert_warned(lines, *[text] * (not sound))

    def test_restart_where_the_decay_begins(self):
        rates = [0.01, 0.04, 0.04, 0.04, 0.04, 0.03, 0.02, 0.01, 0.0]
        for sound in False, True:
            with warnings() as lines:
                for until in 5, None:
                    model, count = network(), itertools.count()
                    opt = self.wrap(model, sound, steps=9)
                    self.train(opt, model, until, lambda: opt.param_groups[0].update(lr=rates[opt.version if sound else next(count)]))
            self.assert_warned(lines, *["computes 0.01 for the next step"] * (not sound))

    def test_warm_up_in_the_first_epoch(self):
        def run(job, until=None, length=2, ranks=2, decays=True):
            model = network()
            opt = self.wrap(model, job, steps=12, ranks=ranks)
            decay = lr_scheduler.StepLR(opt, 1, 0.5) if decays else None
            for epoch, batches in opt.epochs(numbered(12 * ranks), 4, seed=0):
                warm_up = lr_scheduler.LinearLR(opt, 0.25, total_iters=length) if epoch == 0 else None
                for x, _ in batches:
                    if opt.version == until:
                        return opt.close()
                    self.turn(opt, model, x)
                    if warm_up:
                        warm_up.step()
                if decay:
                    decay.step()
            return flat(model).tolist()

        with warnings() as lines:
            for i, options in enumerate(({}, {"ranks": 1, "decays": False})):
                for until in 1, 7:
                    run(i, until, **options)
                self.assertEqual(run(i, **options), run(f"calm{i}", **options))
            self.assertEqual(lines, [])
        with self.assertRaisesRegex(tributary.Refused, "does not step its scheduler"):
            run("unfinished", length=9)  # A restart in a later epoch would have the full rate.

    def test_rates_loaded_before_wrap(self):
        """They do not change the job's settings, so its tables keep their rates."""
        def run(job, tables, saved=(), until=None, **options):
            model = torch.nn.ModuleList([network(), *(tributary.Embedding(4) for _ in range(tables))])
            groups = [{"params": [*model[0][0].parameters(), *model[1:2].parameters()]}, {"params": model[0][2].parameters(), "lr": 0.02}]
            plain = [torch.optim.SGD(groups, lr=0.05), *(torch.optim.SparseAdam(list(m.parameters()), lr=0.03) for m in model[2:])]
            for optimizer, state in zip(plain, saved):
                optimizer.load_state_dict(state)
            opt = tributary.wrap(model, plain, f"{job}-{tables}", steps=6, nats=self.cluster.nats, **options)
            for x, ids in itertools.islice(opt.loader(numbered(8), 4, seed=0), until):
                for group, base in zip(opt.param_groups, (0.05, 0.02, 0.03)):
                    group["lr"] = base / (1 + opt.version)
                opt.zero_grad()
                opt.step(lambda: loss_of(model[0], x + sum(table(ids) for table in model[1:])).backward())
            opt.close()
            return flat(model[0]).tolist(), [optimizer.state_dict() for optimizer in plain]

        for tables, options in (2, {}), (0, {"rule": "sam"}):
            with self.subTest(options), warnings() as lines:
                _, saved = run("loaded", tables, until=3, **options)
                self.assertEqual((run("loaded", tables, saved, **options)[0], lines), (run("unloaded", tables, **options)[0], []))

    def test_schedulers_loaded_before_wrap(self):
        """The script's own checkpoint may be older than the job's, or newer."""
        def run(job, kinds, saved=None, until=None, **options):
            model, checkpoints = network(), {}
            plain = torch.optim.SGD(model.parameters(), lr=0.05)
            by_step = [lr_scheduler.CosineAnnealingWarmRestarts(plain, 2, 2)] if "step" in kinds else []
            by_epoch = [lr_scheduler.StepLR(plain, 1, 0.7)] if "epoch" in kinds else []
            for part, state in zip([plain, *by_step, *by_epoch], saved or ()):
                part.load_state_dict(state)
            opt = tributary.wrap(model, plain, f"{kinds}-{job}", steps=12, nats=self.cluster.nats, **options)
            self.addCleanup(opt.close)
            self.train(opt, model, until, lambda: checkpoints.update({opt.version: copy.deepcopy([x.state_dict() for x in (plain, *by_step, *by_epoch)])}),
                       lambda: [s.step() for s in by_step], lambda: [s.step() for s in by_epoch])
            return flat(model).tolist(), checkpoints

        for kinds, options in ("step", {}), ("epoch", {}), ("step-epoch", {"store": State()}):
            with self.subTest(kinds), warnings() as lines:
                calm, checkpoints = run("calm", kinds, **options)
                for saved, until in (None, 4), (9, 7), (3, 10), (10, None):
                    resumed, _ = run("resumed", kinds, checkpoints.get(saved), until, **options)
                self.assertEqual((resumed, lines), (calm, []))


def clip(model):
    torch.nn.utils.clip_grad_norm_(model.parameters(), 1e9)


def halve(model):
    next(model.parameters()).grad.data.mul_(0.5)


def normalize(model):
    grad = next(model.parameters()).grad
    grad.data.div_(grad.norm())


class Gradients(Loops):
    def hears(self, job, change, scaler=None, model=None, ranks=2):
        """Returns how many lines name a changed gradient in a loop that accumulates two passes."""
        model = model or network()
        opt = self.wrap(model, job, steps=2, ranks=ranks)
        with warnings() as lines:
            try:
                for x, _ in opt.loader(numbered(16), 4, seed=0):
                    opt.zero_grad()
                    for part in x.split(2):
                        (scaler.scale(loss_of(model, part)) if scaler else loss_of(model, part)).backward()
                    scaler and scaler.unscale_(opt)
                    change(model)
                    (scaler.step(opt), scaler.update()) if scaler else opt.step()
            except tributary.Refused as refusal:
                lines.append(str(refusal))
        return sum("changes the gradient" in line for line in lines)

    def test_changes(self):
        self.assertEqual([self.hears(i, change) for i, change in enumerate((flat, clip, halve, normalize))], [0, 0, 0, 1])
        self.assertEqual(self.hears("alone", normalize, ranks=1), 0)

    @unittest.skipUnless(hasattr(torch.amp, "GradScaler"), "NOT RUN: this torch has no scaler for the CPU")
    def test_changes_beside_a_scaler(self):
        self.assertEqual([self.hears(i, change, torch.amp.GradScaler("cpu", 1000.0)) for i, change in enumerate((flat, clip, halve, normalize))], [0, 0, 0, 1])

    @unittest.skipUnless(hasattr(torch.amp, "GradScaler"), "NOT RUN: this torch has no scaler for the CPU")
    def test_a_rank_that_is_always_dropped(self):
        for job, scale, bad, examples, warns in (("scaler", 4.0, range(2, 99), 1, True), ("always", 4.0, range(99), 1, True),
                                                 ("setting", None, range(2, 99), 1, True), ("recovers", 4.0, {*range(99)} - {49}, 1, False),
                                                 ("empty", 4.0, range(99), 0, False), ("first-scale", 2.0**120, range(53), 1, False)):
            with self.subTest(job), warnings() as lines:
                model, scaler = network(), torch.amp.GradScaler("cpu", scale or 1, enabled=bool(scale))
                opt = self.wrap(model, job, steps=55, ranks=1 + warns, settings={} if scale else {"on_bad": "null"})
                try:
                    for x, _ in opt.loader(numbered(16), 4, seed=0):
                        rank, step = opt.unit
                        opt.zero_grad()
                        scaler.scale(loss_of(model, x) * (math.nan if rank == opt.ranks - 1 and step in bad else 1)).backward()
                        scaler.step(opt, examples=examples)
                        scaler.update()
                except tributary.Refused as refusal:
                    lines.append(str(refusal))
                self.assertEqual(opt.ended, not (warns and scale))
                self.assert_warned([line for line in lines if "finite" in line], *["the last 50 gradients of rank 1 in "] * warns)

    def member(self, index, results):
        torch.distributed.init_process_group("gloo", f"file://{self.cluster.path('group')}", rank=index, world_size=2)
        from torch.distributed.fsdp import fully_shard
        kinds = [torch.nn.parallel.DistributedDataParallel, fully_shard]
        results.put({tuple(self.hears(f"{i}{change.__name__}", change, model=kind(network())) for change in (id, normalize)) for i, kind in enumerate(kinds)})

    def test_averaging_in_a_group_is_no_change(self):
        fork = multiprocessing.get_context("fork")
        results = fork.Queue()
        for index in range(2):
            process = fork.Process(target=self.member, args=(index, results))
            process.start()
            self.addCleanup(process.join)
            self.addCleanup(process.kill)
        self.assertEqual([results.get(timeout=120) for _ in range(2)], [{(0, 1)}] * 2)

    def test_step_without_backward_is_no_step(self):
        """A computed gradient of zero at rate 0 is one."""
        model, versions = network(), []
        opt = self.wrap(model, steps=5)
        opt.param_groups[0]["lr"] = 0.0
        for x, _ in itertools.islice(opt.loader(numbered(16), 4, seed=0), 9):
            versions.append(opt.version)
            opt.zero_grad(set_to_none=True)
            (0 * loss_of(model, x)).backward()
            opt.step()
            for p in model.parameters():
                p.grad = torch.zeros_like(p)
            opt.step()
        self.assertEqual(versions, [0, 1, 2, 3, 4])


class Ends(Jobs):
    def test_state_of_a_job_that_ends_after_a_rollback(self):
        """Another process ends the job before this one has heard of the rollback."""
        def join(worker):
            options = dict(rule="sgd", lr=0.1, momentum=0.5, steps=9, ranks=1, settings={"checkpoint": {"every": 2}})
            return tributary.join("ended", {"w": np.ones(2)}, nats=self.cluster.nats, worker=worker, **options)

        def await_decision(kind, count=1):
            cluster.until(lambda: [d["kind"] for d in self.cluster.decisions("ended")].count(kind) >= count)

        with join("slow") as slow:
            while slow.pull().step < 2:
                slow.push(0, {"w": np.ones(2)})
            await_decision("cut")
            self.cluster.kill("ps-1")
            self.cluster.serve("ps-1")
            await_decision("begin", 2)
            with join("other") as other:
                other._finish(2)
                await_decision("finish")
            self.assertRaises(tributary.Done, slow.pull)
            state, updates = slow.slot(slow.slots[0])
            self.assertEqual((state["w"].tolist(), updates), ([1.5, 1.5], 2))


if __name__ == "__main__":
    unittest.main()
