"""A script is the server of real sites, and computes what its simulation computes."""

import concurrent.futures
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import unittest
from unittest import mock

import numpy as np

import tributary
from cluster import HANG_SECONDS, PS, PYTHONPATH, Cluster, long, until
from sites import Regression
from tributary._base import plain_values
from tributary._federated import attachments, lanes
from tributary._worker import program

ROOT = pathlib.Path(__file__).parents[2]
NAMES = ["north", "south"]


def in_thread(function, *args, **options):
    """Returns the future of a call in a thread that does not keep a failed test from ending."""
    future = concurrent.futures.Future()

    def run():
        try:
            future.set_result(function(*args, **options))
        except BaseException as e:
            future.set_exception(e)

    threading.Thread(target=run, daemon=True).start()
    return future


class Counter:
    """Moves the model by the number of its earlier calls of fit, which it keeps in its state."""

    get_state = staticmethod(tributary.client_state)

    def __init__(self, number, fails_in=()):
        self.number, self.fails_in, self.seeds = number, fails_in, []

    def get_parameters(self, config):
        return [np.zeros(2, np.float32)]

    def fit(self, parameters, config):
        self.seeds.append(config["seed"])
        state = self.get_state()
        state["calls"] = state.get("calls", 0) + 1
        if config["server_round"] in self.fails_in:
            raise OSError("a patient's record is unreadable")
        return [parameters[0] + state["calls"] * (self.number + 1)], 1, {"calls": state["calls"]}


class Stateless(Counter):
    """A private job takes no other client."""

    get_state = dict


class Served(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(0)
        cls.addClassCleanup(cls.cluster.close)

    def setUp(self):
        self.folder = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.dir.name))
        self.job = self.id().rsplit(".", 1)[1].replace("_", "-")[:40]

    def serve(self, client, rounds, run="run", federated={}, **options):
        options = {"sites": NAMES, "dir": self.folder / run, "nats": self.cluster.nats, **options}
        return tributary.run_server(self.job, client, federated={"rounds": rounds, **federated}, **options)

    def simulate(self, make_client, rounds, federated={}, **options):
        federated = {"clients": 2, "rounds": rounds, **federated}
        return tributary.simulate(make_client, dir=tempfile.mkdtemp(dir=self.folder), federated=federated, **options)

    def site(self, name, client, **options):
        options = {"reproducible": True, "state": self.folder / "states", "wait": HANG_SECONDS, **options}
        return in_thread(tributary.run_client, self.job, client, name=name, nats=self.cluster.nats, **options)

    def sites(self, *clients, **options):
        return [self.site(name, client, **options) for name, client in zip(NAMES, clients)]

    def finish(self, sites, result):
        for site in sites:
            np.testing.assert_equal(site.result(HANG_SECONDS), result.arrays)

    def outcomes(self, result, round):
        return {c["client"]: (c["outcome"], c.get("reason")) for c in result.rounds[round - 1]["clients"]}


