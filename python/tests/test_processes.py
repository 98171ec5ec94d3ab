"""simulate with processes= and executor=.

Most cases are scripts of their own. Their processes start without torch, which this one may have imported.
"""

import importlib.util
import json
import os
import pathlib
import signal
import subprocess
import sys
import textwrap
import unittest

from cluster import long, until
from test_simulate import InFolder

HERE = pathlib.Path(__file__).resolve().parent
needs_cloudpickle = unittest.skipUnless(importlib.util.find_spec("cloudpickle"), "NOT RUN: processes= needs cloudpickle")
# Release 0.5.0 has printed these for studies.py.
RELEASED = {
    "FedAvg": "e5d56ff05a87",
    "FedYogi": "be94c3a418ec",
    "FedBuff": "eb385d1eb0bf",
    "FedMedian": "11ccaa349687",
    "privacy": "45d7ac701bad",
    "hooks": "e97e8b946b15",
    "nodes": "04c78841570e",
}
PRELUDE = """
import logging, os, sys, time, unittest
import numpy as np
import tributary

test = unittest.TestCase()
script = os.getpid()
said = []
handler = logging.Handler()
handler.emit = lambda record: said.append(record.getMessage())
logging.root.addHandler(handler)
SMALL = {"clients": 3, "rounds": 3}

def first(name):
    try:
        os.close(os.open(name, os.O_CREAT | os.O_EXCL))
        return True
    except FileExistsError:
        return False

def clients(update):
    class Client:
        def __init__(self, number):
            self.number = number
        def get_parameters(self, config):
            return [np.zeros(2, np.float32)]
        def fit(self, parameters, config):
            return [parameters[0] + (update(self.number, config["server_round"]) or 0)], 1 + self.number, {}
    return Client

def simulate(update, **options):
    return tributary.simulate(clients(update), **{"federated": SMALL, **options})
"""


def write(path, text):
    pathlib.Path(path).parent.mkdir(parents=True, exist_ok=True)
    pathlib.Path(path).write_text(textwrap.dedent(text))


def is_running(pid):
    state = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True).stdout.strip()
    return bool(state) and not state.startswith("Z")


@needs_cloudpickle
class Scripts(InFolder):
    def python(self, *args, **environment):
        done = subprocess.run([sys.executable, *args], capture_output=True, text=True, env={**os.environ, **environment})
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def script(self, text, **environment):
        """Runs code without a file, as a notebook does."""
        return self.python("-c", PRELUDE + textwrap.dedent(text), **environment)


class Digests(Scripts):
    def studies(self, names, *way):
        """Checks the digests of some jobs, and returns their rounds."""
        results = json.loads(self.python(str(HERE / "studies.py"), ",".join(names), *way))
        self.assertEqual({name: digest for name, (digest, _) in results.items()}, {name: RELEASED[name] for name in names})
        return {name: rounds for name, (_, rounds) in results.items()}

    def check(self, *ways):
        want = self.studies(RELEASED)
        self.assertTrue(any(c.get("asked", 0) not in (0, r["round"]) for r in want["FedBuff"] for c in r["clients"]), "no client is late")
        for way in ways:
            with self.subTest(way):
                self.assertEqual(self.studies(RELEASED, *way), want)

    def test_two_processes(self):
        self.studies(["hooks", "nodes"], "2")

    @long
    def test_other_numbers_and_the_standard_executors(self):
        self.check(["1"], ["3"], ["16"], ["4", "ProcessPoolExecutor"], ["5", "ThreadPoolExecutor"])

    @long
    @unittest.skipUnless(importlib.util.find_spec("distributed"), "NOT RUN: this Python lacks Dask's package distributed")
    def test_dask(self):
        self.check(["4", "dask"])


