"""A divided evaluation keeps its results when the leader's machine is lost in it."""

import json

import listed
from cluster import HERE, long
from evaluating import lines, metrics_in
from test_evaluation import needs_lightning, needs_transformers


@long
class LostMachine(listed.Machines):
    def compare(self, script):
        self.prepare(3, shared=True)
        self.script("", start=f"import sys; sys.path.append({str(HERE)!r})\n" + (HERE / "evaluating.py").read_text())
        self.arguments = [json.dumps([script, True, 3, "machine"])]
        launchers = self.launch_all("--ranks", "4")
        self.wait_for("the leader's evaluation", lambda: lines(self.home(0) / "victim"))
        launchers.pop(lines(self.home(0) / "victim")[0]).kill()
        self.ends(launchers, 0)
        self.run_to_end("--ranks", "4", "fit.py", json.dumps([script, False]))
        self.assertGreater(len(metrics_in(self.dir)), 3)
        self.assertEqual(metrics_in(self.home(0)), metrics_in(self.dir), self.outputs())

    def test_own_loop(self):
        self.compare("own_loop")

    @needs_transformers
    def test_trainer(self):
        self.compare("with_trainer")

    @needs_lightning
    def test_lightning(self):
        self.compare("with_lightning")