class Rounds(Served):
    def test_equals_simulation(self):
        def evaluate(round, arrays):
            tributary.server_state()["sum"] = tributary.server_state().get("sum", 0) + float(arrays[0].sum())
            return {"sum": tributary.server_state()["sum"]}

        job = {"strategy": "FedAdam", "evaluate": evaluate, "federated": {"fraction_evaluate": 1, "min_available_nodes": 2}}
        sites = self.sites(Regression(0), Regression(1))
        result, wanted = self.serve(Regression(0), 3, **job), self.simulate(Regression, 3, **job)
        for one in result.rounds:
            self.assertEqual((one.pop("evaluated_by"), [c.pop("site") for c in one["clients"]]), (NAMES, NAMES))
            self.assertEqual([c.pop("site") for c in one["client_evaluations"]], NAMES)
        self.assertEqual((result.digest, result.rounds), (wanted.digest, wanted.rounds))
        self.finish(sites, result)
        self.assertEqual(self.serve(Regression(0), 3, resume=True, **job).digest, wanted.digest)  # No site is awaited.

    def test_strategies_of_the_manual(self):
        for strategy in ("FedAvgM", "FedYogi", "QFedAvg", "FedMedian", "FedTrimmedAvg", "Reptile"):
            sites = self.sites(Regression(0), Regression(1))
            result = self.serve(Regression(0), 2, run=strategy, strategy=strategy)
            self.finish(sites, result)
            self.assertEqual(result.digest, self.simulate(Regression, 2, strategy=strategy).digest, strategy)

    def test_hooks_exchange_any_arrays(self):
        class Client(Regression):
            def get_parameters(self, config):  # South has a smaller model, and still gets the script's dtypes.
                return [np.zeros((2, 2), np.float16)] if self.number else super().get_parameters(config)

            def fit(self, parameters, config):
                arrays, examples, _ = super().fit(parameters, config)
                part = [arrays[0][:2] * config["mask"][:2]] if self.number else arrays
                return part, examples, {"table": {"rows": [config["mask"].astype(np.float16)]}, "note": "text"}

        class Hooks:
            def __init__(self):
                self.seen = []

            def configure(self, round, clients):
                return {n: {"mask": tributary.Bulk(np.full((200_000, 2), n + round))} for n in clients}

            def aggregate(self, round, arrays, results):
                self.seen += [(r.number, r.arrays, [x.dtype for x in r.arrays], r.examples, r.metrics) for r in results]
                whole, part = sorted(results, key=lambda r: r.number)
                whole.arrays[0][:2] += part.arrays[0] / 10
                return whole.arrays

        served, simulated = Hooks(), Hooks()
        sites = self.sites(Client(0), Client(1))
        result = self.serve(Client(0), 2, hooks=served)
        self.assertEqual(result.digest, self.simulate(Client, 2, hooks=simulated).digest)
        np.testing.assert_equal(served.seen, simulated.seen)
        self.finish(sites, result)

    def test_round_above_the_memory_budget(self):
        class Wide(Counter):
            def get_parameters(self, config):
                return [np.zeros(100_000, np.float32)]

        names = ["north", "south", "west"]
        sites = [self.site(name, Wide(number)) for number, name in enumerate(names)]
        result = self.serve(Wide(0), 2, sites=names, memory_budget="1MiB")  # The script sums the updates as they arrive.
        self.finish(sites, result)
        np.testing.assert_array_equal(result.arrays[0], 2 + 4)

    def test_one_site(self):
        self.finish(self.sites(Counter(0)), self.serve(Counter(0), 1, sites=["north"]))

    def test_seeds_are_secret_by_default(self):
        secret, public, simulated = Counter(0), Counter(1), [Counter(0), Counter(1)]
        sites = [self.site("north", secret, reproducible=False), self.site("south", public)]
        self.finish(sites, self.serve(Counter(0), 2))
        self.simulate(simulated.__getitem__, 2)
        self.assertEqual(public.seeds, simulated[1].seeds)
        self.assertFalse(set(secret.seeds) & set(simulated[0].seeds))

    def test_corrections(self):
        import torch

        if not hasattr(sys.modules["torch.optim.optimizer"], "register_optimizer_step_pre_hook"):
            self.skipTest("NOT RUN: this torch has no hooks on optimizers")
        one_at_a_time = threading.Lock()  # The sites are threads, which share torch's hooks and generators.

        def make_client(number):
            model, x = torch.nn.Linear(3, 1, bias=False), torch.arange(12.0).view(4, 3).sin() + number
            torch.nn.init.ones_(model.weight)

            def train(model, config):
                optimizer = torch.optim.SGD(model.parameters(), 0.05)
                for row in x[: 2 + number]:
                    optimizer.zero_grad()
                    (model(row) - number).square().backward()
                    optimizer.step()
                return {"examples": 2 + number}

            return tributary.TorchClient(model, train)

        def invoke(*args, original=lanes.Lane.invoke):
            with one_at_a_time:
                return original(*args)

        digests = {self.simulate(make_client, 3).digest}
        for strategy in ("SCAFFOLD", "FedDyn", "FedNova"):
            with self.subTest(strategy), mock.patch("tributary._federated.lanes.Lane.invoke", invoke):
                sites = self.sites(make_client(0), make_client(1))
                result = self.serve(make_client(0), 3, run=strategy, strategy=strategy)
                self.finish(sites, result)
                self.assertEqual(result.digest, self.simulate(make_client, 3, strategy=strategy).digest)
                self.assertNotIn(result.digest, digests)

    @long
    def test_25_million_parameters(self):
        class Large(Counter):
            def get_parameters(self, config):
                return [np.arange(25_000_000, dtype=np.float32) % 7]

        sites = self.sites(Large(0), Large(1))
        result = self.serve(Large(0), 2)
        self.finish(sites, result)
        np.testing.assert_array_equal(result.arrays[0], Large(0).get_parameters({})[0] + 4.5)


