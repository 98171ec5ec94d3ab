"""The driver of `make figures`, with commands that only print, and the periods of the row spot."""

import contextlib
import dataclasses
import io
import json
import pathlib
import statistics
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "benchmarks"))

import figures  # noqa: E402
from figures_rows import Row  # noqa: E402

# The script counts its runs, and then does what the row's file says.
BENCHMARK = """
echo >> "$1.count"
echo '{"settings": {"mbit": 20}}'
echo 'a line for people'
echo '{"name": "ours", "value": 1.5, "baseline": 3}'
. "$1"
"""


@unittest.skipUnless(sys.platform == "linux", "the benchmarks need Linux")
class Driver(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(contextlib.redirect_stdout(io.StringIO()))
        self.errors = self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        (self.folder / "benchmark").write_text(BENCHMARK)
        self.target = self.folder / "figures.json"
        self.target.write_text("committed")
        self.rows = [self.row("a"), self.row("b")]

    def row(self, name):
        (self.folder / name).write_text("true")
        measures = {"step": "ours", "ddp step": "ours, baseline"}
        return Row(name, f"sh {self.folder}/benchmark {self.folder}/{name}", measures, turns=2, seconds=1)

    def measure(self, *again, tree="tree", wait=lambda: 0.02):
        progress = figures.Progress(self.folder / "runs", tree, {"version": "1.2.3"})
        figures.run(self.rows, list(again), progress, wait, self.target)

    def counts(self):
        files = [self.folder / f"{row.name}.count" for row in self.rows]
        return [len(file.read_text()) if file.exists() else 0 for file in files]

    def test_data_file(self):
        self.measure()
        data = json.loads(self.target.read_text())
        self.assertEqual((data["version"], list(data["rows"])), ("1.2.3", ["a", "b"]))
        row = data["rows"]["b"]
        self.assertEqual((row["command"], row["settings"]), (self.rows[1].command, {"mbit": 20}))
        self.assertEqual([run["values"] for run in row["runs"]], 2 * [{"step": [1.5], "ddp step": [3]}])
        self.assertEqual(row["runs"][0]["busy_share"], 0.02)
        self.assertIn("load_average", row["runs"][0])

    def test_only_a_failed_row_is_repeated(self):
        (self.folder / "a").write_text("exit 3")
        with self.assertRaisesRegex(SystemExit, "unchanged, because a did not finish"):
            self.measure()
        self.assertIn("the row a has failed: its exit status is 3", self.errors.getvalue())
        self.assertEqual((self.target.read_text(), self.counts()), ("committed", [1, 2]))
        (self.folder / "a").write_text("true")
        self.measure()
        self.assertEqual(self.counts(), [3, 2])
        self.assertEqual(list(json.loads(self.target.read_text())["rows"]), ["a", "b"])

    def test_a_missing_value_fails_its_row(self):
        self.rows[1] = dataclasses.replace(self.rows[1], measures={"step": "theirs"})
        with self.assertRaisesRegex(SystemExit, "because b did not finish"):
            self.measure()
        self.assertIn('no finite value for "theirs"', self.errors.getvalue())
        with self.assertRaises(figures.RowFailed):
            figures.parse(self.rows[1], '{"name": "theirs", "value": NaN}')

    def test_interruption(self):
        with self.assertRaises(KeyboardInterrupt):
            self.measure(wait=mock.Mock(side_effect=[0, 0, 0, KeyboardInterrupt]))
        self.assertEqual((self.target.read_text(), self.counts()), ("committed", [2, 1]))
        self.measure()
        self.assertEqual(self.counts(), [2, 2])

    def test_what_is_measured_again(self):
        with self.assertRaisesRegex(SystemExit, "because a did not finish"):
            self.measure("b")
        self.assertEqual((self.target.read_text(), self.counts()), ("committed", [0, 2]))
        self.measure()
        self.measure("b")
        self.assertEqual(self.counts(), [2, 4])
        self.rows[0] = dataclasses.replace(self.rows[0], command=self.rows[0].command + " --flag")
        self.measure()
        self.assertEqual(self.counts(), [4, 4])
        self.measure(tree="another")
        self.assertEqual(self.counts(), [6, 6])

    def test_other_rows_keep_their_values_and_their_system(self):
        self.measure()
        self.measure("b", tree="another")
        rows = json.loads(self.target.read_text())["rows"]
        self.assertEqual((self.counts(), len(rows["a"]["runs"]), rows["a"]["system"]["version"]), ([2, 4], 2, "1.2.3"))
        self.assertNotIn("system", rows["b"])

    def test_fingerprint(self):
        subprocess.run(["git", "init", "-q", self.folder], check=True)
        before = figures.fingerprint(self.folder)
        (self.folder / "README.md").write_text("words")
        self.assertEqual(figures.fingerprint(self.folder), before)
        (self.folder / "benchmark").write_text("other code")
        self.assertNotEqual(figures.fingerprint(self.folder), before)

    def test_idle_wait(self):
        self.assertEqual(figures.await_idle(mock.Mock(side_effect=[1, 0.5, 0.03])), 0.03)
        busy = mock.Mock(return_value=0.6)
        with self.assertRaisesRegex(SystemExit, r"^figures: the processors are still 60% busy after 10 minutes;.*$"):
            figures.await_idle(busy)
        self.assertEqual(busy.call_count, 600)

    def test_requirements_come_before_the_first_row(self):
        self.enterContext(mock.patch("os.geteuid", return_value=1000))
        self.enterContext(mock.patch("importlib.util.find_spec", return_value=None))
        self.enterContext(mock.patch("sys.argv", ["figures.py"]))
        run = self.enterContext(mock.patch("figures.run"))
        with self.assertRaisesRegex(SystemExit, "needs root, .* torch in "):
            figures.main()
        run.assert_not_called()

    def test_losses_sweep_the_time_between_checkpoints(self):
        import spot

        lengths = spot.period_lengths(5)
        self.assertAlmostEqual(statistics.mean(lengths), spot.PERIOD)
        self.assertEqual(sorted(round(length) % 30 for length in lengths), [0, 6, 12, 18, 24])
