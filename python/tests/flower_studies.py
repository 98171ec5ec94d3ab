"""Runs the apps of flower_apps.py with the command `tributary flower`, and with Flower's code in a plain loop."""

import copy
import importlib.util
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

from cluster import HANG_SECONDS, HERE, PS

needs_flower = unittest.skipUnless(importlib.util.find_spec("flwr"), "needs flwr")
CONFIG = {"parts": "FedAvg", "rounds": 3, "lr": 0.1, "timeout": 3600, "least": 2, "central": True, "noise": False, "own-seed": False}


def pairs(config):
    return " ".join(f"{key.replace('_', '-')}={json.dumps(value)}" for key, value in config.items())


class Case(unittest.TestCase):
    """Has a folder with the apps "new", "old" and "masked". A study's results go to the folder NAME-results."""

    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for app, prefix in ("new", ""), ("old", "old_"), ("masked", "masked_"):
            (self.folder / app).mkdir()
            shutil.copy(HERE / "flower_apps.py", self.folder / app / "parts.py")
            (self.folder / app / "pyproject.toml").write_text(
                f'[project]\nname = "{app}"\nversion = "1.0"\n[tool.flwr.app.components]\nserverapp = "parts:{prefix}server"\n'
                f'clientapp = "parts:{prefix}client"\n[tool.flwr.app.config]\n' + pairs(CONFIG).replace(" ", "\n"))

    def results(self, study):
        (self.folder / f"{study}-results").mkdir(exist_ok=True)
        return self.folder / f"{study}-results"

    def start(self, study, *args, **variables):
        variables = {"RESULTS": str(self.results(study)), "TRIBUTARY_PYTHON": sys.executable, "XDG_STATE_HOME": str(self.folder), **variables}
        output = self.enterContext(tempfile.NamedTemporaryFile("a", dir=self.folder))
        process = subprocess.Popen([PS, *map(str, args)], cwd=self.folder, env={**os.environ, **variables}, stdout=output, stderr=output)
        process.text = pathlib.Path(output.name).read_text
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def ended(self, process, status=0):
        """Waits for a process, and returns its output."""
        self.assertEqual(process.wait(HANG_SECONDS), status, process.text()[-3000:])
        return process.text()

    def simulate(self, study, *flags, app="new", nodes=3, status=0, env={}, **config):
        args = "flower", "simulate", app, "--dir", study, "--nodes", nodes, *flags, *(["--run-config", pairs(config)] if config else [])
        return self.ended(self.start(study, *args, **env), status)

    def command(self, *args, status=0):
        return self.ended(self.start("command", *args), status)

    def digest(self, output):
        return re.search(r"^digest (\w{64})$", output, re.M)[1]

    def result(self, study):
        return json.loads((self.results(study) / "result.json").read_text())

    def calls(self, study):
        return (self.results(study) / "calls").read_text().splitlines()

    def rounds(self, study):
        return [json.loads(line) for line in (self.folder / study / "rounds.jsonl").read_text().splitlines()]

    def plain_loop(self, prefix="", nodes=3, **config):
        """Returns the result of an app whose Grid only calls the ClientApp."""
        import flower_apps
        from flwr.app import Context, RecordDict
        from flwr.supercore.task_identity import TaskIdentity

        TaskIdentity.task_id = TaskIdentity.run_id = TaskIdentity.node_id = 1
        config = {**CONFIG, **{key.replace("_", "-"): value for key, value in config.items()}}
        contexts = {50 + n: Context(1, 50 + n, {"partition-id": n, "num-partitions": nodes}, RecordDict(), config) for n in range(nodes)}
        with mock.patch.dict(os.environ, RESULTS=str(self.results("plain"))), self.assertLogs("flwr"):
            getattr(flower_apps, f"{prefix}server")(PlainGrid(getattr(flower_apps, f"{prefix}client"), contexts), Context(1, 1, {}, RecordDict(), config))
        return self.result("plain")


class PlainGrid:
    run = mock.Mock(run_id=1)

    def __init__(self, client_app, contexts):
        self.client_app, self.contexts, self.replies = client_app, contexts, {}

    def get_node_ids(self):
        return list(self.contexts)

    def send_and_receive(self, messages, timeout=None):
        return [self.client_app(copy.deepcopy(m), self.contexts[m.metadata.dst_node_id]) for m in messages]

    def push_messages(self, messages):
        for number, message in enumerate(messages, len(self.replies)):
            vars(message.metadata)["_message_id"] = str(number)
        ids = [message.metadata.message_id for message in messages]
        self.replies.update(zip(ids, self.send_and_receive(messages)))
        return ids

    def pull_messages(self, reply_to_message_ids):
        return [self.replies[id] for id in reply_to_message_ids]