class Failures(Served):
    def test_site_that_raises_is_left_out(self):
        with self.assertLogs("tributary") as logs:
            sites = self.sites(Counter(0), Counter(1, fails_in=[2]))
            result = self.serve(Counter(0), 3)
            self.finish(sites, result)
        self.assertEqual(self.outcomes(result, 2), {0: ("counted", None), 1: ("failed", "raised OSError")})
        np.testing.assert_array_equal(result.arrays[0], 1.5 + 2 + 3.5)  # The failed call has not advanced the state.
        self.assertIn('fit of site "south" in round 2 is left out', "".join(logs.output))
        self.assertNotIn("patient", (self.folder / "run/rounds.jsonl").read_text())

    def test_halt_and_resume(self):
        south = Counter(1, fails_in=[3])
        with self.assertLogs("tributary"):
            sites = self.sites(Counter(0), south)
            with self.assertRaisesRegex(tributary.TributaryError, 'fit of site "south" in round 3 has failed.*resume=True'):
                self.serve(Counter(0), 4, on_bad="halt")
            south.fails_in = ()
            with self.assertRaisesRegex(tributary.Invalid, "has real sites: resume it with run_server"):
                federated = {"clients": 2, "rounds": 4}
                tributary.simulate(Counter, dir=self.folder / "run", resume=True, name=self.job, on_bad="halt", federated=federated)
            with self.assertRaisesRegex(tributary.Invalid, "has the sites north, south"):
                self.serve(Counter(0), 4, on_bad="halt", resume=True, sites=NAMES[::-1])
            result = self.serve(Counter(0), 4, on_bad="halt", resume=True)
        self.assertEqual(result.digest, self.simulate(Counter, 4).digest)
        self.finish(sites, result)

    def test_halt_does_not_wait_for_absent_sites(self):
        with self.assertLogs("tributary"):
            south = self.site("south", Counter(1, fails_in=[1]))
            halted = in_thread(self.serve, Counter(0), 1, on_bad="halt").exception(HANG_SECONDS)
            self.assertIn('site "south" in round 1 has failed', str(halted))
            other = in_thread(self.serve, Counter(0), 1, run="other")
            self.assertIn("a new run has this name", str(south.exception(HANG_SECONDS)))
        self.finish(self.sites(Counter(0), Counter(1)), other.result(HANG_SECONDS))

    def test_undone_state_is_never_read(self):
        """South trains in round 1 of a run that ends before its next save. The resumed run calls it only in round 2."""

        class Hooks:
            def __init__(self, ends):
                self.ends = ends

            def configure(self, round, clients):
                return {n: {} for n in clients if self.ends or n == 0 or round > 1}

            def after_round(self, round, arrays, metrics):
                if self.ends:
                    raise KeyboardInterrupt

        sites = self.sites(Counter(0), Counter(1))
        with self.assertRaises(KeyboardInterrupt):
            self.serve(Counter(0), 2, hooks=Hooks(True))
        result = self.serve(Counter(0), 2, hooks=Hooks(False), resume=True)
        self.assertEqual(result.digest, self.simulate(Counter, 2, hooks=Hooks(False)).digest)
        self.finish(sites, result)

    def test_new_run_has_new_states(self):
        for run in ("first", "second"):
            sites = self.sites(Counter(0), Counter(1))
            result = self.serve(Counter(0), 2, run=run)
            self.finish(sites, result)
            np.testing.assert_array_equal(result.arrays[0], 4.5)
            run_id = json.loads((self.folder / run / "sites.json").read_text())["id"]
            self.assertTrue(list((self.folder / f"states/{self.job}-{run_id}/south").glob("round-2.*")))

    def test_bad_replies_fail_only_their_calls(self):
        class Client(Counter):
            def fit(self, parameters, config):
                arrays, examples, _ = super().fit(parameters, config)
                return arrays, examples, {"text": "x" * (600_000 if (self.number, config["server_round"]) == (1, 1) else 1)}

        class Hooks:
            def aggregate(self, round, arrays, results):
                return [np.mean([r.arrays[0] for r in results], 0)]

        def write_result(worker, call, *args, original=attachments.write_result):
            if call["client"] == 1 and call["round"] in (2, 3):
                return attachments.write(worker, call, {"arrays": [(1, (2,))], "metrics": {}} if call["round"] == 2 else {})
            return original(worker, call, *args)

        with self.assertLogs("tributary") as logs, mock.patch.object(attachments, "write_result", write_result):
            sites = self.sites(Client(0), Client(1))
            result = self.serve(Client(0), 4, hooks=Hooks(), memory_budget="1MiB")
            self.finish(sites, result)
        for round in (1, 2, 3):
            self.assertEqual(self.outcomes(result, round), {0: ("counted", None), 1: ("failed", "bad reply")})
        np.testing.assert_array_equal(result.arrays[0], 1 + 2 + 3 + (4 + 2) / 2)  # No refused call has advanced the state.
        self.assertRegex("".join(logs.output), '"south" in round 1 is left out: .* the limit is 524288, which is memory_budget')
        self.assertIn("lacks the arrays or the metrics", "".join(logs.output))

    def test_absent_site_gets_the_result_later(self):
        class Hooks:
            def configure(self, round, clients):
                return {0: {}}

        options = {"hooks": Hooks(), "timeouts": {"worker": "2s"}}
        north = self.site("north", Counter(0))
        with self.assertLogs("tributary") as logs:
            result = self.serve(Counter(0), 1, **options)
        self.assertIn("have not fetched the final parameters: south;", logs.output[-1])
        south = self.site("south", Counter(1))
        until(lambda: self.serve(Counter(0), 1, resume=True, **options) and south.done())
        self.finish([north, south], result)


