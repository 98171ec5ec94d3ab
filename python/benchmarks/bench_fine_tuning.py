"""Measures the study of examples/federated/lora.py. It needs trl and peft, and downloads distilbert/distilgpt2.

bench_fine_tuning.py rates    # the held-out loss under several strategies and server rates
bench_fine_tuning.py round    # the time of a round, simulated and at a site, beside a plain loop
"""

import argparse
import pathlib
import runpy
import statistics
import tempfile
import time
from typing import Any, Callable

import datasets
import torch
import transformers

import tributary
import tributary.hf

EXAMPLE = runpy.run_path(str(pathlib.Path(__file__).resolve().parents[2] / "examples" / "federated" / "lora.py"))
STEPS = 10
EXAMINED = 4  # A simulation examines its first calls, which are not timed.
CLOCKS = {"elapsed": time.perf_counter, "CPU of Python": time.process_time}
RATES = [("FedAvg", 1.0), ("FedAvg", 2.0), ("FedAdam", 0.1), ("FedAdam", 0.01)]


def quiet_trainer(number: int) -> Any:
    trainer = EXAMPLE["make_trainer"](number)
    trainer.remove_callback(transformers.PrinterCallback)
    return trainer


def rates(rounds: int) -> None:
    """Prints the loss after the last round, on the held-out texts of both sites."""
    trainers = [quiet_trainer(number) for number in range(2)]
    clients = [tributary.hf.client(trainer, STEPS) for trainer in trainers]
    initial = clients[0].get_parameters()

    def loss(arrays: list) -> float:
        for client in clients:
            client.set_parameters(arrays)
        return statistics.mean(trainer.evaluate()["eval_loss"] for trainer in trainers)

    print(f"before training: {loss(initial):.3f}", flush=True)
    for strategy, rate in RATES:
        with tempfile.TemporaryDirectory() as folder:
            result = tributary.simulate(
                clients.__getitem__,
                initial_parameters=initial,
                dir=folder,
                strategy=strategy,
                optimizer={"hyper": {"lr": rate}},
                federated={"clients": 2, "rounds": rounds, "fraction_evaluate": 0},
            )
        print(f"{strategy}, rate {rate}: {loss(result.arrays):.3f}", flush=True)


def small_trainer() -> Any:
    """Returns a plain Trainer whose steps take about 0.1 s. TRL's would compute metrics that a plain loop lacks."""
    source = quiet_trainer(0)
    rows = [{"input_ids": row[:8], "labels": row[:8]} for row in source.train_dataset["input_ids"]]
    args = transformers.TrainingArguments(per_device_train_batch_size=1, use_cpu=True, disable_tqdm=True)
    trainer = transformers.Trainer(source.model, args, train_dataset=rows)
    trainer.remove_callback(transformers.PrinterCallback)
    return trainer


def plain_loop(trainer: Any) -> Callable[[], None]:
    model = trainer.model
    parameters = [p for p in model.parameters() if p.requires_grad]

    def run() -> None:
        optimizer = torch.optim.AdamW(parameters, 5e-5, fused=True)
        for _, batch in zip(range(STEPS), trainer.get_train_dataloader()):
            model.train()(**batch).loss.backward()
            torch.nn.utils.clip_grad_norm_(parameters, 1.0)
            optimizer.step()
            optimizer.zero_grad()

    return run


class Alternation(transformers.TrainerCallback):
    """Runs the plain loop after each training. All time between two such loops belongs to a round."""

    def __init__(self, trainer: Any) -> None:
        self._loop = plain_loop(trainer)
        self._marks: list[dict[str, float]] = []

    def on_train_end(self, *_: Any, **__: Any) -> None:
        self._marks.append({name: clock() for name, clock in CLOCKS.items()})
        self._loop()
        self._marks.append({name: clock() for name, clock in CLOCKS.items()})

    def report(self, label: str) -> None:
        """Prints the medians, and forgets the times."""
        marks, self._marks = self._marks[2 * EXAMINED :], []
        for name in CLOCKS:
            spans = [b[name] - a[name] for a, b in zip(marks, marks[1:])]
            loops, rounds = spans[::2], spans[1::2]
            ratio = statistics.median(2 * x / (before + after) for x, before, after in zip(rounds, loops, loops[1:]))
            plain, whole = statistics.median(loops), statistics.median(rounds)
            print(f"{label}, {name}: plain loop {plain:.3f} s, round {whole:.3f} s, {ratio - 1:+.1%}", flush=True)


def round_time(rounds: int) -> None:
    """Compares each round with the plain loops before and after it, in a simulation and at a site."""
    trainer = small_trainer()
    alternation = Alternation(trainer)
    trainer.add_callback(alternation)
    client = tributary.hf.client(trainer, STEPS)
    federated = {"clients": 1, "min_available_nodes": 1, "rounds": rounds, "fraction_evaluate": 0}
    with tempfile.TemporaryDirectory() as folder:
        tributary.simulate(lambda _: client, dir=f"{folder}/study", federated=federated)
        alternation.report("simulation")
        with tributary.local():
            tributary.submit("rounds", client, federated=federated)
            tributary.run_client("rounds", client, name="site", state=f"{folder}/state")
        alternation.report("site")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["rates", "round"])
    parser.add_argument("--rounds", type=int)
    args = parser.parse_args()
    datasets.disable_progress_bars()
    transformers.logging.disable_progress_bar()
    if args.what == "rates":
        rates(args.rounds or 4)
    else:
        round_time(args.rounds or 16)
