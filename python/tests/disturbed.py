"""Tiny trainings that write their outputs to outputs.json. As a script: disturbed.py trainer|lightning [FAULT...].

They evaluate every third step. Step 9 has the best score, and early stopping ends them at step 18.
"""

import csv
import hashlib
import json
import os
import pathlib
import signal
import sys

import torch

import tributary
from cluster import until

X = torch.randn(48, 4, generator=torch.Generator().manual_seed(0))
# The place and the step at which each fault strikes the leader. The job has a checkpoint every sixth step.
FAULTS = {"training": ("batch", 4), "rollback": ("batch", 11), "evaluation": ("evaluation", 15), "interrupt": ("batch", 8),
          "last save": ("save", 18), "after the best": ("batch", 13)}
SETTINGS = {"checkpoint": {"every": 6}}


def strike(faults, place, step, leads):
    for fault in faults:
        if leads and FAULTS[fault] == (place, step) and not os.path.exists(fault):
            pathlib.Path(fault).touch()
            if fault in ("rollback", "interrupt"):  # The test causes these.
                until(lambda: os.path.exists(f"{fault} done"))
            else:
                os.kill(os.getpid(), signal.SIGKILL)


def network():
    torch.manual_seed(0)
    return torch.nn.Sequential(torch.nn.Linear(4, 8), torch.nn.BatchNorm1d(8), torch.nn.Dropout(0.2), torch.nn.Linear(8, 1))


def digest(tensors):
    return hashlib.sha256(b"".join(t.numpy().tobytes() for _, t in sorted(tensors.items()) if t.is_floating_point())).hexdigest()


def moments(state_dict):
    return [digest(state) for state in state_dict["state"].values()]


def timeless(logs):
    return {key: x for key, x in logs.items() if not key.endswith(("runtime", "per_second"))}


def trainer(faults, job=None, steps=30, **options):
    import transformers
    from safetensors.torch import load_file

    class Model(torch.nn.Module):
        main_input_name = "x"

        def __init__(self):
            super().__init__()
            self.net = network()

        def num_parameters(self, **_):
            return 65

        def forward(self, x, labels):
            strike(faults, "batch" if self.training else "evaluation", t.state.global_step, t.is_world_process_zero())
            y = self.net(x)[:, 0]
            return {"loss": (y - labels).square().mean(), "logits": y}

    class Trainer(tributary.hf.Trainer):
        def _save_rng_state(self, folder):
            super()._save_rng_state(folder)
            if "last save" in faults and not os.path.exists("last save") and self.state.global_step == 18:
                os.unlink(f"{folder}/optimizer.pt")  # The successor has to read it from the finished job.

    data = [{"x": x, "labels": x.sum()} for x in X]
    args = transformers.TrainingArguments(
        "out", max_steps=steps, learning_rate=0.05, per_device_train_batch_size=4, logging_steps=2, eval_strategy="steps", eval_steps=3,
        save_steps=3, save_total_limit=2, load_best_model_at_end=True, metric_for_best_model="score", use_cpu=True, report_to=[],
        include_num_input_tokens_seen="all", disable_tqdm=True)
    t = Trainer(Model(), args, train_dataset=data, eval_dataset=data[:8], callbacks=[transformers.EarlyStoppingCallback(3)],
                compute_metrics=lambda _: {"score": -abs(t.state.global_step - 9)}, job=job, ranks=2, job_options=options)
    result = t.train()
    strike(faults, "save", result.global_step, t.is_world_process_zero())
    t.save_model("final")
    if t.is_world_process_zero():
        files = {f.name: [digest(load_file(f / "model.safetensors")), moments(torch.load(f / "optimizer.pt")), torch.load(f / "scheduler.pt")]
                 for f in pathlib.Path("out").glob("checkpoint-*")}
        write(step=result.global_step, best=t.state.best_global_step, weights=digest(load_file("final/model.safetensors")), files=files,
              history=[*map(timeless, t.state.log_history)], metrics=timeless(result.metrics))


def lightning(faults, job=None, steps=30, **options):
    import pytorch_lightning as pl

    class Module(pl.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = network()
            self.losses = []

        def training_step(self, x):
            strike(faults, "batch", self.global_step, t.is_global_zero)
            loss = (self.net(x)[:, 0] - x.sum(1)).square().mean()
            self.log("loss", loss, on_step=True, on_epoch=True)
            self.losses.append(loss.detach())
            return loss

        def on_train_epoch_end(self):
            torch.stack(self.losses)  # As in many scripts, this fails without a batch.
            self.losses.clear()

        def validation_step(self, x):
            strike(faults, "evaluation", self.global_step, t.is_global_zero)
            self.log_dict({"score": abs(self.global_step - 9.0), "output": self.net(x).mean()})

        def configure_optimizers(self):
            optimizer = torch.optim.AdamW(self.parameters(), lr=0.05)
            plateau = torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer, factor=0.5, patience=0)
            return [optimizer], [{"scheduler": plateau, "monitor": "score"}]

    best = pl.callbacks.ModelCheckpoint(monitor="score", save_last=True)
    callbacks = [best, pl.callbacks.ModelCheckpoint(filename="{step}", every_n_train_steps=2), pl.callbacks.EarlyStopping("score", patience=3),
                 pl.callbacks.LearningRateMonitor("step")]
    t = pl.Trainer(max_steps=steps, val_check_interval=6, accumulate_grad_batches=2, callbacks=callbacks, logger=pl.loggers.CSVLogger("out"),
                   log_every_n_steps=1, accelerator="cpu", num_sanity_val_steps=0, enable_progress_bar=False, enable_model_summary=False)
    tributary.lightning.adopt(t, job, ranks=2, **options)
    t.fit(Module(), torch.utils.data.DataLoader(X, 2, shuffle=True), torch.utils.data.DataLoader(X, 48))
    strike(faults, "save", t.global_step, t.is_global_zero)
    if t.is_global_zero:
        saved = {str(f): torch.load(f, weights_only=False) for f in pathlib.Path("out").rglob("*.ckpt")}
        chosen = saved[os.path.relpath(best.best_model_path)]
        write(step=t.global_step, best=chosen["global_step"], weights=digest(chosen["state_dict"]),
              files={name: [digest(x["state_dict"]), moments(x["optimizer_states"][0]), x["lr_schedulers"]] for name, x in saved.items()},
              history={str(f): [*csv.DictReader(f.read_text().splitlines())] for f in pathlib.Path("out").rglob("metrics.csv")},
              metrics={key: float(x) for key, x in t.callback_metrics.items()})


def write(**outputs):
    pathlib.Path("outputs.json").write_text(json.dumps(outputs))


if __name__ == "__main__":
    globals()[sys.argv[1]](sys.argv[2:], settings=SETTINGS)
