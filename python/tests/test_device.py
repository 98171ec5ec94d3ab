"""Compares the main features on a device with the CPU.

`make test-device DEVICE=cuda` runs this file as a program. As a module of the other tests it takes the simulated GPU
of gpus.py, on which torch turns autocast and the scaler off.

The program prints the versions, whether CUDA has pinned the shared memory, and the times of a step and of its copies with
and without packing. It also checks the device's random numbers, a divided evaluation, that packing changes no result, and
that a finished job frees its model. A missing device is a failure.
"""

import contextlib
import gc
import importlib.util
import multiprocessing
import os
import platform
import statistics
import sys
import tempfile
import time
import unittest
import weakref
from unittest import mock

import torch

import device_cases as cases
import tributary
from cluster import HANG_SECONDS, Cluster, long
from gpus import GPUs
from tributary._evaluation import board, caller
from tributary._federated.round_seeds import SecretSeed
from unpacked import unpacked

TOLERANCE = 1e-3  # Training moves the weights by about 0.1.
HALF_TOLERANCE = 2e-2
IS_RECENT = hasattr(torch.amp, "GradScaler")


def long_as_module(test):
    """Marks a long test, which `make test-device` runs nevertheless."""
    return test if __name__ == "__main__" else long(test)


@contextlib.contextmanager
def own_cluster():
    with contextlib.closing(Cluster()) as cluster, mock.patch.dict(os.environ, TRIBUTARY_NATS=cluster.nats):
        yield


def evaluate_in(folder, device, index, job):
    """Runs in a process of its own. Without a device, it takes a simulated GPU."""
    os.chdir(folder)
    caller.PATIENCE, board.OPENING = HANG_SECONDS, 1000 * HANG_SECONDS
    with contextlib.nullcontext() if device else GPUs().installed():
        return cases.divided_evaluation(device or f"cuda:{index}", index, job)


class Device(unittest.TestCase):
    real = ""  # the device that the command line names

    @classmethod
    def setUpClass(cls):
        if not cls.real and not IS_RECENT:
            raise unittest.SkipTest("NOT RUN: the cases on simulated GPUs need torch 2.3")
        stack = contextlib.ExitStack()
        cls.addClassCleanup(stack.close)
        stack.enter_context(own_cluster())

    @contextlib.contextmanager
    def device(self):
        with contextlib.nullcontext() if self.real else GPUs().installed():
            yield self.real or "cuda:1"
            gc.collect()

    def test_results_are_those_of_the_cpu(self):
        for name, case in cases.CASES.items():
            with self.subTest(name):
                if "scaler" in name and not IS_RECENT:
                    self.skipTest("NOT RUN: this torch has no scaler for the CPU")
                want = torch.tensor(case("cpu"))
                with self.device() as device:
                    got = case(device)
                gap = float((torch.tensor(got) - want).abs().max())
                print(f"{name.replace('_', ' ')}: {gap:.1e} from the CPU", flush=True)
                self.assertLess(gap, HALF_TOLERANCE if "half" in name else TOLERANCE)

    def test_packing_halves_the_copies_and_changes_no_bit(self):
        def run(device):
            model = torch.nn.ParameterList([cases.X[:7, :7].bfloat16(), cases.X[7].clone(), cases.X.bfloat16()]).to(device)
            with contextlib.closing(cases.wrap(model, overlap=True, settings={**cases.NATIVE, "bundle": 2})) as opt:
                shared = opt._loop.member.work_values(), opt.session._gradient(0)
                while not opt.ended:
                    opt.zero_grad()
                    sum((p - opt.unit[0]).square().float().sum() for p in model).backward()  # These gradients repeat on any device.
                    opt.step()
                return cases.values(model), [x.itemsize for views in shared for x in views.values()]

        with self.device() as device:
            with unpacked():
                want, sizes = run(device)
            self.assertEqual(sizes, [4] * 6)
            self.assertEqual(run(device), (want, [2, 4, 2] * 2))

    @long_as_module
    @unittest.skipUnless(importlib.util.find_spec("cloudpickle"), "NOT RUN: processes= needs cloudpickle")
    def test_clients_in_two_processes(self):
        want = torch.tensor(cases.clients_in_processes("cpu", None))
        got = torch.tensor(cases.clients_in_processes(self.real or "cpu", 2))  # Other processes lack the simulated GPU.
        gap = float((got - want).abs().max())
        print(f"clients in two processes: {gap:.1e} from the CPU", flush=True)
        self.assertLess(gap, TOLERANCE)

    def test_two_processes_divide_an_evaluation(self):
        def run(device, job):
            # CUDA cannot be used after a fork. Two tasks get two processes, because each waits for the other.
            with tempfile.TemporaryDirectory() as folder, multiprocessing.get_context("spawn" if self.real else "fork").Pool(2) as pool:
                return pool.starmap_async(evaluate_in, [(folder, device, index, job) for index in (0, 1)], 1).get(HANG_SECONDS)

        cases.adam(cases.network("cpu"))  # The forked processes then have the imports of torch's first optimizer.
        (want, _), _ = run("cpu", "evaluation-on-cpu")
        for loss, indexes in run(self.real, "evaluation-on-device"):
            print(f"divided evaluation: {abs(loss - want):.1e} from the CPU", flush=True)
            self.assertEqual(indexes, {0, 1})
            self.assertLess(abs(loss - want), HALF_TOLERANCE)

    def test_a_finished_job_frees_its_model_without_a_collection(self):
        def run(device):
            model = cases.network(device)
            opt = cases.wrap(model)
            scheduler = torch.optim.lr_scheduler.StepLR(opt, 1)
            for _, batches in opt.epochs(cases.DATA, 16, seed=0):
                cases.train(model, opt, batches, after=scheduler.step)
            return weakref.ref(model), weakref.ref(model[0].weight)

        cases.adam(cases.network("cpu"))  # The imports of torch's first optimizer keep their caller's frame.
        gc.disable()
        self.addCleanup(gc.enable)
        with self.device() as device:
            self.assertEqual([ref() for ref in run(device)], [None, None])

    def test_saved_state_is_on_the_cpu(self):
        with self.device() as device:
            model = cases.network(device)
            with contextlib.closing(cases.wrap(model)) as opt:
                cases.train(model, opt)
                self.assertEqual({entry["exp_avg"].device.type for entry in opt.state_dict()["state"].values()}, {"cpu"})

    def test_seed_of_a_client_reaches_the_device(self):
        def drawn(seed):
            client = tributary.TorchClient(cases.network("cpu"), lambda model, config: {"examples": 1, "drawn": cases.draw(device)})
            return client.fit(client.get_parameters(), {"seed": seed})[2]["drawn"]

        with self.device() as device:
            self.assertEqual(drawn(1), drawn(1))
            self.assertEqual(len({drawn(seed) for seed in (1, 2, SecretSeed(1), SecretSeed(1))}), 4)

    def test_calls_of_a_closure_draw_the_same_numbers(self):
        with self.device() as device:
            self.assertEqual(cases.draws_of_closures(device), [1] * 4)


