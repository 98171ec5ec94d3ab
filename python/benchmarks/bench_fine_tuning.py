"""Measures the study of examples/federated/lora.py. It needs trl and peft, and downloads distilbert/distilgpt2.

bench_fine_tuning.py rates    # the held-out loss under several strategies and server rates
bench_fine_tuning.py round    # the time of a round at a site, beside a plain loop
"""

import argparse
import pathlib
import runpy
import statistics
import tempfile
import time
from typing import Any, Callable

import torch
import transformers

import tributary
import tributary.hf

EXAMPLE = runpy.run_path(str(pathlib.Path(__file__).resolve().parents[2] / "examples" / "federated" / "lora.py"))
STEPS = 10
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


def round_time(rounds: int) -> None:
    """Alternates whole rounds of a simulation with the plain loop, which runs in the hook between them."""
    trainer = small_trainer()
    client = tributary.hf.client(trainer, STEPS)
    loop = plain_loop(trainer)
    clocks = {"elapsed": time.perf_counter, "CPU": time.process_time}
    marks: list[dict[str, float]] = []

    class Between:
        def after_round(self, *_: Any) -> None:
            marks.append({name: clock() for name, clock in clocks.items()})
            loop()
            marks.append({name: clock() for name, clock in clocks.items()})

    with tempfile.TemporaryDirectory() as folder:
        federated = {"clients": 1, "min_available_nodes": 1, "rounds": rounds}
        tributary.simulate(lambda _: client, dir=folder, hooks=Between(), federated=federated)
    for name in clocks:
        spans = [b[name] - a[name] for a, b in zip(marks, marks[1:])][8:]  # A simulation examines its first four calls.
        plain, federated_round = statistics.median(spans[::2]), statistics.median(spans[1::2])
        print(f"{name}: plain loop {plain:.3f} s, round {federated_round:.3f} s, {federated_round / plain - 1:+.1%}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["rates", "round"])
    parser.add_argument("--rounds", type=int)
    args = parser.parse_args()
    if args.what == "rates":
        rates(args.rounds or 4)
    else:
        round_time(args.rounds or 20)
