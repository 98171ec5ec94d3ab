"""Runs sites, and the process groups of sites, as forks of the test, which has already made the slow imports."""

import json
import multiprocessing
import os
import socket
import subprocess

import torch

import tributary
from cluster import HANG_SECONDS, PS, Cluster
from test_simulate import InFolder

PS = os.path.abspath(PS)


def _run(function, environment, report):
    os.environ.update(environment)
    try:
        if environment:
            torch.distributed.init_process_group("gloo")
        report.send(function())
    except Exception as e:
        report.send(e if isinstance(e, tributary.TributaryError) else RuntimeError(repr(e)))
        raise


class SitesCase(InFolder):
    def cluster(self, kind=Cluster):
        cluster = kind()
        self.addCleanup(cluster.close)
        return cluster

    def fork(self, function, size=1):
        """Calls a function in `size` processes, with the variables of torchrun if they are several."""
        with socket.create_server(("127.0.0.1", 0)) as free:
            shared = dict(MASTER_ADDR="127.0.0.1", MASTER_PORT=free.getsockname()[1], WORLD_SIZE=size, LOCAL_WORLD_SIZE=size, TORCHELASTIC_RUN_ID="test")
        started = []
        for rank in range(size):
            environment = {k: str(v) for k, v in dict(shared, RANK=rank, LOCAL_RANK=rank).items()} if size > 1 else {}
            results, report = multiprocessing.Pipe(duplex=False)
            process = multiprocessing.get_context("fork").Process(target=_run, args=(function, environment, report))
            process.start()
            report.close()
            self.addCleanup(process.join)
            self.addCleanup(process.kill)
            self.addCleanup(results.close)
            started.append(results)
        return started

    def outcomes(self, started):
        """Returns each process's result or exception, or None if it has died."""
        def outcome(results):
            self.assertTrue(results.poll(HANG_SECONDS))
            try:
                return results.recv()
            except EOFError:
                return None

        return [outcome(results) for results in started]

    def assert_arrays(self, started, want, atol=0):
        for got in self.outcomes(started):
            self.assertIsInstance(got, list)
            torch.testing.assert_close(got, want, rtol=0, atol=atol)

    def model(self, *args):
        """Runs `tributary model`, and returns its answer."""
        return json.loads(subprocess.check_output([PS, "model", "--json", *args]))

    def refusal(self, *args):
        run = subprocess.run([PS, "model", *args], capture_output=True, text=True)
        self.assertEqual(run.returncode, 1, run.stdout)
        return run.stderr
