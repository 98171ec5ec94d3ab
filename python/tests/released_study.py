"""A study whose bits differ between releases. With release 0.7.0, this script writes the archive of its folders."""

import contextlib
import os
import pathlib
import random
import shutil
import tempfile

import numpy as np

import tributary

ARCHIVE = pathlib.Path(__file__).resolve().parents[2] / "internal/test/testdata/study-0.7.0.zip"


class Client:
    def __init__(self, interrupt_in):
        self.interrupt_in = interrupt_in

    def get_parameters(self, config):
        return [np.zeros(2, np.float32)]

    def fit(self, arrays, config):
        if config["server_round"] == self.interrupt_in:
            raise KeyboardInterrupt
        random.seed(config["seed"])
        return arrays, 1, {"loss": 1}


class Hooks:
    def aggregate(self, round, arrays, results):
        return [np.float32([1e8 if round % 2 else 0.207, arrays[0][1] + random.randrange(1000)])]


def run(folder, rounds=4, interrupt_in=None):
    job = {"clients": 2, "rounds": rounds}
    return tributary.simulate(lambda _: Client(interrupt_in), hooks=Hooks(), dir=folder, resume=True, federated=job)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        run("finished")
        with contextlib.suppress(KeyboardInterrupt):
            run("stopped", interrupt_in=3)
        shutil.make_archive(str(ARCHIVE.with_suffix("")), "zip")
