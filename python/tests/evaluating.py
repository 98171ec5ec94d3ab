"""Training scripts with evaluations, whose processes note in files what they compute. They also run under a launcher."""

import contextlib
import hashlib
import json
import os
import pathlib
import signal
import sys
from unittest import mock

import torch

import tributary
from cluster import until
from tributary._evaluation.caller import Caller
from tributary._evaluation.sharing import Sharing

RANKS, STEPS, BATCH, BATCHES = 4, 4, 4, 13


def append(name, value):
    with open(name, "a") as f:
        f.write(json.dumps(value) + "\n")


def lines(path):
    return [json.loads(line) for line in pathlib.Path(path).read_text().split("\n")[:-1]] if os.path.exists(path) else []


def digest(tensors):
    return hashlib.sha256(b"".join(torch.as_tensor(t).detach().numpy().tobytes() for t in tensors)).hexdigest()[:12]


def meet(name, count):
    """Waits until so many processes have come here."""
    append(f"met-{name}", os.getpid())
    until(lambda: len(set(lines(f"met-{name}"))) >= count)


@contextlib.contextmanager
def comparing_first():
    """Within the block, a caller plans no batch before it has compared its batch 0 with that of another one.

    It steals from another caller only when it has heard which batch that one has begun. Otherwise it might compute all.
    """
    advance, steal = Sharing._advance, Caller._steal

    def compare_and_advance(sharing):
        while all(peer.agrees is None for peer in sharing.caller._peers.values()):
            sharing._post()
            sharing._listen(wait=True)
        return advance(sharing)

    def steal_from_busy(caller, free, live, *args):
        return steal(caller, free, {name: note for name, note in live.items() if max(note.computed, note.computing) > 1}, *args)

    with mock.patch.object(Sharing, "_advance", compare_and_advance), mock.patch.object(Caller, "_steal", steal_from_busy):
        yield


def examples(seed):
    x = torch.randn(BATCH * BATCHES - 1, 6, generator=torch.Generator().manual_seed(seed))
    return [{"x": row, "labels": (row.sum() > 0).long(), "number": 1000 * seed + i} for i, row in enumerate(x)]


def loader(seed, **options):
    return torch.utils.data.DataLoader(examples(seed), BATCH, **options)


class Network(torch.nn.Module):
    """In an evaluation, `together` processes must each begin a batch after a rank's first. Then the `fault` happens, once."""

    def __init__(self, together=1, fault=None):
        super().__init__()
        torch.manual_seed(0)
        self.layers = torch.nn.Sequential(torch.nn.Linear(6, 8), torch.nn.BatchNorm1d(8), torch.nn.Dropout(0.1), torch.nn.Linear(8, 2))
        self.together, self.fault, self.leads = together, fault, None

    def forward(self, x, labels, number):
        if not self.training:
            self.note(*divmod(int(number[0]), 1000))
        logits = self.layers(x)
        return {"loss": torch.nn.functional.cross_entropy(logits, labels), "logits": logits}

    def note(self, data, first):
        evaluation = f"{data}-{digest(self.parameters())}"
        append("batches", [evaluation, os.getpid(), first])
        if first >= RANKS and not os.path.exists("fault"):
            meet(evaluation, self.together)
            if self.fault and self.leads() == (self.fault != "hang"):
                with contextlib.suppress(FileExistsError):
                    pathlib.Path("fault").touch(exist_ok=False)
                    self.fail()

    def fail(self):
        if self.fault == "hang":
            until(lambda: lines("metrics"))
        elif self.fault == "kill":
            os.kill(os.getpid(), signal.SIGKILL)
        else:  # The test ends the machine.
            append("victim", int(os.environ["MACHINE"]))
            until(lambda: False)


def own_loop(net, divides, **options):
    optimizer = torch.optim.AdamW(net.parameters(), lr=0.01)
    opt = tributary.wrap(net, optimizer, steps=STEPS, ranks=RANKS, **options)
    net.leads = lambda: opt.leads

    def evaluate(data):
        net.eval()
        results = opt.map(lambda batch: net(**batch), loader(data)) if divides else [net(**batch) for batch in loader(data)]
        append("metrics", [f"{data} at {opt.version}", digest(x for result in results for x in result.values())])
        net.train()

    for _, batches in opt.epochs(examples(0)[: 2 * RANKS * BATCH], BATCH):
        for batch in batches:
            opt.zero_grad()
            net(**batch)["loss"].backward()
            opt.step()
        evaluate(1)
    opt.close()
    evaluate(3)


