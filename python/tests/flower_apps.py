"""Flower apps for the tests. They know nothing of Tributary. Each ServerApp writes its result to $RESULTS/result.json.

With KILL="FedAvg 3 client 2.1", the server kills itself in round 3 of FedAvg, and so does the process of partition 1 in
round 2, once each. The nodes append each message that they compute to $RESULTS/calls.
"""

import json
import os
import pathlib
import random
import signal
import threading
import time

import numpy as np
from flwr.app import Array, ArrayRecord, ConfigRecord, Error, Message, MetricRecord, RecordDict
from flwr.client import NumPyClient
from flwr.client.mod import secaggplus_mod
from flwr.clientapp import ClientApp
from flwr.common import ndarrays_to_parameters
from flwr.server import LegacyContext, ServerAppComponents, ServerConfig
from flwr.server import strategy as old
from flwr.server.workflow import DefaultWorkflow, SecAggPlusWorkflow
from flwr.serverapp import ServerApp
from flwr.serverapp import strategy as new

MARKS = []  # The server appends to it, which no node may see.


def path(name):
    return pathlib.Path(os.environ["RESULTS"], name)


def is_set(variable, place):
    return f" {place} " in f" {os.environ.get(variable, '')} "


def pass_by(place):
    """Kills this process, waits for the file `go`, or raises an exception, as the environment asks for a place."""
    if is_set("KILL", place) and not path(place).exists():
        path(place).touch()
        os.kill(os.getpid(), signal.SIGKILL)
    if is_set("HOLD", place):
        path(place).touch()
        while not path("go").exists():
            time.sleep(0.02)
    if is_set("RAISE", place):
        raise ValueError("patient 17 is missing")


def save(result):
    path("result.json").write_text(json.dumps(result))


def initial():
    return ArrayRecord({"weight": Array(np.linspace(-1, int(os.environ.get("START", 1)), 3)), "wide": Array(np.ones(5000, np.float32))})


def examples(partition):
    rng = np.random.default_rng(partition)
    x = rng.normal(size=(10 + 7 * partition, 3))
    return x, x @ rng.normal(size=3) + partition


def descend(weight, partition, lr):
    x, y = examples(partition)
    error = x @ weight - y
    return weight - lr * x.T @ error / len(x), float((error**2).mean()), len(x)


def counting_mod(message, context, call_next):
    counts = context.state.setdefault("counts", MetricRecord({"messages": 0}))
    counts["messages"] += 1
    round = message.content.get("config", {}).get("server-round", message.metadata.group_id)
    partition = context.node_config["partition-id"]
    if message.metadata.message_type == "train":
        pass_by(f"client {round}.{partition}")
    with path("calls").open("a") as calls:
        calls.write(f"{partition} {message.metadata.message_id} {counts['messages']}\n")
    return call_next(message, context)


client = ClientApp(mods=[counting_mod])


@client.train()
def train(message, context):
    weight, wide = message.content["arrays"].to_numpy_ndarrays()
    lr = context.run_config["lr"] / context.state["counts"]["messages"]
    weight, loss, count = descend(weight, context.node_config["partition-id"], lr)
    if context.run_config["noise"]:
        weight += np.random.normal(0, 0.01, 3) + random.random() / 100
    arrays = ArrayRecord({"weight": Array(weight), "wide": Array(wide * np.float32(1 + loss / 100))})
    metrics = MetricRecord({"num-examples": count, "train_loss": loss})
    return Message(RecordDict({"arrays": arrays, "metrics": metrics}), reply_to=message)


@client.evaluate()
def evaluate(message, context):
    _, loss, count = descend(message.content["arrays"]["weight"].numpy(), context.node_config["partition-id"], 0)
    return Message(RecordDict({"metrics": MetricRecord({"num-examples": count, "eval_loss": np.float64(loss)})}), reply_to=message)


@client.query()
def describe(message, context):
    if context.node_config["partition-id"] == 2:
        return Message(Error(42, "it declines"), reply_to=message)
    facts = {"count": context.state["counts"]["messages"], "blob": b"\0\1", "flags": [True, False], **context.node_config}
    return Message(RecordDict({"facts": ConfigRecord(facts)}), reply_to=message)


@client.query("marks")
def marks(message, context):
    return Message(RecordDict({"facts": ConfigRecord({"marks": len(MARKS)})}), reply_to=message)


class Halving(new.FedAvg):
    """A strategy of the user's, with a state that no library knows."""

    rate = 1.0

    def aggregate_train(self, server_round, replies):
        arrays, _ = super().aggregate_train(server_round, replies)
        self.rate /= 2
        arrays["weight"] = Array(arrays["weight"].numpy() * (1 - self.rate))
        return arrays, MetricRecord({"rate": self.rate})


STRATEGIES = {
    "FedAvg": new.FedAvg,
    "sampled": lambda: new.FedAvg(fraction_train=0.5, fraction_evaluate=0),
    "FedYogi": lambda: new.FedYogi(fraction_train=0.75, eta=float(os.environ.get("ETA", 0.01))),
    "FedAvgM": lambda: new.FedAvgM(server_momentum=0.9),
    "FedMedian": new.FedMedian,
    "Krum": new.Krum,
    "private": lambda: new.DifferentialPrivacyServerSideFixedClipping(new.FedAdam(), 0.1, 1.0, 3),
    "Halving": Halving,
    "greedy": lambda: new.FedAvg(min_available_nodes=9),
}

server = ServerApp()


@server.main()
def main(grid, context):
    if context.run_config["own-seed"]:
        random.seed(3)
        np.random.seed(4)
    MARKS.append(1)
    save([LOOPS.get(name, run_strategy)(grid, context.run_config, name) for name in context.run_config["parts"].split()])


