"""`tributary flower simulate` runs unchanged apps as Flower's code does in a plain loop, and resumes them."""

import json
import pathlib
import shutil
import signal
import sys
import tempfile
import unittest
import venv
from unittest import mock

import numpy as np

import tributary
from cluster import until
from flower_studies import Case, needs_flower
from tributary._flower import study

KILLED = -signal.SIGKILL


@needs_flower
class Results(Case):
    def test_strategies_and_own_loops_equal_a_plain_loop_despite_kills(self):
        config = dict(parts="sampled FedYogi FedAvgM FedMedian Krum private Halving loop", own_seed=True, nodes=4)
        kills = {"KILL": "FedYogi 2 private 2 Halving 2 loop 2 client 3.1"}
        for _ in range(4):
            self.simulate("study", env=kills, status=KILLED, **config)
        output = self.simulate("study", "--processes=2", env=kills, **config)
        self.assertEqual(self.result("study"), self.plain_loop(**config))
        self.assertIn("resuming the study", output)
        self.assertEqual(len(self.calls("study")), len(self.calls("plain")), "no message is computed twice")
        self.assertEqual([x["round"] for x in self.rounds("study")], list(range(1, 26)))  # The last query counts too.
        self.assertEqual(self.rounds("study")[20]["fit_metrics"], {"rate": 0.125})
        self.assertFalse((self.folder / "study/journal").exists(), "a finished study deletes the replies")

    def test_server_fn_equals_flowers_own_server(self):
        self.simulate("study", app="old", timeout=1e-9, env={"KILL": "old 2"}, status=KILLED)
        self.assertIn("timeout of 1e-09 s, and Flower would have left", self.simulate("study", app="old", timeout=1e-9))
        np.testing.assert_allclose(self.result("study"), self.plain_loop("old_"), rtol=1e-13)  # Its order varies.
        self.assertEqual(len(self.calls("study")), len(self.calls("plain")))
        self.assertRegex(self.command("status", "./study"), r"finished, 3 of 3 rounds complete\nmetrics +loss \d.*, client loss \d")

    def test_the_digest_follows_the_seed_and_not_the_processes(self):
        config = dict(parts="FedYogi marks", noise=True, nodes=4)
        digest = self.digest(self.simulate("one", "--no-resume", **config))
        self.assertFalse((self.folder / "one/journal").exists())
        self.assertEqual(self.result("one")[1], ["{'marks': 0}"] * 4, "nodes share no module with the server")
        self.assertEqual(self.digest(self.simulate("three", "--processes=3", **config)), digest)
        self.assertNotEqual(self.digest(self.simulate("other", "--seed=1", **config)), digest)


