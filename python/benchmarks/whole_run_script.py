"""The training script of bench_whole_run.py: whole_run_script.py loop|trainer|lightning ddp|ours STEPS.

Each form trains for some epochs of STEPS steps, validates on two sets and saves after each, and ends with a test.
Compute is a sleep. Every batch leaves a line in the file of events.
"""

from __future__ import annotations

import json
import sys
import time
from typing import Any

import torch
from bench_whole_run import BATCH, EPOCHS, EVALUATED, EVALUATION_SECONDS, EVENTS, PROCESSES, TRAINING_SECONDS
from torch.utils.data import DataLoader, DistributedSampler

FORM, IS_DDP, STEPS = sys.argv[1], sys.argv[2] == "ddp", int(sys.argv[3])
SIZES = {"train": PROCESSES * BATCH * STEPS, **EVALUATED}
VALIDATED = ["large", "small"]
RATE = 0.01

if not IS_DDP:
    import tributary


def note(**event: object) -> None:
    with open(EVENTS, "a") as file:
        file.write(json.dumps(event) + "\n")


def examples(name: str) -> Any:
    inputs = torch.randn(SIZES[name], 8, generator=torch.Generator().manual_seed(SIZES[name]))
    return [{"x": x, "labels": (x.sum() > 0).long(), "source": list(SIZES).index(name)} for x in inputs]


class Classifier(torch.nn.Module):
    def __init__(self) -> None:
        super().__init__()
        torch.manual_seed(0)
        self.layers = torch.nn.Sequential(torch.nn.Linear(8, 16), torch.nn.Dropout(0.1), torch.nn.Linear(16, 2))

    def forward(self, x: torch.Tensor, labels: torch.Tensor, source: torch.Tensor) -> dict[str, torch.Tensor]:
        began = time.time()
        time.sleep(TRAINING_SECONDS if self.training else EVALUATION_SECONDS)
        logits = self.layers(x)
        note(data=list(SIZES)[int(source[0])], examples=len(x), began=began, ended=time.time())
        return {"loss": torch.nn.functional.cross_entropy(logits, labels), "logits": logits}


def own_loop() -> None:
    def loader(name: str) -> DataLoader:
        data = examples(name)
        return DataLoader(data, BATCH, sampler=DistributedSampler(data, shuffle=False) if IS_DDP else None)

    @torch.no_grad()
    def loss_of(batch: dict) -> torch.Tensor:
        return model(**batch)["loss"]

    def evaluate(name: str) -> None:
        model.eval()
        if IS_DDP:
            loss = torch.stack([loss_of(batch) for batch in loaders[name]]).mean() / PROCESSES
            torch.distributed.all_reduce(loss)
        else:
            loss = torch.stack(opt.map(loss_of, loaders[name])).mean()
        print(name, float(loss))

    model = Classifier()
    trained: torch.nn.Module = model
    opt: Any = torch.optim.AdamW(model.parameters(), lr=RATE)
    if IS_DDP:
        torch.distributed.init_process_group("gloo")
        trained = torch.nn.parallel.DistributedDataParallel(model)
    else:
        opt = tributary.wrap(model, opt, steps=STEPS * EPOCHS)
    loaders = {name: loader(name) for name in SIZES}
    for epoch, batches in enumerate([loaders["train"]] * EPOCHS) if IS_DDP else opt.epochs(loaders["train"], seed=0):
        model.train()
        for batch in batches:
            opt.zero_grad()
            trained(**batch)["loss"].backward()
            opt.step()
        for name in VALIDATED:
            evaluate(name)
        if torch.distributed.get_rank() == 0 if IS_DDP else opt.leads:
            torch.save({"model": model.state_dict(), "optimizer": opt.state_dict()}, f"epoch-{epoch}.pt")
    evaluate("test")


def with_trainer() -> None:
    import transformers

    args = transformers.TrainingArguments(
        "out",
        use_cpu=True,
        per_device_train_batch_size=BATCH,
        per_device_eval_batch_size=BATCH,
        num_train_epochs=EPOCHS,
        learning_rate=RATE,
        eval_strategy="epoch",
        save_strategy="epoch",
        load_best_model_at_end=True,
        metric_for_best_model="large_loss",
        report_to=[],
        disable_tqdm=True,
    )

    def accuracy(result: Any) -> dict:
        return {"accuracy": (result.predictions.argmax(1) == result.label_ids).mean()}

    trainer = (transformers.Trainer if IS_DDP else tributary.hf.Trainer)(
        Classifier(),
        args,
        train_dataset=examples("train"),
        eval_dataset={name: examples(name) for name in VALIDATED},
        compute_metrics=accuracy,
    )
    trainer.train()
    trainer.save_model()
    print(trainer.predict(examples("test")).metrics)


def with_lightning() -> None:
    import pytorch_lightning as lightning
    import torchmetrics

    class Module(lightning.LightningModule):
        def __init__(self) -> None:
            super().__init__()
            self.model = Classifier()
            self.accuracies = torch.nn.ModuleList(torchmetrics.Accuracy("binary") for _ in VALIDATED)

        def configure_optimizers(self) -> torch.optim.Optimizer:
            return torch.optim.AdamW(self.parameters(), lr=RATE)

        def training_step(self, batch: dict) -> torch.Tensor:
            return self.model(**batch)["loss"]

        def validation_step(self, batch: dict, batch_idx: int, dataloader_idx: int = 0) -> None:
            result = self.model(**batch)
            accuracy: Any = self.accuracies[dataloader_idx]
            accuracy.update(result["logits"].argmax(1), batch["labels"])
            self.log("accuracy", accuracy)
            self.log("loss", result["loss"], sync_dist=True)

        test_step = validation_step

    watched = "loss/dataloader_idx_0"
    trainer = lightning.Trainer(
        accelerator="cpu",
        devices=PROCESSES if IS_DDP else 1,
        strategy="ddp" if IS_DDP else "auto",
        max_epochs=EPOCHS,
        num_sanity_val_steps=0,
        enable_progress_bar=False,
        logger=lightning.loggers.CSVLogger("."),
        callbacks=[lightning.callbacks.EarlyStopping(watched), lightning.callbacks.ModelCheckpoint(monitor=watched)],
    )
    if not IS_DDP:
        tributary.lightning.adopt(trainer, divide_evaluation=True)
    module = Module()
    loaders = {name: DataLoader(examples(name), BATCH) for name in SIZES}
    trainer.fit(module, loaders["train"], [loaders[name] for name in VALIDATED])
    trainer.test(module, loaders["test"], verbose=False)


if __name__ == "__main__":
    {"loop": own_loop, "trainer": with_trainer, "lightning": with_lightning}[FORM]()
    if torch.distributed.is_initialized():
        torch.distributed.destroy_process_group()
