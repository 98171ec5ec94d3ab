"""keep_best saves the best global model of a study beside the last one."""

import unittest

import tributary
from site_processes import SitesCase
from sites import Regression

SCORES = [3.0, 1.0, 4.0, 1.0, 0.5, 2.0]  # by round


class Scored(Regression):
    def evaluate(self, parameters, config):
        return SCORES[config["server_round"] - 1], 1, {"dice": SCORES[config["server_round"] - 1]}


def federated(rounds):
    return {"clients": 2, "rounds": rounds, "fraction_evaluate": 1}


def study(rounds, folder, **more):
    return tributary.simulate(Scored, dir=folder, resume=True, **{"federated": federated(rounds), **more})


class KeepBest(SitesCase):
    def assert_best(self, result, number):
        self.assertEqual(result.best_round, number)
        saved = self.model(f"./{result.dir}", "--best")
        self.assertEqual((saved["step"], saved["digest"]), (number, study(number, f"plain-{number}").digest))

    def test_directions_and_sources(self):
        central = {"evaluate": lambda number, arrays: None if number == 1 else -SCORES[number - 1]}
        for index, (metric, number, more) in enumerate([("client_loss", 2, {}), ("dice", 3, {}), ("min:client_dice", 2, {}), ("test_loss", 3, central)]):
            result = study(4, f"run-{index}", keep_best=metric, **more)
            self.assert_best(result, number)
            self.assertEqual(result.digest, study(4, "plain-4").digest)

    def test_resumed_studies(self):
        class Hooks:
            def after_round(self, number, arrays, metrics):
                if number == 3 and not interrupted:
                    interrupted.append(number)
                    raise KeyboardInterrupt

        interrupted = []
        with self.assertLogs("tributary"):
            self.assertRaises(KeyboardInterrupt, study, 4, "run", keep_best="client_loss", hooks=Hooks())
            for _ in range(2):  # The second call finds the finished run.
                self.assert_best(study(4, "run", keep_best="client_loss", hooks=Hooks()), 2)
            with self.assertRaisesRegex(tributary.Invalid, 'had round 4 without keep_best="max:dice"'):
                study(6, "run", keep_best="dice", hooks=Hooks())
            self.assert_best(study(6, "run", hooks=Hooks()), 5)

    def test_run_server(self):
        nats = self.cluster().nats
        for name in "ab":
            self.fork(lambda: tributary.run_client("best", Scored("ab".index(name)), name=name, nats=nats, state=name))
        result = tributary.run_server("best", Scored(0), sites=["a", "b"], nats=nats, dir="served", keep_best="client_loss", federated=federated(4))
        self.assert_best(result, 2)

    def test_mistakes_of_keep_best(self):
        for index, (text, more) in enumerate([
            ('write "max:score" or "min:score"', {"keep_best": "score"}),
            ('round 1 has no "loss": choose one of client_dice, client_loss, dice', {"keep_best": "loss"}),
            ("nothing evaluates", {"keep_best": "dice", "federated": {"clients": 2, "fraction_evaluate": 0}}),
            ("want the name of a metric", {"keep_best": True}),
        ]):
            with self.assertRaisesRegex(tributary.TributaryError, text):
                study(2, f"run-{index}", **more)
        study(1, "plain")
        self.assertIn("has kept no best model", self.refusal("./plain", "--best"))
        self.assertIn("only the folder of a study", self.refusal("plain-job", "--best"))
        self.assertEqual(self.model("./plain")["step"], 1)


if __name__ == "__main__":
    unittest.main()