class Refusals(Served):
    def test_fields(self):
        for pattern, fields in {
            "privacy: .*tributary.submit": {"privacy": {"clip": 1}},
            "secure_sum: .*tributary.submit": {"secure_sum": {}},
            "closing: .*tributary.submit": {"closing": {"quorum": 1}},
            "closing: .*a deadline together with a quorum": {"closing": {"deadline": "1s"}},
            "closing: .*other policies": {"closing": {"deadline": "1s", "quorum": 1, "grace": "1s"}},
            "closing.late: .*tributary.submit": {"closing": {"deadline": "1s", "quorum": 1, "late": "count"}},
            "federated.invite: .*tributary.submit": {"federated": {"invite": 2}},
            "federated.latency: .*tributary.simulate": {"federated": {"latency": {"median": "1s"}}},
            "strategy: .*tributary.submit": {"strategy": "FedBuff", "sites": list("abcd"), "federated": {"fraction_train": 0.5}},
            "strategy: SCAFFOLD .*TorchClient": {"strategy": "SCAFFOLD"},
            "decentralized: .*run_nodes": {"decentralized": {"nodes": 2}},
            "processes: the clients run at the sites": {"processes": 2},
            "federated.clients is 3, and sites has 2": {"federated": {"clients": 3}},
            "want a list of names": {"sites": "north"},
            'sites has "a" twice': {"sites": ["a", "a"]},
            "sites: .*may hold only": {"sites": ["a", "b.c"]},
        }.items():
            with self.subTest(pattern), self.assertRaisesRegex(tributary.Invalid, pattern):
                self.serve(Counter(0), 1, **fields)
        self.assertFalse((self.folder / "run").exists())

    def test_sites_and_second_servers(self):
        class Wider(Counter):
            def get_parameters(self, config):
                return [np.zeros(3, np.float32)]

        keys = self.folder / "north"
        roster = "".join(subprocess.check_output([os.path.abspath(PS), "site-key", name], cwd=self.folder, text=True) for name in (*NAMES, "west"))
        keys.with_suffix(".pub").write_text(roster)
        server, refused = in_thread(self.serve, Counter(0), 1), Counter(0)
        for pattern, site in {
            '"west" is not among the sites': self.site("west", refused),
            '"south" has number 1.*asks for number 0': self.site("south", refused, number=0),
            "unmasked: a site with key= .*submit": self.site("north", refused, key=f"{keys}.key", roster=f"{keys}.pub"),
            r"shape \(3,\)": self.site("north", Wider(0)),
        }.items():
            with self.subTest(pattern), self.assertRaisesRegex(tributary.Invalid, pattern):
                site.result(HANG_SECONDS)
        self.assertEqual(refused.seeds, [])
        with self.assertRaisesRegex(tributary.JobDiffers, "a running run_server has the name"):
            self.serve(Counter(0), 1, run="second")
        with self.assertRaisesRegex(tributary.JobDiffers, "a running run_server has the name"):
            tributary.submit(self.job, Counter(0), nats=self.cluster.nats)
        self.finish(self.sites(Counter(0), Counter(1)), server.result(HANG_SECONDS))

    def test_name_of_a_stored_job(self):
        self.cluster.serve("ps-1")
        tributary.submit(self.job, Counter(0), nats=self.cluster.nats)
        with self.assertRaisesRegex(tributary.JobDiffers, "has a submitted job.*tributary.delete"):
            self.serve(Counter(0), 1)
        tributary.delete(self.job, nats=self.cluster.nats)
        with self.assertLogs("tributary") as logs:
            server = in_thread(self.serve, Counter(0), 1, encoding={"push": "int8"})
            until(lambda: server.done() or (self.folder / "run/sites.json").exists(), HANG_SECONDS)
            self.finish(self.sites(Counter(0), Counter(1)), server.result(HANG_SECONDS))
        self.assertIn("they travel as float32", "".join(logs.output))

    def test_submit_takes_what_is_refused(self):
        self.cluster.serve("ps-2")
        private = {"privacy": {"epsilon": 8, "delta": 1e-3, "clip": 1}}
        for number, fields in enumerate([private, {"closing": {"quorum": 2}}, {"strategy": "FedBuff"}, {"encoding": {"push": "int8"}}]):
            federated = {"clients": 10, "fraction_train": 0.3}
            self.assertTrue(tributary.submit(f"job-{number}", Counter(0), federated=federated, nats=self.cluster.nats, **fields))