def milliseconds_per_step(model, opt, batches):
    times = []
    for x, y in batches:
        began = time.perf_counter()
        opt.zero_grad()
        cases.loss_of(model, x, y).backward()
        opt.step()
        model[-1].bias[0].item()  # This waits for the device.
        times.append(time.perf_counter() - began)
    return 1000 * statistics.median(times)


def report_speed(device, steps=30):
    model = cases.network(device, torch.nn.Linear(16, 2048), torch.nn.Linear(2048, 2048), torch.nn.Linear(2048, 16))
    plain = milliseconds_per_step(model, torch.optim.AdamW(model.parameters(), lr=1e-4), [(cases.X, cases.Y)] * steps)
    with own_cluster(), contextlib.closing(cases.wrap(model, 1e-4, steps=steps, ranks=1)) as opt:
        job = milliseconds_per_step(model, opt, opt.loader(cases.DATA, len(cases.X), seed=0))
        pinned = opt._loop.tensors._transfer._pinned
        print("pinning:", "only CUDA has it" if pinned is None else f"worked for {sum(pinned.known.values())} of {len(pinned.known)} ranges")
    size = sum(p.numel() for p in model.parameters()) / 1e6
    print(f"a step of AdamW with {size:.1f} M parameters: {job:.1f} ms in a job, {plain:.1f} ms in plain torch (medians of {steps})", flush=True)


def seconds_of_copies(model, repeats):
    """Returns the median times in which a job copies the parameters to the model's device, and the gradients from it."""
    def seconds(copy):
        began = time.perf_counter()
        copy()
        model[-1][-1].item()  # This waits for the device.
        return time.perf_counter() - began

    with contextlib.closing(cases.wrap(model, ranks=1, settings={"encoding": "native"})) as opt:
        sum(p.sum() for p in model).backward()
        tensors = opt._loop.tensors
        copies = [lambda: tensors.install(opt._loop.member.work_values), lambda: tensors.write_gradients(0, 0)]
        return [statistics.median(seconds(copy) for _ in range(repeats)) for copy in copies]


def report_copies(device, million=32, repeats=9):
    model = torch.nn.ParameterList(torch.ones(million * 10**6 // 4, dtype=torch.bfloat16) for _ in range(4)).to(device)
    print(f"a step's copies of {million} M bfloat16 parameters (medians of {repeats}):")
    for name, memory in ("packed", contextlib.nullcontext()), ("float32", unpacked()):
        with own_cluster(), memory:
            there, back = seconds_of_copies(model, repeats)
        billion = (there + back) * 1000 / million
        print(f"  {name} shared memory: {there:.4f} s to the device, {back:.4f} s from it; {billion:.2f} s per billion parameters", flush=True)


def main(device):
    try:
        torch.ones(1).to(device).item()
    except Exception as error:  # Its class depends on the device and on torch's build.
        reason = str(error).partition("\n")[0]
        sys.exit(f"test-device: torch {torch.__version__} in {sys.executable} has no device {device} ({reason:.100}): set DEVICE= or PYTHON=")
    name = f"{torch.cuda.get_device_name(device)}, CUDA {torch.version.cuda}" if device.startswith("cuda") else platform.machine()
    print(f"tributary {tributary.__version__}, torch {torch.__version__}, Python {platform.python_version()}, {device} ({name})", flush=True)
    report_speed(device)
    report_copies(device)
    Device.real = device
    unittest.main(argv=sys.argv[:1])


if __name__ == "__main__":
    main(sys.argv[1])
