"""The counters and best scores that a job keeps for its loop, and the refusals that go with them.

A script runs undisturbed in plain Python, and as a job with two ranks in one process that leaves and comes back.
test_differential.py draws these habits with real kills.
"""

import argparse
import contextlib
import copy
import gc
import io
import time
import unittest
import weakref
from unittest import mock

import torch

import tributary
from test_epochs import Jobs, flat, loss_of, network, numbered, warnings

SCORES = [0.5, 0.9, 0.8, 0.7]
DATA = numbered(24)  # An epoch has 3 steps.
calls = 0


class Crash(Exception):
    pass


class Stopper:
    bad = 0

    def __init__(self):
        self.best = None

    def __call__(self, score):
        if self.best is None or score > self.best:
            self.best, self.bad = score, 0
        else:
            self.bad += 1


def count_call():
    global calls
    calls += 1


def counting(opt, train):
    global calls
    step, before, best, best_epoch, calls, gain = 0, 0, 0, -1, 0, 1.0
    stopper, state, args = Stopper(), {"n": 0}, argparse.Namespace(scale=1.0)
    top, seen = torch.zeros(()), opt.version

    def advance():
        nonlocal step
        step += 1

    for epoch, batches in opt.epochs(DATA, 4, seed=0):
        gain *= 0.5
        opt.param_groups[0]["lr"] = gain / 10
        for x, _ in batches:
            before += 1
            train(x * (1 + step / 10 + before / 20 + stopper.bad) * args.scale)
            advance()
            count_call()
            state["n"] += 2
            seen += 1
            if step == 5:
                args.scale *= 0.5
        stopper(SCORES[epoch])
        top = max(top, torch.tensor(SCORES[epoch]))
        if opt.leads and SCORES[epoch] > best:
            best, best_epoch = SCORES[epoch], epoch
    return step, before, calls, seen, state["n"], best, best_epoch, stopper.best, stopper.bad, gain, args.scale, round(float(top), 3)


def one_epoch(batches, train, step):
    for x, _ in batches:
        train(x * (1 + step / 10))
        step += 1
    return step


def passing(opt, train):
    step = 0
    for _, batches in opt.epochs(DATA, 4, seed=0):
        step = one_epoch(batches, train, step)
        opt.param_groups[0]["lr"] *= 0.5
    return step


def fetching(opt, train):
    def get_batch():
        return next(batches, (None, None))[0]

    batches, step = iter(opt.loader(DATA, 4, seed=0)), 0
    x = get_batch()
    while step < 12:
        train(x * (1 + step / 10))
        step += 1
        x = get_batch()
    return step


