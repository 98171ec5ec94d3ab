"""The processes of a study with a deadline: `deadline_study.py script|SITE URL`. Files in the current folder steer them."""

import os
import pathlib
import signal
import sys

import numpy as np

import tributary
from cluster import HANG_SECONDS, until

SITES = ["north", "south", "west", "east"]


def trained(model, number, calls):
    return model + (np.float32([number, calls, number * calls]) - model) / 2


def note(event):
    pathlib.Path(event).touch()


def wait_for(event):
    until(lambda: os.path.exists(event))


def crash(event):
    """Kills this process and its Go child, which would otherwise end in order."""
    for pid in pathlib.Path(f"/proc/self/task/{os.getpid()}/children").read_text().split():
        os.kill(int(pid), signal.SIGKILL)
    note(event)
    os.kill(os.getpid(), signal.SIGKILL)


class Hospital:
    def __init__(self, name):
        self.name = name
        self.number = SITES.index(name)

    def get_parameters(self, config):
        return [np.zeros(3, np.float32)]

    def fit(self, arrays, config):
        state = tributary.client_state()
        state["calls"] = state.get("calls", 0) + 1
        if config["server_round"] == 2:
            if self.name == "south" and not os.path.exists("south has died"):
                crash("south has died")
            wait_for("south has died")
        if config["server_round"] == 4:
            if self.name == "west":
                note("west is late")
                wait_for("the script has died")
            wait_for("west is late")
        return [trained(arrays[0], self.number, state["calls"])], 1 + self.number, {"loss": 1}

    def evaluate(self, arrays, config):
        return float(arrays[0][0]), 10 + self.number, {"calls": tributary.client_state().get("calls", 0)}


class Server:
    def aggregate(self, round, arrays, results):
        tributary.server_state().setdefault("aggregated", []).append([SITES[x.number] for x in results])

    def after_round(self, round, arrays, metrics):
        if round == 5 and not os.path.exists("the script has died"):
            crash("the script has died")
        pathlib.Path("aggregated").write_text(repr(tributary.server_state()["aggregated"]))


def serve(url, quorum):
    job = {"strategy": "FedYogi", "federated": {"rounds": 6, "fraction_evaluate": 1}}
    job.update(nats=url, creds="keys/operator.creds", wait=HANG_SECONDS, closing={"deadline": "600ms", "quorum": quorum})
    return tributary.run_server("study", Hospital("north"), sites=SITES, hooks=Server(), dir="study", resume=True, **job)


if __name__ == "__main__":
    role, url = sys.argv[1:]
    if role == "script":
        serve(url, 3)
    else:
        access = {"nats": url, "creds": f"keys/{role}.creds", "wait": HANG_SECONDS}
        np.save(role, tributary.run_client("study", Hospital(role), state="states", replace=True, **access)[0])