@needs_flower
class Resuming(Case):
    def test_own_strategies_keep_no_replies_and_take_more_rounds(self):
        config = dict(parts="FedYogi", noise=True, central=False, nodes=12)
        self.simulate("study", **config)
        self.assertLess(sum(f.stat().st_size for f in (self.folder / "study/journal").iterdir()), 12 * 20_000)
        self.assertIn("another run config: rounds was 3, and is 2", self.simulate("study", rounds=2, status=1, **config))
        longer = self.digest(self.simulate("study", rounds=5, **config))
        self.assertEqual(self.digest(self.simulate("whole", rounds=5, **config)), longer)
        self.assertEqual((self.result("study"), self.rounds("study")), (self.result("whole"), self.rounds("whole")))
        self.assertEqual(len(self.calls("study")), len(self.calls("whole")))

    def test_another_key_with_the_same_value_is_not_the_number_of_rounds(self):
        self.simulate("study", least=3)
        self.assertIn("another run config: least was 3, and is 4", self.simulate("study", least=4, status=1))
        self.assertIn("had already finished", self.simulate("study", least=3))

    def test_a_record_goes_only_to_the_app_that_made_it(self):
        output = self.simulate("study", parts="loop", env={"KILL": "loop 2"}, status=KILLED)
        self.assertRegex(output, r"keeps [\d.]+ kB more in study after each round, about [\d.]+ MB for 100 rounds")
        self.assertRegex(self.command("status", "./study"), r"stopped, 1 rounds complete\n +To resume, repeat its command")
        self.assertIn("after message 3: it sends other messages", self.simulate("study", parts="loop", env={"FACTOR": "2"}, status=1))
        self.assertIn("--nodes was 3, and is 4", self.simulate("study", parts="loop", nodes=4, status=1))
        entry = self.folder / "study/journal/0000001"
        whole = entry.read_bytes()
        entry.write_bytes(whole[:-50] + bytes([whole[-50] ^ 1]) + whole[-49:])
        self.assertIn("0000001 is missing or damaged", self.simulate("study", parts="loop", status=1))
        entry.write_bytes(whole)
        self.assertIn("has other strings in its config", self.simulate("study", parts="loop", env={"NOTE": "x"}))
        self.assertIn("start from the model that the app has saved", self.simulate("study", parts="loop", rounds=4, status=1))
        with (self.folder / "new/parts.py").open("a") as code:
            code.write("EDITED = 1\n")
        self.assertIn("has finished with other code", self.simulate("study", parts="loop", status=1))
        self.simulate("another", parts="loop", rounds=4, env={"FACTOR": "2"})

    def test_a_study_stops_if_all_nodes_fail_and_continues_after_the_fix(self):
        output = self.simulate("study", env={"RAISE": "client 1.0 client 1.1 client 1.2"}, status=1)
        self.assertIn("all nodes have failed in train, so the study stops; one reports 'raised ValueError: patient 17", output)
        self.simulate("study", env={"RAISE": "client 2.1"})
        self.assertEqual([[c["outcome"] for c in x["clients"]].count("failed") for x in self.rounds("study")], [0, 1, 0])

    def test_initial_arrays_may_be_unseeded_but_the_strategy_must_stay(self):
        self.simulate("study", parts="FedYogi", env={"KILL": "FedYogi 2"}, status=KILLED)
        self.assertIn("gives it other settings", self.simulate("study", parts="FedYogi", env={"ETA": "0.5"}, status=1))
        self.assertIn("resumes with its saved initial arrays", self.simulate("study", parts="FedYogi", env={"START": "7"}))
        self.simulate("whole", parts="FedYogi")
        self.assertEqual(self.result("study"), self.result("whole"))


@needs_flower
class Commands(Case):
    def test_status_and_model_of_a_running_study(self):
        running = self.start("study", "flower", "simulate", "new", "--nodes=3", "--dir=study", HOLD="FedAvg 3")
        until((self.results("study") / "FedAvg 3").exists)
        status = json.loads(self.command("status", "./study", "--json"))
        self.assertEqual((status["state"], status["step"], status["steps"]), ("running", 2, 3))
        self.assertRegex(self.command("status", "./study"), r"metrics +accuracy 33.33 %, loss \d.*client loss")
        self.assertIn("only that app has the model", self.command("model", "./study", status=1))
        self.assertIn("another process is using study", self.simulate("study", status=1))
        running.terminate()
        self.ended(running, 128 + signal.SIGTERM)
        self.assertIn("stopped, 2 of 3 rounds complete", self.command("status", "./study"))

    def test_too_few_nodes_are_refused(self):
        text = "the app waits for more than the 3 nodes of this study: pass more --nodes"
        self.assertIn(text, self.simulate("old-study", app="old", least=4, status=1))
        self.assertIn(text, self.simulate("study", parts="greedy", status=1))
        self.assertIn("timeout of 1e-09 s, and Flower would have left", self.simulate("study", parts="greedy", nodes=9, timeout=1e-9))

    def test_mistakes(self):
        self.assertIn("nowhere/pyproject.toml cannot be read", self.simulate("study", app="nowhere", status=1))
        self.assertIn("the app has no key round: want one of parts, rounds", self.simulate("study", round=2, status=1))
        self.assertIn("in another thread", self.simulate("study", parts="thread", status=1))
        project = self.folder / "new/pyproject.toml"
        project.write_text(project.read_text().replace("parts:client", "parts:server"))
        self.assertIn("which is not a ClientApp", self.simulate("study", status=1))

    def test_an_interpreter_without_the_packages(self):
        venv.create(self.folder / "bare")
        bare = f"--python={self.folder}/bare/bin/python"
        self.assertIn("lacks the package tributary", self.simulate("study", bare, env={"PYTHONPATH": ""}, status=1))
        self.assertIn("lacks Flower: run pip install", self.simulate("study", bare, status=1))
        self.simulate("study", f"--python={sys.executable}", env={"TRIBUTARY_PYTHON": "absent"})