def choosing(opt, train):
    step, best = 0, 0.0
    while not opt.ended:
        if opt.leads and step % 3 == 0 and SCORES[step // 3] > best:
            best, best_step = SCORES[step // 3], step
        rank, at = opt.unit
        train(DATA.tensors[0].view(12, 2, 4)[at, rank].view(-1, 4) * (1 + step / 10))
        step += 1
    return step, best, best_step


def latching(opt, train):
    applied, stage, level, caught_up, decayed, gain, effects = -1, 0, 0, 0, False, 1.0, {}
    step = 0
    for epoch, batches in opt.epochs(DATA, 4, seed=0):
        if epoch != applied:
            applied = epoch
            effects.update(applied=epoch)
        if stage < min(epoch, 1):
            stage += 1
            effects.update(stage=1)
        if epoch > level:
            level = epoch
            effects.update(level=epoch)
        while caught_up < epoch:
            caught_up += 1
            effects.update(caught_up=caught_up)
        for x, _ in batches:
            train(x * (1 + sum(effects.values()) + step) * gain / 10)
            step += 1
            if not decayed and opt.version >= 2:
                decayed = True
                gain *= 0.5
    return step, gain, effects


class Plain:
    """The interface of a job's optimizer for plain torch. A batch has the examples of both ranks."""

    leads, version = True, 0
    ended = property(lambda self: self.version == 12)
    unit = property(lambda self: (slice(2), self.version))

    def __init__(self, model, batches):
        self.inner, self._batches = torch.optim.SGD(model.parameters(), lr=0.05, momentum=0.5), batches
        self.param_groups, self.zero_grad = self.inner.param_groups, self.inner.zero_grad

    def loader(self, *args, **options):
        return [(x, None) for x in self._batches]

    def epochs(self, *args, **options):
        return [(epoch, self.loader()[3 * epoch:3 * epoch + 3]) for epoch in range(4)]

    def step(self):
        self.inner.step()
        self.version += 1


class Scripts(Jobs):
    def launch(self, script, job="", crash_at=None, **options):
        """Returns the script's result and the weights, or None after a crash."""
        def train(x):
            if opt.version == crash_at:
                raise Crash
            self.turn(opt, model, x)

        model = network()
        opt = self.wrap(model, job, **{"steps": 12, "ranks": 2, **options})
        with contextlib.closing(opt), contextlib.suppress(Crash), contextlib.redirect_stderr(io.StringIO()) as self.said:
            return script(opt, train), flat(model)

    def kept(self, script, job="", **options):
        self.launch(script, job, crash_at=1, **options)
        return self.said.getvalue().strip().partition("; the job keeps ")[2]


class Kept(Scripts):
    def plain(self, script):
        def record(opt, train):
            for x, _ in opt.loader(DATA, 4, seed=0) if script is fetching else (x for _, of in opt.epochs(DATA, 4, seed=0) for x in of):
                seen.append(x)
                train(x)

        seen, model = [], network()
        self.launch(record, f"batches-{script.__name__}")
        opt = Plain(model, [torch.cat(pair) for pair in zip(seen[::2], seen[1::2])])
        return script(opt, lambda x: self.turn(opt, model, x)), flat(model)

    def test_restarts_and_ranks_change_nothing(self):
        for script in counting, passing, fetching, choosing, latching:
            with self.subTest(script.__name__), warnings() as lines:
                wanted, calm = self.plain(script), self.launch(script, f"calm-{script.__name__}")
                *_, restarted = (self.launch(script, script.__name__, step) for step in (1, 3, 5, 6, 7, 10, None))
                self.assertEqual((calm[0], restarted[0]), (wanted[0], wanted[0]))
                self.assertEqual([line for line in lines if "this loop ends" not in line], [])
                torch.testing.assert_close(calm[1], wanted[1])
                self.assertTrue(torch.equal(calm[1], restarted[1]))

    def test_first_line_has_the_names_for_keep(self):
        names = "args.scale before best best_epoch calls gain seen state.n step stopper.bad stopper.best top".split()
        self.assertEqual(sorted(self.kept(counting, "found").split(", ")), names)
        self.assertEqual(self.kept(passing, "passed"), "step, one_epoch.step, the learning rate")
        self.assertEqual(self.kept(latching, "latches"), "step")
        calm = self.launch(counting, "calm")
        self.launch(counting, "named", 7, keep=names)
        named = self.launch(counting, "named", keep=names)
        self.assertEqual((named[0], named[1].tolist()), (calm[0], calm[1].tolist()))

    def test_what_belongs_to_the_process(self):
        def script(opt, train):
            total, spent, began, log, history, done, unused = 0.0, 0.0, time.time(), None, [], False, 0
            unused += 1
            for _, batches in opt.epochs(DATA, 4, seed=0):
                total = 0.0
                for x, _ in batches:
                    train(x)
                    total += 1
                    took = time.time() - began
                    spent += took
                    history += [total]
                    if log is None:
                        log = io.StringIO()
                    if total > 9:
                        done = True
            return done

        self.assertEqual(self.kept(script), "")

    def test_budget_of_a_launch(self):
        def script(opt, train):
            done = 0
            for x, _ in opt.loader(DATA, 4, seed=0):
                train(x)
                done += 1
                if done >= 4:
                    break
            return opt.version

        for keep, versions in (None, [4, 4]), ([], [4, 8]):
            self.assertEqual([self.launch(script, f"{keep is None}", ranks=1, keep=keep)[0] for _ in versions], versions)

    def test_edited_setting_has_its_effect(self):
        def script(opt, train):
            gain, gains = first, []
            for x, _ in opt.loader(DATA, 4, seed=0):
                if opt.version == 9:
                    gain *= 0.5
                gains.append(gain)
                train(x)
            return gains[0], gains[-1]

        for first, crash_at in (1.0, 3), (4.0, None):
            result = self.launch(script, crash_at=crash_at)
        self.assertEqual(result[0], (4.0, 2.0))

    def test_only_the_leaders_own_unit_leads_before_its_step(self):
        def script(opt, train):
            step = 0
            for x, _ in opt.loader(DATA, 4, seed=0):
                led.append(step if opt.leads else None)
                is_main = opt.leads
                train(x)
                self.assertTrue(is_main)
                step += 1

        led = []
        for crash_at in 2, None:
            self.launch(script, crash_at=crash_at, steps=3)
        self.assertEqual(led, [0, None, 1, None, 2, None, 2, None])

    def test_new_launch_repeats_the_end_of_an_epoch(self):
        def script(opt, train):
            for epoch, batches in opt.epochs(DATA, 4, seed=0):
                for x, _ in batches:
                    train(x)
                if opt.leads:
                    validate(epoch)

        with warnings():
            for validate in mock.Mock(side_effect=[None, Crash]), mock.Mock():
                self.launch(script)
        self.assertEqual([call.args[0] for call in validate.mock_calls], [1, 2, 3])

    def test_second_job_makes_no_step_in_a_replay(self):
        def script(opt, train):
            critic, step = network(), 0
            other = self.wrap(critic, f"critic-{job}", steps=12, ranks=1, recompute=False)
            with contextlib.closing(other):
                for x, _ in opt.loader(DATA, 4, seed=0):
                    train(x)
                    self.turn(other, critic, x * step / 10)
                    step += 1
            return flat(critic).tolist()

        with warnings():
            results = []
            for job, crash_at in ("calm", None), ("restarted", 5), ("restarted", None):
                results.append(self.launch(script, job, crash_at, ranks=1))
        self.assertEqual(results[0][0], results[2][0])

    def test_mistakes_in_keep(self):
        def own_loop(opt, train):
            train(DATA[:4][0])

        for script, keep, text in (counting, ["stpe"], "'stpe', which is no single"), (counting, [0], "want the names"), (own_loop, "n", "needs a loop"):
            with self.subTest(text), self.assertRaisesRegex(tributary.Invalid, text):
                self.launch(script, keep=keep)

    def test_gradients_overlap(self):
        for place in "before", "between":
            model, step, overlapped = network(), 0, []
            opt = self.wrap(model, place, steps=4, overlap=True)
            with warnings() as lines:
                for x in opt.loader(torch.eye(4), 2, seed=0):
                    step += place == "before"
                    model(x).sum().backward()
                    step += place == "between"
                    overlapped.append(opt._loop.overlap.begun)
                    opt.step()
            self.assertEqual(overlapped, [True] + [place == "before"] * 3)
            self.assert_warned(lines, *["overlap=True has no effect"] * (place == "between"))

    def test_frames_and_their_values_are_not_kept(self):
        def script():
            model, step = network(), 0
            opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), "frames", steps=9, ranks=2, nats=self.cluster.nats)
            batches = iter(opt.loader(DATA, 4, seed=0))
            for x, _ in batches:
                large = torch.ones(1)
                alive = weakref.ref(large)
                self.turn(opt, model, x)
                del large
                self.assertIsNone(alive())
                step += 1
                if step == 3:
                    return weakref.ref(opt)

        gc.disable()
        self.addCleanup(gc.enable)
        with warnings():
            self.assertIsNone(script()())

    def test_result_of_locals_stays_whole(self):
        def script(opt, train):
            step = 0
            settings = locals()
            for x, _ in opt.loader(DATA, 4, seed=0):
                train(x)
                step += 1
            return step, "train" in settings

        self.assertEqual(self.launch(script)[0], (12, True))


