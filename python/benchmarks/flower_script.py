"""The Flower app of bench_flower.py. As a script, it runs itself in Flower's own simulation.

Its nodes hardly compute, so the time is that of the framework, of Flower's serialisation and of FedAvg.
"""

import json
import os
import time

import numpy as np
from flwr.app import ArrayRecord, Context, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import Grid, ServerApp
from flwr.serverapp.strategy import FedAvg

LAYERS = 10
CASE = json.loads(os.environ["FLOWER_CASE"])

client = ClientApp()
server = ServerApp()


@client.train()
def train(message: Message, context: Context) -> Message:
    layers = message.content.array_records["arrays"].to_numpy_ndarrays()
    for layer in layers:
        layer += np.float32(context.node_config["partition-id"])
    content = RecordDict({"arrays": ArrayRecord(layers), "metrics": MetricRecord({"num-examples": 1})})
    return Message(content, reply_to=message)


@client.evaluate()
def evaluate(message: Message, context: Context) -> Message:
    layers = message.content.array_records["arrays"].to_numpy_ndarrays()
    metrics = MetricRecord({"num-examples": 1, "loss": float(layers[0][0])})
    return Message(RecordDict({"metrics": metrics}), reply_to=message)


@server.main()
def main(grid: Grid, context: Context) -> None:
    ends: list[float] = []
    initial = ArrayRecord([np.zeros(CASE["parameters"] // LAYERS, np.float32) for _ in range(LAYERS)])
    nodes = CASE["nodes"]
    strategy = FedAvg(min_train_nodes=nodes, min_evaluate_nodes=nodes, min_available_nodes=nodes)
    result = strategy.start(grid, initial, CASE["rounds"], evaluate_fn=lambda *_: ends.append(time.perf_counter()))
    with open(CASE["result"], "w") as file:
        json.dump({"rounds": np.diff(ends).tolist(), "value": float(result.arrays.to_numpy_ndarrays()[0][0])}, file)


if __name__ == "__main__":
    from flwr.simulation import run_simulation

    import flower_script  # Ray's actors find the app under this name.

    ray = {"num_cpus": CASE["processes"], "include_dashboard": False}
    backend: dict = {"init_args": ray, "client_resources": {"num_cpus": 1, "num_gpus": 0}}
    run_simulation(flower_script.server, flower_script.client, CASE["nodes"], backend_config=backend)