def arguments(kind=None, **options):
    import transformers

    defaults = dict(use_cpu=True, max_steps=STEPS, eval_strategy="steps", eval_steps=2, save_steps=2, report_to=[], disable_tqdm=True,
                    per_device_train_batch_size=BATCH, per_device_eval_batch_size=BATCH, learning_rate=0.01)
    return (kind or transformers.TrainingArguments)("out", **{**defaults, **options})


def note_metrics(trainer, metrics):
    for name, value in metrics.items():
        if not name.endswith(("time", "second")):
            append("metrics", [f"{name} at {trainer.state.global_step}", value])


def with_trainer(net, divides, job=None, **options):
    import transformers

    class Watch(transformers.TrainerCallback):
        def on_evaluate(self, args, state, control, metrics, **_):
            note_metrics(trainer, metrics)

        def on_save(self, args, state, control, **_):
            if state.is_world_process_zero:
                note_metrics(trainer, {"saved": [digest(net.state_dict().values()), trainer.lr_scheduler.last_epoch]})

    trainer = tributary.hf.Trainer(net, arguments(), train_dataset=examples(0), eval_dataset={"a": examples(1), "b": examples(2)},
                                   compute_metrics=lambda p: {"all": digest([p.predictions, p.label_ids])}, callbacks=[Watch()],
                                   job=job, ranks=RANKS, job_options=options)
    trainer.divide_evaluation = None if divides else False
    net.leads = trainer.is_world_process_zero
    trainer.train()
    note_metrics(trainer, trainer.predict(examples(3)).metrics)


def lightning_trainer(**options):
    import pytorch_lightning

    return pytorch_lightning.Trainer(accelerator="cpu", devices=1, logger=False, enable_checkpointing=False, enable_progress_bar=False,
                                     enable_model_summary=False, **options)


def with_lightning(net, divides, **options):
    import pytorch_lightning
    import torchmetrics

    led = []  # In another rank's batch, is_global_zero is false even in the leader.

    class Module(pytorch_lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.net, self.outputs = net, []
            self.scores = torchmetrics.MetricCollection([m("binary") for m in (torchmetrics.Accuracy, torchmetrics.Recall, torchmetrics.AUROC)])
            self.mean, self.pearson = torchmetrics.MeanMetric(), torchmetrics.PearsonCorrCoef()

        def configure_optimizers(self):
            return torch.optim.AdamW(self.parameters(), lr=0.01)

        def training_step(self, batch):
            return net(**batch)["loss"]

        def on_validation_start(self):
            led.append(trainer.is_global_zero)

        def validation_step(self, batch, batch_idx, dataloader_idx=0):
            loss, logits = net(**batch).values()
            self.log("loss", loss)
            self.log("number", loss.item(), reduce_fx="sum")
            self.log("in a row", loss.double().view(1))
            self.log("worst", loss, reduce_fx=torch.max)
            self.outputs.append(logits)
            if dataloader_idx == 0:
                self.scores.update(logits.softmax(1)[:, 1], batch["labels"])
                self.mean.update(loss)
                self.log("of batches", self.mean(logits) + self.pearson(*logits.T))
                self.log_dict(self.scores)
                self.log_dict({"mean": self.mean, "pearson": self.pearson})

        def on_validation_end(self):
            values = {name: x.item() for name, x in trainer.callback_metrics.items()}
            if not trainer.sanity_checking:
                append("metrics", [f"{trainer.state.stage.value} at {self.global_step}", [values, digest(self.outputs)]])
            self.outputs.clear()

        on_test_start, test_step, on_test_end = on_validation_start, validation_step, on_validation_end

    trainer = lightning_trainer(max_epochs=2, limit_train_batches=STEPS // 2, limit_test_batches=BATCHES - 1, num_sanity_val_steps=1)
    tributary.lightning.adopt(trainer, ranks=RANKS, **options, **({"divide_evaluation": True} if divides else {}))
    net.leads = lambda: led[-1]
    module = Module()
    trainer.fit(module, loader(0), [loader(1), loader(2)])
    trainer.test(module, loader(3), verbose=False)


def main(script, divides, together=1, fault=None, **options):
    net = Network(together, fault)
    globals()[script](net, divides, **options)
    append("metrics", ["weights", digest(net.state_dict().values())])


def metrics_in(folder):
    """Returns what the processes have noted, without repetitions."""
    return sorted({json.dumps(line, sort_keys=True) for line in lines(pathlib.Path(folder, "metrics"))})


if __name__ == "__main__":
    main(*json.loads(sys.argv[1]))