def set_rate(opt, position):
    for group in opt.param_groups:
        group["lr"] = 0.05 / (1 + position)


class Refusals(Scripts):
    def refusal(self, body, job, header="enumerate(batches)", before="", after="", **options):
        """Returns the message for a loop with some lines, or "" if it trains."""
        text = f"{before}\nfor epoch, batches in opt.epochs(DATA, 1, seed=0, accumulate=4):\n    for i, (x, _) in {header}:\n"
        text += "".join(f"        {line}\n" for line in ("loss_of(model, x).backward()", *body.split("\n")))
        text += after
        path = f"{self.cluster.dir.name}/{self._testMethodName}-{job}.py"
        with open(path, "w") as file:
            file.write(text)
        model = network()
        opt = self.wrap(model, str(job), steps=2, ranks=2, **options)
        names = {"__name__": "__main__", "opt": opt, "model": model, "DATA": DATA, "loss_of": loss_of, "set_rate": set_rate, "copy": copy, "torch": torch}
        try:
            with warnings(), contextlib.closing(opt):
                exec(compile(text, path, "exec"), names)
        except tributary.Refused as e:
            self.assertEqual(opt.version, 0)
            return str(e)
        return ""

    STEP = "if i % 4 == 3: opt.step()"

    def test_index_that_shifts(self):
        cosine = "s = torch.optim.lr_scheduler.CosineAnnealingWarmRestarts(opt, 2)"
        for job, (body, before, what) in enumerate([
            ("if i % 4 == 0: opt.step()", "", "step()"),
            (f"if i < 2: continue\n{self.STEP}", "", "step()"),
            (f"set_rate(opt, epoch + i / 12)\n{self.STEP}", "", "the learning rate"),
            (f"n = i + 12 * epoch\nif n < 5:\n    for g in opt.param_groups: g['lr'] = 0.01\n{self.STEP}", "", "the learning rate"),
            (f"{self.STEP}; s.step(epoch + i / 12)", cosine, "the learning rate"),
            (f"{self.STEP}\nif i % 8 == 7: s.step()", cosine, "the learning rate"),
        ]):
            with self.subTest(body):
                message = self.refusal(body, job, before=before)
                self.assertIn(f"the index i of enumerate() decides on {what} in ", message)
                self.assertIn("batches.step", message)
        self.assertEqual(self.refusal("if i % 4 == 0: opt.step()", "allowed", allow=["shifting-index"]), "")

    def test_index_that_does_not(self):
        for job, (body, header) in enumerate([
            (f"{self.STEP}; s.step()\nif i % 10 == 0: log = {{}}; log['lr'] = i", "enumerate(batches)"),
            ("if (i + 1) % n == 0 or i + 1 == len(batches): opt.step()", "enumerate(batches)"),
            ("if i % n: continue\nopt.step()", "enumerate(batches, 1)"),
            (f"if resume and i < 2: continue\nif i % 4 == 0: set_rate(opt, batches.step)\n{self.STEP}", "enumerate(batches)"),
        ]):
            with self.subTest(body):
                self.assertEqual(self.refusal(body, job, header, "n, resume, s = 4, None, torch.optim.lr_scheduler.StepLR(opt, 1)"), "")

    def test_what_would_be_lost_with_a_number(self):
        for job, (body, text) in enumerate([
            ("if i / 2 > best:\n    best = i / 2\n    weights = copy.deepcopy(model.state_dict())", "would lack the weights"),
            ("if i / 2 > best:\n    best = i / 2\n    path = f'{i}.pt'\n    str(path)", "would lack the path"),
            ("if step == 0: scale = [2]\nstep += 1\nx *= scale[0]", "keeps step, so a restarted process would lack the scale"),
            ("if step == 0: first = x.shape; str(first)\nstep += 1", ""),
            ("if i / 2 > best:\n    best = i / 2\n    state = model.state_dict()\n    str(state)", ""),
            ("if step == 10: scale = [2]\nstep += 1\nx *= scale[0]", "keeps step, so a restarted process would lack the scale"),
            ("if epoch == limit: scale = [2]\nx *= scale[0]", "keeps epoch, so a restarted process would lack the scale"),
            ("if opt.version + 1 == 9: model.frozen = True", "would lack the frozen"),
            ("if step >= 10: scale = [2]\nstep += 1\nx *= scale[0]", ""),
            ("if epoch == 10: best = 0.5\nx *= best", ""),
            ("step += 1\nif step == 99: done = True\nif done: break", ""),
            ("if epoch == 0: scale = [2]\nelse: scale = [3]\nx *= scale[0]", ""),
            ("if epoch == 99: path = 'last'", ""),
            ("if i / 2 > best:\n    best = i / 2\n    scale = {'at': i}", "keeps best, so a restarted process would lack the scale"),
            ("if i / 2 > best:\n    best = i / 2\n    path = DATA", "keeps best, so a restarted process would lack the path"),
            ("if i / 2 > best:\n    best = i / 2\n    path = i\n    done = True", ""),
            ("if i / 2 > best:\n    best = i / 2\n    saved = {'at': i}", ""),
            ("_, h = x, h.detach()\n_, h = torch.var_mean(h + x)", "the h of"),
            ("h = x\n_, h = x, h.detach()\n_, h = torch.var_mean(h + x)", ""),
        ]):
            with self.subTest(body):
                before = "best, step, path, scale, limit, done, h = 0.0, 0, None, [1], 7, False, torch.zeros(1)"
                message = self.refusal(f"{body}\n{self.STEP}", job, before=before, after="saved = 1\nstr((path, scale, done, saved))")
                self.assertTrue(text in message if text else not message, message)

    def test_what_store_keeps_is_not_lost(self):
        state = {"phase": "first", "best": {}}
        body = f"if epoch == 9: state['phase'] = 'last'\nstr(state['phase'])\n{self.STEP}"
        with mock.patch("builtins.state", state, create=True):
            self.assertEqual(self.refusal(body, "stored", before="state = state", store=state), "")
            self.assertIn("would lack the phase", self.refusal(body, "plain", before="state = state"))