class Folders(unittest.TestCase):
    WANTED = dict(name="a", app="a 1", code="", nodes=2, sites=None, seed=0, secret=False, resumable=True, run_config={})

    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.root = pathlib.Path(folder.name)

    def commit(self, name, **changes):
        """Opens a study, reads its journal, and adds a round in which node 0 has a new state."""
        with study.opened(str(self.root / name), {**self.WANTED, **changes}) as opened:
            journal = opened.open_journal()
            events = list(iter(lambda: journal.take("pull"), None))
            self.assertEqual(journal.states.get(0, 0), len(events))
            journal.states.put(0, len(events) + 1)
            journal.attach("model", {"after": len(events)})
            journal.add({"kind": "pull"})
            journal.commit()
            with (opened.path / "rounds.jsonl").open("a") as rounds:
                rounds.write("{}\n")

    def refused(self, text, name, **changes):
        with self.assertRaisesRegex(tributary.Invalid, text):
            self.commit(name, **changes)

    def test_an_interrupted_commit_leaves_no_trace(self):
        self.commit("study")
        for name in "0000002.states", "0000002.model", "0000002.draft":
            (self.root / "study/journal" / name).write_text("torn")
        self.commit("study")
        names = sorted(file.name for file in (self.root / "study/journal").iterdir())
        self.assertEqual(names, ["0000001", "0000002", "0000002.model", "0000002.states"])

    def test_a_damaged_folder_is_refused_until_it_is_restored(self):
        self.commit("copy"), self.commit("copy")
        for pattern, text in (("journal/0000001", "lacks some of its files"), ("journal/*.states", "states is missing or damaged"),
                              ("journal/*", "journal is empty"), ("flower.json", "holds no study of a Flower app")):
            with self.subTest(pattern):
                shutil.copytree(self.root / "copy", self.root / "study")
                for file in list((self.root / "study").glob(pattern)):
                    file.unlink()
                self.refused(text, "study")
                shutil.copytree(self.root / "copy", self.root / "study", dirs_exist_ok=True)
                self.commit("study")
                shutil.rmtree(self.root / "study")
        for content, text in ("{", "flower.json is damaged"), ('{"format": 2}', "written by a newer version"):
            (self.root / "copy/flower.json").write_text(content)
            self.refused(text, "copy")
        self.commit("another")

    def test_a_folder_takes_only_its_own_study(self):
        self.commit("study")
        self.refused("is one of tributary flower simulate", "study", sites=["north", "south"])
        self.refused("--seed was 0, and is 1; use the same ones", "study", seed=1)
        self.refused("leave out --no-resume", "study", resumable=False)
        with study.opened(str(self.root / "study"), self.WANTED):
            self.refused("another process is using", "study")
        self.commit("study", code="edited")
        self.commit("unrecorded", resumable=False)
        self.refused("had --no-resume, so it cannot continue", "unrecorded")
        self.refused("cannot create the folder", "study/lock/below")
        (self.root / "odd/lock").mkdir(parents=True)
        self.refused("cannot write to", "odd")
        self.commit("another", seed=1)


@needs_flower
class Parts(unittest.TestCase):
    def test_a_missing_name_of_flower_is_reported(self):
        import flwr.server.server

        from tributary._flower.contract import check_flower

        check_flower()
        with mock.patch.dict(vars(flwr.server.server)), self.assertRaisesRegex(
                tributary.Invalid, r"flwr \S+ lacks flwr.server.server.fit_clients, .* flwr, 1.47"):
            del flwr.server.server.fit_clients
            check_flower()

    def test_torch_gets_all_bits_of_a_secret_seed_also_if_it_is_imported_later(self):
        from tributary._flower.generators import Generators

        generators = Generators(2**100)
        import torch

        def draw(seed):
            generators.seed(seed)
            return torch.rand(3).tolist()

        first = torch.rand(3).tolist()
        self.assertEqual(draw(2**100), first)
        torch.manual_seed(torch.initial_seed())
        self.assertNotEqual(torch.rand(3).tolist(), first)
        self.assertNotEqual(draw(None), draw(None))


if __name__ == "__main__":
    unittest.main()
