"""What a simulation shows while it runs, and the metrics that it returns."""

import contextlib
import io
import json
import logging
import os
import pathlib
import pty
import re
import subprocess
import sys
import tempfile
import unittest
import warnings
from unittest import mock

import numpy as np

import tributary
from tributary._federated import progress
from tributary._worker import program


class Client:
    def __init__(self, number):
        self.number = number

    def get_parameters(self, config):
        return [np.zeros(3, np.float32)]

    def fit(self, arrays, config):
        return [arrays[0] + 1], 1, {"loss": 0.25, "dice": 0.1, "norm": 2.0}

    def evaluate(self, arrays, config):
        return 0.5, 1, {"dice": 0.2, "iou": 0.3}


class Terminal(io.StringIO):
    def isatty(self):
        return True


def screen(output):
    """Returns the lines that a terminal shows after it has received `output`."""
    lines = []
    for line in output.split("\n"):
        shown = ""
        for part in line.split("\r"):
            shown = part + shown[len(part):]
        lines.append(shown.rstrip())
    return lines


class InFolder(unittest.TestCase):
    def setUp(self):
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.stack.enter_context(mock.patch.dict(os.environ, TRIBUTARY_WORKER=os.path.abspath(program())))
        self.dir = pathlib.Path(self.stack.enter_context(tempfile.TemporaryDirectory())) / "run"

    def simulate(self, rounds=3, **more):
        federated = {"clients": 2, "rounds": rounds, "fraction_evaluate": 0, **more.pop("federated", {})}
        return tributary.simulate(Client, federated=federated, dir=self.dir, resume=True, **more)


class Line(InFolder):
    def setUp(self):
        super().setUp()
        self.stack.enter_context(mock.patch.multiple(progress, QUIET_SECONDS=0, REDRAW_SECONDS=0))
        self.stack.enter_context(mock.patch.object(logging.root, "handlers", []))

    def shown(self, stream=None, **more):
        stream = stream or Terminal()
        with contextlib.redirect_stderr(stream):
            self.simulate(**more)
        return stream.getvalue()

    def test_it_has_the_round_the_evaluation_and_the_time_left(self):
        output = self.shown(evaluate=lambda number, _: {"dice": number / 8})
        self.assertRegex(output, r"\rround 2/3, dice 0.125, \d+ s left")
        self.assertRegex("\n".join(screen(output)), r"^round 3/3, dice 0.375, took \d+ s\n$")

    def test_a_resumed_run_begins_at_its_round_and_a_stored_one_shows_nothing(self):
        def fit(self, arrays, config):
            if config["server_round"] == 4:
                raise KeyboardInterrupt
            return arrays, 1, {}

        terminal = Terminal()
        with self.assertRaises(KeyboardInterrupt), mock.patch.object(Client, "fit", fit):
            self.shown(terminal, rounds=6)
        self.assertEqual(screen(terminal.getvalue()), [""])  # The traceback gets a clean line.
        self.assertEqual(sorted(set(re.findall(r"round (\d)/6", self.shown(rounds=6)))), ["4", "5", "6"])
        self.assertEqual(self.shown(rounds=6), "")

    def test_a_round_of_late_updates_counts(self):
        latency = {"median": "10s", "spread": 0.1, "jitter": 0.1}
        job = dict(rounds=6, strategy="FedBuff", federated={"clients": 12, "fraction_train": 0.2, "latency": latency})
        output = self.shown(**job)
        counted = [one for one in self.simulate(**job).rounds[-1]["clients"] if one["outcome"] == "counted"]
        self.assertTrue(all(one.get("asked", 6) < 6 for one in counted), counted)
        self.assertRegex(output, r"\rround 6/6, .* left")
        self.assertRegex(screen(output)[0], "^round 6/6, ")

    def test_a_round_without_clients_counts(self):
        terminal = Terminal()
        line = progress.Progress(progress.StatusLine(terminal))
        line.note({"method": "fit", "round": 1, "rounds": 2})
        for number in 1, 2:
            line.note({"method": "round", "result": {"round": number, "loss": 0, "privacy": {}}})
        line.finish()
        self.assertRegex(screen(terminal.getvalue())[0], "^round 2/2, took")

    def test_a_loss_that_nobody_has_reported_is_not_shown(self):
        with mock.patch.object(Client, "fit", lambda self, arrays, config: (arrays, 1, {})):
            self.assertRegex(screen(self.shown())[0], "^round 3/3, took")

    def test_a_short_run_shows_nothing(self):
        with mock.patch.object(progress, "QUIET_SECONDS", 3600):
            self.assertEqual(self.shown(), "")

    def test_a_file_gets_nothing(self):
        self.assertEqual(self.shown(io.StringIO()), "")

    def test_a_notebook_gets_it(self):
        self.assertIn("round 2/3", self.shown(type("OutStream", (io.StringIO,), {"__module__": "ipykernel.iostream"})()))

    def log_to(self, stream):
        logging.root.addHandler(logging.StreamHandler(stream))
        self.addCleanup(progress.log.setLevel, progress.log.level)
        progress.log.setLevel(logging.INFO)

    def test_a_log_on_the_screen_replaces_it(self):
        terminal = Terminal()
        self.log_to(terminal)
        self.assertEqual(self.shown(terminal), "".join(f"round {n}: loss 0.25\n" for n in (1, 2, 3)))

    def test_the_log_of_a_private_run_has_no_loss(self):
        terminal = Terminal()
        self.log_to(terminal)
        output = self.shown(terminal, privacy={"clip": 1, "epsilon": 8, "delta": 1e-3})
        self.assertEqual(re.findall("^round.*", output, re.MULTILINE), [f"round {n} has ended" for n in (1, 2, 3)])

    def test_a_log_in_a_file_does_not(self):
        self.log_to(io.StringIO())
        self.assertIn("round 2/3", self.shown())

    def test_other_output_gets_lines_of_its_own(self):
        terminal = Terminal()
        logging.root.addHandler(logging.StreamHandler(terminal))

        def evaluate(number, _):
            if number == 1:
                progress.log.warning("a")
            if number == 2:
                warnings.warn("b")
                print("c", end="", file=sys.stderr)  # The line must wait until this one is complete.
            if number == 3:
                print("d", file=sys.stderr)

        with warnings.catch_warnings(), mock.patch.object(warnings, "formatwarning", lambda text, *_: f"{text}\n"):
            warnings.simplefilter("always")
            lines = screen(self.shown(terminal, evaluate=evaluate))
        self.assertEqual(lines[:3], ["a", "b", "cd"])
        self.assertRegex(lines[3], r"^round 3/3, training loss 0.25, took")
        self.assertNotIn("write", vars(terminal))

    def test_the_time_left_ignores_a_slow_first_round_and_metrics_give_way(self):
        now, terminal = [0.0], Terminal()
        line = progress.Progress(progress.StatusLine(terminal), lambda: now[0])
        measures = [{"name": name * 20, "value": 1} for name in "abc"]
        for number, seconds in (11, 500), (12, 60), (13, 60):
            line.note({"method": "fit", "round": number, "rounds": 23})
            now[0] += seconds
            line.note({"method": "round", "result": {"round": number, "loss": 1, "measures": measures}})
        self.assertEqual(screen(terminal.getvalue()), [f"round 13/23, {'a' * 20} 1, {'b' * 20} 1, 10 min left"])