class Copies(Scripts):
    def test_clients_of_every_class_are_seeded(self):
        self.script("""
            from random import random
            from numpy.random import rand

            class Drawing:
                def __init__(self, number):
                    self.split = rand(), random()
                def get_parameters(self, config):
                    return [np.zeros(3, np.float32)]
                def fit(self, parameters, config):
                    assert tributary.client_state().setdefault("split", self.split) == self.split
                    drawn = rand(), random()
                    assert drawn[0] == np.random.RandomState(config["seed"]).rand()
                    return [parameters[0] + [*drawn, sum(self.split)]], 1, {}

            want = tributary.simulate(Drawing, federated=SMALL, processes=1)
            np.random.seed(1)
            got = tributary.simulate(Drawing, federated=SMALL, processes=2, evaluate=lambda *_: {"drawn": rand()})
            test.assertEqual((got.digest, said), (want.digest, []))
            drawn = np.random.RandomState(1).rand(4).tolist()  # The first client has drawn one number.
            test.assertEqual([x["measures"][0]["value"] for x in got.rounds], drawn[1:])
            test.assertEqual(rand(), drawn[1])
        """)

    def test_variables_of_own_modules_travel_and_those_of_libraries_do_not(self):
        write("task.py", """
            import threading
            import library

            MISSING = object()
            lock = threading.Lock()
            rate = 1
            partitions = {}
            connection = None

            class Config:
                scale = 1
                lambda_ = 1

            def update(number, server_round, default=MISSING):
                import lazy
                assert default is MISSING and library.setting == "imported" and connection is None
                with lock:
                    return rate * partitions[number] * Config.scale * Config.lambda_ * lazy.factor
        """)
        write("lazy.py", "factor = 1")
        write("checkout/library.py", 'import logging\nlogging.getLogger("study").setLevel(logging.ERROR)\nsetting = "imported"')
        write("site/library-1.dist-info/METADATA", "Name: library")
        write("site/library-1.dist-info/direct_url.json", json.dumps({"url": pathlib.Path("checkout").resolve().as_uri(), "dir_info": {"editable": True}}))
        write("main.py", PRELUDE + textwrap.dedent("""
            import functools, threading
            assert first("started"), "the script runs again"
            sys.path += ["checkout", "site"]
            import lazy, library, task

            task.rate = 2
            task.partitions.update({0: 3, 1: 3, 2: 3})
            task.Config.scale = 2.5
            task.Config.lambda_ = 2
            task.connection = threading.Lock()
            lazy.factor = 7
            library.setting = "set by the script"
            logging.getLogger("study").setLevel(logging.INFO)

            @functools.lru_cache
            def cached(number):
                return task.update(number, 1)

            def update(number, server_round):
                logging.getLogger("study").info("client %d", number)
                return cached(number)

            result = simulate(update, processes=2, federated={"clients": 3, "rounds": 1})
            test.assertEqual(result.arrays[0].tolist(), [210, 210])
            test.assertCountEqual([text[:40] for text in said], ["client 0", "client 1", "client 2", "task.connection is a lock that cannot be"])
        """))
        self.python("main.py")

    def test_a_silenced_log_stays_silent(self):
        self.script("""
            import concurrent.futures, multiprocessing

            def update(number, round):
                logging.getLogger("tributary").warning("a warning")
                logging.getLogger("tributary").error("an error")

            one_call = {"clients": 1, "min_available_nodes": 1, "min_train_nodes": 1, "rounds": 1}
            logging.disable(logging.WARNING)
            simulate(update, processes=1, federated=one_call, dir="disabled")
            test.assertEqual(said, ["an error"])
            logging.disable(logging.NOTSET)
            logging.getLogger("tributary").setLevel(logging.ERROR)
            with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as executor:
                simulate(update, executor=executor, federated=one_call, dir="level")
            test.assertEqual(said, ["an error", "an error"])
        """)

    def test_a_process_has_one_gpu_and_one_thread(self):
        self.script("""
            del os.environ["OMP_NUM_THREADS"]

            def update(number, server_round):
                first(f"seen {os.getpid()} {os.environ['CUDA_VISIBLE_DEVICES']} {os.environ['OMP_NUM_THREADS']}")
                while sum(name.startswith("seen") for name in os.listdir()) < 3:  # All three train at the same time.
                    time.sleep(0.01)

            simulate(update, processes=3, federated={"clients": 3, "rounds": 1})
            seen = [name.split()[2:] for name in os.listdir() if name.startswith("seen")]
            test.assertEqual(sorted(seen), [["4", "1"], ["4", "1"], ["7", "1"]])
        """, CUDA_VISIBLE_DEVICES="4,7", OMP_NUM_THREADS="1")

    def test_variables_that_differ_between_processes_get_a_warning(self):
        self.script("""
            import argparse
            own, rate, rng, args = {}, [1], np.random.default_rng(0), argparse.Namespace(lr=1.0, best=0)

            def personal(number, server_round):
                own[number] = own.get(number, np.zeros(3)) + server_round

            class Decay:
                def after_round(self, round, arrays, metrics):
                    rate[0] /= 2

            def evaluate(round, arrays):
                args.best += 1.0
                args.lr /= 2

            for update, options, want in (
                (personal, {}, r"^client 0 in round 2: fit has changed the variable own\\[0\\], .* depend on processes="),
                (lambda *_: rng.random(), {}, "^client 1 in round 1: fit has changed the variable rng,"),
                (lambda *_: rate[0], {"hooks": Decay()}, r"^after_round has changed the variable rate\\[0\\] in round 1, .* processes="),
                (lambda *_: args.lr, {"evaluate": evaluate}, "^evaluate= has changed the variable args.lr in round 1"),
            ):
                simulate(update, processes=1, **options)
                test.assertRegex(said.pop(), want)
                test.assertEqual(said, [])
        """)

    def test_no_check_calls_fit_and_caches_get_no_warning(self):
        self.script("""
            calls, cache, history = [0], {}, []

            def data(name):
                calls[0] += name == "test"  # Only evaluate= counts, in the script.
                return cache.setdefault(name, np.ones(3))

            def update(number, server_round):
                assert first(f"{number} {server_round}"), "a call is repeated"
                return data(number).sum()

            class Log:
                def after_round(self, round, arrays, metrics):
                    history.append(arrays[0].sum())

            simulate(update, processes=1, hooks=Log(), evaluate=lambda *_: data("test").sum())
            test.assertEqual(said, [])
        """)