class ForeignBytes(unittest.TestCase):
    def result_of(self, data):
        source = np.frombuffer(data, np.uint8)
        values = plain_values.decode(lambda target, at: np.copyto(target, source[at : at + len(target)]), len(data), True)
        return attachments.result_of({"client": 0, "examples": 1}, values, np.ones(6, np.float32))

    def test_damaged_results_are_valid_or_malformed(self):
        values = {"arrays": [(0, (2, 2)), np.arange(3.0), (4, (2,))], "metrics": {"a": [np.float32(1), {2}, b"xy", "z"]}}
        sound = b"".join(part.tobytes() for part in plain_values.encode(values, foreign=True))
        self.assertEqual([x.shape for x in self.result_of(sound).arrays], [(2, 2), (3,), (2,)])
        rng, refused = np.random.default_rng(0), 0
        for _ in range(5000):
            data = bytearray(sound)
            for at in rng.integers(len(data), size=rng.integers(1, 3)):
                data[at] = rng.choice(list(b'0129-[]",e.fiOSUV\xff'))
            try:
                result = self.result_of(bytes(data))
            except plain_values.Malformed:
                refused += 1
                continue
            self.assertTrue(all(type(x) is np.ndarray and np.isfinite(x).all() for x in result.arrays))
            self.assertLessEqual(sum(x.nbytes for x in result.arrays), len(data) + 24)
        self.assertTrue(1000 < refused < 5000)

    def test_small_bytes_cannot_cost_much(self):
        nested = ()
        for _ in range(20):
            nested = nested, nested
        for values in ({"arrays": [], "metrics": {"a": nested}}, {"arrays": [(0, (6,)), (0, (6,)[:])], "metrics": {}}):
            with self.assertRaises(plain_values.Malformed):
                self.result_of(b"".join(part.tobytes() for part in plain_values.encode(values, foreign=bool(values["arrays"]))))