def run_strategy(grid, config, name):
    seen = []

    def evaluate_fn(round, arrays):
        pass_by(f"{name} {round}")
        seen.append([descend(arrays["weight"].numpy(), 9, 0)[1], np.random.random()])
        with path("drawn").open("a") as drawn:
            drawn.write(f"{seen[-1][1]}\n")
        return MetricRecord({"loss": seen[-1][0], "accuracy": 1 / (1 + round)})

    strategy = STRATEGIES[name]()
    result = strategy.start(grid, initial(), config["rounds"], config["timeout"], evaluate_fn=evaluate_fn if config["central"] else None)
    metrics = result.train_metrics_clientapp, result.evaluate_metrics_clientapp, result.evaluate_metrics_serverapp
    arrays = [x.ravel()[:3].tolist() for x in result.arrays.to_numpy_ndarrays()]
    inner = getattr(strategy, "strategy", strategy)
    return arrays, [{r: dict(x) for r, x in part.items()} for part in metrics], seen, repr(getattr(inner, "m_t", None))


def to_all(grid, kind, **config):
    content = RecordDict({"config": ConfigRecord(config), **({"arrays": initial()} if kind == "train" else {})})
    return [Message(content, node, kind) for node in grid.get_node_ids()]


def describe_replies(replies):
    return [repr(dict(x.content["facts"])) if x.has_content() else x.error.code for x in replies]


def own_loop(grid, config, name):
    """Pushes messages whose replies it never pulls, and pulls the others one by one."""
    seen = []
    for round in range(1, config["rounds"] + 1):
        grid.push_messages(to_all(grid, "train", **{"server-round": round, "note": os.environ.get("NOTE", "")}))
        ids = grid.push_messages(to_all(grid, "query", factor=float(os.environ.get("FACTOR", 1))))
        for id in reversed(list(ids)):
            while not (replies := grid.pull_messages(reply_to_message_ids=[id])):
                time.sleep(0.01)
            seen += describe_replies(replies)
        pass_by(f"{name} {round}")
    grid.push_messages(to_all(grid, "query"))
    return seen


def arrivals(grid, config, name):
    """Takes replies as they come, and keeps the nodes that it has seen."""
    seen = []
    for round in range(1, config["rounds"] + 1):
        while len(nodes := list(grid.get_node_ids())) < 2:
            time.sleep(0.05)
        replies = grid.send_and_receive(to_all(grid, "train", **{"server-round": round}), timeout=config["timeout"])
        seen.append([nodes, [x.metadata.src_node_id for x in replies if x.has_content()], [x.error.reason for x in replies if x.has_error()]])
        path(f"seen {round}").write_text(json.dumps(seen))
        pass_by(f"{name} {round}")
    return seen


def ask_for_marks(grid, config, name):
    messages = to_all(grid, "query.marks")
    replies = {x.metadata.reply_to_message_id: x for x in grid.send_and_receive(messages)}
    return describe_replies(replies[x.metadata.message_id] for x in messages)


def expiry(grid, config, name):
    """Sends to a node that is not connected, first with a short time to live."""
    replies = [grid.send_and_receive([Message(RecordDict(), 1001, "query", ttl=ttl)]) for ttl in (0.5, None)]
    return [x.error.code for x, in replies]


def in_thread(grid, config, name):
    errors = []

    def send():
        try:
            grid.send_and_receive(to_all(grid, "query"))
        except Exception as e:
            errors.append(e)

    thread = threading.Thread(target=send)
    thread.start()
    thread.join()
    raise errors[0]


LOOPS = {
    "loop": own_loop,
    "arrivals": arrivals,
    "thread": in_thread,
    "marks": ask_for_marks,
    "expiry": expiry,
}


class Regression(NumPyClient):
    def __init__(self, partition):
        self.partition = partition

    def get_parameters(self, config):
        return [np.linspace(-1, 1, 3)]

    def fit(self, parameters, config):
        weight, loss, count = descend(parameters[0], self.partition, 0.1)
        return [weight], count, {"loss": loss}

    def evaluate(self, parameters, config):
        return *descend(parameters[0], self.partition, 0)[1:], {}


def client_fn(context):
    return Regression(context.node_config["partition-id"]).to_client()


def old_strategy(context, **options):
    def evaluate_fn(round, arrays, config):
        pass_by(f"old {round}")
        save(arrays[0].tolist())
        return descend(arrays[0], 9, 0)[1], {}

    return old.FedAvg(evaluate_fn=evaluate_fn, min_available_clients=context.run_config["least"], **options)


def server_fn(context):
    config = ServerConfig(context.run_config["rounds"], round_timeout=context.run_config["timeout"])
    return ServerAppComponents(strategy=old_strategy(context), config=config)


old_client = ClientApp(client_fn, mods=[counting_mod])
old_server = ServerApp(server_fn=server_fn)


def stage_mod(message, context, call_next):
    stage = message.content.get("secaggplus_configs", {}).get("stage")
    pass_by(f"{stage} {message.metadata.group_id}.{context.node_config['partition-id']}")
    return call_next(message, context)


masked_client = ClientApp(client_fn, mods=[stage_mod, counting_mod, secaggplus_mod])
masked_server = ServerApp()


@masked_server.main()
def masked_main(grid, context):
    strategy = old_strategy(context, initial_parameters=ndarrays_to_parameters([np.linspace(-1, 1, 3)]))
    context = LegacyContext(context, ServerConfig(num_rounds=context.run_config["rounds"]), strategy)
    DefaultWorkflow(SecAggPlusWorkflow(num_shares=3, reconstruction_threshold=2, max_weight=100))(grid, context)