class RealTerminal(InFolder):
    def test_a_terminal_without_a_size(self):
        script = (
            "import sys, tributary, test_progress as t; t.progress.QUIET_SECONDS = t.progress.REDRAW_SECONDS = 0; "
            "tributary.simulate(t.Client, federated={'clients': 2, 'rounds': 13, 'fraction_evaluate': 0}, dir=sys.argv[1])"
        )
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        path = os.pathsep.join([os.path.dirname(tributary.__path__[0]), os.path.dirname(os.path.abspath(__file__))])
        with subprocess.Popen([sys.executable, "-c", script, self.dir], stdout=subprocess.PIPE, stderr=theirs, env={**os.environ, "PYTHONPATH": path}) as child:
            os.close(theirs)
            shown = b""
            with contextlib.suppress(OSError):
                while more := os.read(ours, 4096):
                    shown += more
            self.assertEqual((child.stdout.read(), child.wait()), (b"", 0), shown)
        self.assertEqual(len(set(re.findall(rb"round (\d+)/13", shown))), 13)
        self.assertEqual(shown.count(b"\n"), 1)


class Metrics(InFolder):
    def test_every_metric_has_a_key(self):
        def evaluate(number, _):
            return {"dice": 0.9, "accuracy": 0.0, "round": 77}

        job = dict(rounds=4, evaluate=evaluate, eval={"every": 2}, federated={"fraction_evaluate": 1})
        rounds = self.simulate(**job).rounds
        want = {"round": 4, "loss": 0.25, "accuracy": 0, "dice": 0.9, "client_dice": 0.2, "fit_dice": 0.1, "iou": 0.3, "norm": 2}
        self.assertEqual({key: rounds[-1].get(key) for key in want}, want)
        self.assertEqual([one.get("dice") for one in rounds], [None, 0.9, None, 0.9])  # A column has one source.
        self.assertEqual(self.simulate(**job).rounds, rounds)

    def test_the_summary_knows_errors_and_what_was_not_measured(self):
        self.simulate(evaluate=lambda *_: {"accuracy": 0.9, "rmse": 0.5, "val_mae": 0.4, "perplexity": 9.0, "r2": 0.8, "power": 1})
        summary = json.loads((self.dir / "summary.json").read_text())
        self.assertEqual([m["name"] for m in summary["measures"] if m["better"] == "lower"], ["perplexity", "rmse", "val_mae"])
        self.assertEqual({m["name"] for m in summary["measures"]} & {"accuracy", "test_loss", "calibration_error"}, {"accuracy"})