class Failures(Scripts):
    def test_a_call_is_repeated_until_it_has_ended_three_processes(self):
        self.script("""
            def update(deaths):
                def die(number, server_round):
                    state = tributary.client_state()
                    state["calls"] = state.get("calls", 0) + 1
                    if (number, server_round) == (1, 3) and any(first(f"{deaths}-{i}") for i in range(deaths)):
                        os.kill(os.getpid(), 9)
                    return state["calls"] * number
                return die

            want = simulate(update(0)).digest
            with test.assertRaisesRegex(tributary.TributaryError, "client 1 in round 3 was ended by SIGKILL.* 3 processes.*fewer processes="):
                simulate(update(4), processes=1, dir="run")
            test.assertEqual(simulate(update(4), processes=2, dir="run", resume=True).digest, want)
            test.assertEqual(said, ["the process of client 1 in round 3 was ended by SIGKILL, so a new process repeats the call"] * 3)
        """)

    def test_an_exception_keeps_its_class_and_traceback(self):
        self.script("""
            import concurrent.futures, threading

            class NoData(Exception):
                def __init__(self, number, path):
                    super().__init__(f"{path} lacks client {number}")
                    self.number = number

            def read_partition(number, server_round):
                if number == 2:
                    raise NoData(number, "data")

            for options in {"processes": 1}, {"executor": concurrent.futures.ProcessPoolExecutor(1)}:
                with test.assertRaisesRegex(NoData, "^data lacks client 2$") as caught:
                    simulate(read_partition, **options)
                test.assertEqual(caught.exception.number, 2)
                test.assertIn("in read_partition", str(caught.exception.__cause__))
                test.assertEqual(said.pop(), "fit of client 2 in round 1 raised an exception")
        """)

    def test_refusals(self):
        write("study.py", """
            import __main__
            def update(number, server_round): ...
            __main__.simulate(update, processes=1)
        """)
        self.script("""
            import threading
            lock = threading.Lock()

            for options, text in [
                ({"processes": 0}, "^processes=0: want the number"),
                ({"processes": True}, "^processes=True: want the number"),
                ({"processes": 5000}, "^processes=5000: want a number from 1 to 1024"),
                ({"executor": 8}, "^executor=8: want a concurrent.futures.Executor"),
            ]:
                test.assertRaisesRegex(tributary.Invalid, text, simulate, max, **options)
            with test.assertRaisesRegex(tributary.Invalid, "^processes: make_client uses the variable lock, which cannot be copied"):
                simulate(lambda *_: lock.locked(), processes=1)
            with test.assertRaisesRegex(tributary.Invalid, "the module study calls simulate while it is being imported"):
                import study
            sys.modules["cloudpickle"] = None
            test.assertRaisesRegex(tributary.Invalid, "pip install cloudpickle", simulate, max, processes=1)
            test.assertFalse(os.path.exists("runs"))
        """)

    def interrupt(self, text, signal_number, count):
        """Sends a signal to a script once `count` processes hang, and waits until they have ended."""
        script = subprocess.Popen([sys.executable, "-c", PRELUDE + textwrap.dedent(text), "hang"], stderr=subprocess.PIPE, text=True)
        self.addCleanup(script.communicate)
        self.addCleanup(script.kill)
        until(lambda: script.poll() is not None or len(list(pathlib.Path().glob("hangs-*"))) >= count)
        if script.poll() is not None:
            self.fail(script.stderr.read())
        script.send_signal(signal_number)
        self.assertEqual(script.wait(), -signal_number)
        for mark in pathlib.Path().glob("hangs-*"):
            until(lambda: not is_running(int(mark.name.removeprefix("hangs-"))), 60)
            mark.unlink()
        script.stderr.read()  # It ends when the Go worker has saved the run, and no process has the pipe.

    def test_no_process_or_loader_outlives_the_script(self):
        text = """
            import ctypes, signal
            signal.signal(signal.SIGINT, signal.default_int_handler)

            def hang(number, server_round):
                os.fork()  # as a DataLoader does
                first(f"hangs-{os.getpid()}")
                (ctypes.PyDLL if sys.platform == "linux" else ctypes.CDLL)(None).sleep(600)  # PyDLL holds the interpreter's lock.

            simulate(hang, processes=1)
        """
        for signal_number in signal.SIGINT, signal.SIGKILL:
            self.interrupt(text, signal_number, 2)

    @long
    def test_fedbn_has_one_digest_after_every_interruption(self):
        text = """
            import signal, torch
            from test_simulated_clients import fedbn_client
            signal.signal(signal.SIGINT, signal.default_int_handler)

            def before(number, server_round):
                if os.getpid() != script and (number, server_round) == (1, 3) and first("killed"):
                    os.kill(os.getpid(), 9)
                if "hang" in sys.argv and server_round == HANGS_IN and os.getpid() != script:
                    first(f"hangs-{os.getpid()}")
                    time.sleep(600)

            HANGS_IN = 7 if os.path.exists("killed") else 4
            options = {} if "calm" in os.environ else dict(dir="run", resume=True, processes=2 if "hang" in sys.argv else 3)
            print(tributary.simulate(lambda n: fedbn_client(n, before), federated={"clients": 3, "rounds": 9}, **options).digest)
        """
        want = self.script(text, calm="1")
        for signal_number in signal.SIGINT, signal.SIGKILL:
            self.interrupt(text, signal_number, 2)
        self.assertEqual((self.script(text), os.path.exists("killed")), (want, True))