class Example(unittest.TestCase):
    """examples/federated/own_server.py, with TLS and the sites' own credentials."""

    def start(self, *command, creds=None):
        env = {key: value for key, value in os.environ.items() if key != "TRIBUTARY_NATS"}
        env.update(TRIBUTARY_WORKER=os.path.abspath(program()), PYTHONPATH=PYTHONPATH)
        env.update({"TRIBUTARY_CREDS": f"keys/{creds}.creds"} if creds else {})
        process = subprocess.Popen(command, cwd=self.folder, env=env, stdout=subprocess.PIPE, text=True)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def output(self, process):
        text = process.communicate(timeout=HANG_SECONDS)[0]
        self.assertEqual(process.returncode, 0)
        return text

    def test_one_digest_through_kills(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        ps, example = os.path.abspath(PS), [sys.executable, ROOT / "examples/federated/own_server.py"]
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        self.output(self.start(ps, "keys", "keys", f"--address=127.0.0.1:{port}"))
        starts = {
            "broker": lambda: self.start(ps, "broker", f"--port={port}", "--keys=keys/broker", "--dir=broker", "--log-level=error"),
            "script": lambda: self.start(*example, "server", creds="operator"),
        }
        for name in ("north", "south", "west"):
            self.output(self.start(ps, "keys", "keys", "--add", name, "--job", "hospitals"))
            starts[name] = lambda name=name: self.start(*example, "site", name, creds=name)
        running = {name: start() for name, start in starts.items()}
        rounds = self.folder / "study/rounds.jsonl"
        for round, victim in ((4, "south"), (12, "broker"), (24, "script")):
            until(lambda: rounds.exists() and rounds.read_text().count("\n") >= round, HANG_SECONDS)
            os.kill(running["west"].pid, signal.SIGSTOP)  # The run cannot end before the victim is back.
            self.assertFalse((self.folder / "study/summary.json").exists())
            children = "".join(file.read_text() for file in pathlib.Path(f"/proc/{running[victim].pid}").glob("task/*/children"))
            for pid in (*map(int, children.split()), running[victim].pid):
                os.kill(pid, signal.SIGKILL)
            running[victim].wait()
            running[victim] = starts[victim]()
            os.kill(running["west"].pid, signal.SIGCONT)
        self.assertEqual(self.output(running["script"]), self.output(self.start(*example, "simulate")))
        for name in ("north", "south", "west"):
            self.output(running[name])


if __name__ == "__main__":
    unittest.main()