class Unkept(Jobs):
    def test_a_finished_job_gives_the_numbers_of_its_last_step(self):
        def script(**options):
            model, best = network(), 0.0
            opt = self.wrap(model, steps=12, ranks=2, **options)
            for epoch, batches in opt.epochs(DATA, 4, seed=0):
                for x, _ in batches:
                    self.turn(opt, model, x)
                if SCORES[epoch] > best:
                    best, best_epoch = SCORES[epoch], epoch
            return best, best_epoch

        with warnings():
            self.assertEqual(script(), (0.9, 1))
            self.assertRaisesRegex(tributary.Refused, "has finished without this process, so best lacks", script)
            self.assertEqual(script(allow="lost-with-number"), (0.9, 1))
            with mock.patch.dict("os.environ", TRIBUTARY_ACCEPT_RESULT="1"):
                self.assertEqual(script(), (0.9, 1))

    def test_numbers_that_steer_diloco(self):
        def warms_up(sync, inner, model):
            step = 0
            for x, _ in sync.loader(DATA, **size):
                factor = min(1, step / 4)
                inner.param_groups[0]["lr"] = 0.1 * factor
                self.turn(inner, model, x)
                step += 1

        def saves(sync, inner, model):
            best = 0.0
            for x, _ in sync.loader(DATA, **size):
                self.turn(inner, model, x)
                if sync.progress > best:
                    best = sync.progress
                    torch.save(model.state_dict(), io.BytesIO())

        def counts(sync, inner, model):
            step = 0
            for x, _ in sync.loader(DATA, **size):
                inner.param_groups[0]["lr"] = 0.1 * (1 - sync.progress)
                self.turn(inner, model, x)
                step += 1

        for form, size in ({}, {"batch_size": 4}), ({"fragments": 1}, {"global_batch": 4}):
            for loop, name in (warms_up, "step"), (saves, "best"), (counts, ""):
                model = network()
                inner = torch.optim.SGD(model.parameters(), lr=0.1)
                job = f"{loop.__name__}-{len(form)}"
                sync = tributary.DiLoCo(model, inner, job, every=2, steps=2, ranks=1, nats=self.cluster.nats, **form)
                refused = self.assertRaisesRegex(tributary.Refused, f"would reset the {name} of") if name else contextlib.nullcontext()
                with self.subTest(job), contextlib.closing(sync), refused:
                    loop(sync, inner, model)


if __name__ == "__main__":
    unittest.main()