class TorchSettings(Scripts):
    def test_they_reach_the_processes(self):
        self.script("""
            import torch
            torch.set_default_dtype(torch.float64)
            torch.set_float32_matmul_precision("high")

            def update(number, round):
                settings = torch.zeros(1).dtype, torch.get_float32_matmul_precision()
                return int(os.getpid() != script and settings == (torch.float64, "high"))

            result = simulate(update, processes=2, federated={"clients": 2, "rounds": 1})
            test.assertEqual(result.arrays[0].tolist(), [1, 1])
        """)


@long
class Torch(Scripts):
    def test_settings_a_shared_float64_model_and_a_loader(self):
        self.script("""
            import copy, torch
            torch.set_default_dtype(torch.float64)
            torch.use_deterministic_algorithms(True)
            torch.set_float32_matmul_precision("high")
            torch.backends.cudnn.benchmark = True
            torch.manual_seed(0)
            model, data = torch.nn.Linear(200, 30), torch.randn(3, 40, 200)

            def make_client(number, model=model):
                def train(model, config):
                    assert torch.zeros(1).dtype == torch.float64 and torch.are_deterministic_algorithms_enabled()
                    assert torch.get_float32_matmul_precision() == "high" and torch.backends.cudnn.benchmark
                    optimizer = torch.optim.SGD(model.parameters(), 0.1)
                    for batch in torch.utils.data.DataLoader(part, 10, shuffle=True, num_workers=1):
                        optimizer.zero_grad()
                        model(batch).square().mean().backward()
                        optimizer.step()
                    return {"examples": len(part)}

                part, _ = torch.utils.data.random_split(data[number], [30, 10])
                return tributary.TorchClient(model, train)

            want = tributary.simulate(lambda number: make_client(number, copy.deepcopy(model)), federated=SMALL)
            result = tributary.simulate(make_client, federated=SMALL, processes=2)
            test.assertEqual(model.weight.tolist(), result.arrays[0].tolist())
            test.assertEqual(result.digest, want.digest)
            test.assertEqual(said, [])
        """)
