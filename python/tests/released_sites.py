"""A study with real sites. With release 0.8.0, this script writes the archive of its folders after round 2."""

import contextlib
import os
import pathlib
import shutil
import tempfile
import threading

import numpy as np

import tributary
from cluster import HANG_SECONDS, Cluster

ARCHIVE = pathlib.Path(__file__).resolve().parents[2] / "internal/test/testdata/sites-0.8.0.zip"
NAMES = ["north", "south"]


class Client:
    def __init__(self, number):
        self.number = number

    def get_parameters(self, config):
        return [np.zeros(2, np.float32)]

    def fit(self, arrays, config):
        state = tributary.client_state()
        state["step"] = state.get("step", 0) + 1 + self.number
        return [arrays[0] + state["step"]], 1, {}


class Hooks:
    def __init__(self, interrupt_in):
        self.interrupt_in = interrupt_in

    def configure(self, round, clients):
        if round == self.interrupt_in:
            raise KeyboardInterrupt


def run(folder, nats, names, interrupt_in=None, **job):
    """Runs the script, and the sites with the given names."""
    access = {"nats": nats, "wait": HANG_SECONDS}
    for name in names:
        options = {"name": name, "state": folder / "states", **access}
        threading.Thread(target=tributary.run_client, args=("released", Client(NAMES.index(name))), kwargs=options, daemon=True).start()
    job.update(access, sites=NAMES, hooks=Hooks(interrupt_in), federated={"rounds": 4})
    return tributary.run_server("released", Client(0), dir=folder / "study", resume=True, **job)


if __name__ == "__main__":
    with contextlib.closing(Cluster(0)) as cluster, tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        with contextlib.suppress(KeyboardInterrupt):
            run(pathlib.Path(), cluster.nats, NAMES, interrupt_in=3)
        shutil.make_archive(str(ARCHIVE.with_suffix("")), "zip")
