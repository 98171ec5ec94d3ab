"""A user's script. It reads draw.json, records every hook in a file of its process, and suffers the drawn failure."""

import contextlib
import functools
import json
import operator
import os
import pathlib
import runpy
import signal
import subprocess
import time
import types

import torch

c = json.loads(pathlib.Path("draw.json").read_text())
IS_JOB = "TRIBUTARY_RUN" in os.environ
JOB_OPTIONS = {"settings": {"checkpoint": {"every": 2}}} if c["failure"] and c["failure"][0] == "rollback" else {}
if c["framework"] == "lightning" and c["failure"] and (c["failure"][0], c["failure"][2]) == ("stay away", 0):
    JOB_OPTIONS = {"settings": {"timeouts": {"start": "5s"}}}  # The job would wait a minute for a process that has not joined.
TRACE = f"trace-{time.time_ns()}-{os.getpid()}"
RUN = pathlib.Path.cwd()
HAS_OWN_DISK = IS_JOB and c.get("disks") == "local"  # It stands for a machine, and is lost with its process.
if HAS_OWN_DISK:
    DISK = RUN / f"disk-{os.environ['TRIBUTARY_LOCAL_RANK']}"
    # The mirror of a killed process may create the folder of its lost disk again, so a file marks the disks that exist.
    if "TRIBUTARY_RUN_LAST_SAVE" in os.environ and not (DISK / "mounted").exists():  # Another machine runs the script once more.
        DISK = next(RUN.glob("disk-*/mounted")).parent
    DISK.mkdir(exist_ok=True)
    (DISK / "mounted").touch()
    os.chdir(DISK)

torch.manual_seed(0)
X = torch.randn(64, 4)
net = torch.nn.Linear(4, 1)
held_out = X[-11:]
# With equal examples, a run can be compared with one that shuffles in another order.
rows = X[:c["examples"]] if c["data"] == "ordered" else X[:1].repeat(c["examples"], 1)


def wait_for(path):
    while not (RUN / path).exists():
        time.sleep(0.01)


def fail(how):
    (RUN / "hit").write_text(TRACE)
    if how == "rollback":
        wait_for("rolled back")
    elif how == "stop":
        subprocess.run([c["command"], "stop", "runs/script"], cwd=RUN)
    elif how.startswith("SIG"):
        wait_for("launcher")
        os.kill(int((RUN / "launcher").read_text()), getattr(signal, how))
        wait_for(os.path.join(os.environ["TRIBUTARY_RUN_FOLDER"], "leaving"))
    else:
        if HAS_OWN_DISK:
            DISK.rename(RUN / "lost disk")
        os.kill(os.getpid(), signal.SIGKILL)


def record(hook, step, leads, **reads):
    reads["weights"] = sum(float(p.detach().sum()) for p in net.parameters())
    with open(RUN / TRACE, "a") as file:
        print(json.dumps([hook, step, leads, reads], default=float), file=file)
    if HAS_OWN_DISK and hook == "result" and leads:
        (RUN / "last disk").write_text(DISK.name)
    if c["failure"] and c["failure"][1:] == [hook, step, leads] and "stands_in" not in reads and not (RUN / "hit").exists():
        fail(c["failure"][0])


@contextlib.contextmanager
def standing_in(own, *args):
    """Marks the hooks that a process runs for another rank. The mark is no variable, since those are restored."""
    os.environ["STANDS_IN"] = "1"
    with own(*args):
        yield
    del os.environ["STANDS_IN"]


def loss_of(x):
    return (net(x)[:, 0] - 3 * x[:, 0] - 1).square().mean()


def hf():
    import transformers

    class Steering(transformers.TrainerCallback):
        """Changes the loss after each evaluation, save or log, and by the calls of a further event."""

        scale = 1.0
        calls = 0

        def steer(self, args, state, control, metrics=None, logs=None, **_):
            figures = metrics or logs or {}
            if "train_loss" not in figures:
                holder = model if c["steer_by"] == "model" else self
                holder.scale *= 0.5 + figures.get("eval_score", 1 / (1 + figures.get("loss", 1) / 100)) / 2

        def count(self, *_, **__):
            self.calls += 1

    class Exporting(Steering, transformers.trainer_callback.ExportableState):
        def state(self):
            return {"args": {}, "attributes": {"scale": self.scale, "calls": self.calls}}

    class Guarded(transformers.TrainerCallback):
        """Remembers and writes only in the leader."""

        def __init__(self):
            self.scores = []
            self.ends = []

        def write(self, state, values, value):
            if state.is_world_process_zero:
                values.append(value)
                torch.save({"scores": self.scores, "ends": self.ends}, "out/scores.pt")

        def on_evaluate(self, args, state, control, metrics, **_):
            self.write(state, self.scores, metrics["eval_score"])

        def on_step_end(self, args, state, control, **_):
            self.write(state, self.ends, [state.global_step, float(net.bias.detach())])

        def on_epoch_end(self, args, state, control, **_):
            self.write(state, self.ends, [state.global_step, state.epoch])

    class Gradients(transformers.TrainerCallback):
        """Logs the gradient or edits it, and changes the loss by what it has seen."""

        seen = 0.0

        def on_pre_optimizer_step(self, args, state, control, **_):
            self.seen += float(net.weight.grad.norm())
            if c["gradients"] == "edited":
                net.weight.grad.clamp_(-0.1, 0.1)
            else:
                state.log_history.append({"step": state.global_step, "norm": float(net.weight.grad.norm())})

        def on_optimizer_step(self, args, state, control, **_):
            self.seen += float(net.bias.grad.abs())

    class Sum:
        total = 0.0

    class Remembering(transformers.TrainerCallback):
        """Changes the loss by an average, an object, a variable and a long list. It asks who leads, so it is repeated."""

        def __init__(self):
            self.average = torch.zeros(8192 if c.get("remembers") == "stored" else 4)
            self.steps = 0

        def on_step_end(self, args, state, control, **_):
            self.average.data.lerp_(net.weight.detach().sum(), 0.5)
            self.steps += 1
            memory.sum.total += float(net.bias.detach())
            past.append(f"{state.global_step:200}")
            if state.is_world_process_zero and c["guarded"] and c["disks"] == "shared":
                torch.save({"average": self.average[0].clone(), "steps": self.steps}, "out/average.pt")

    memory, past = types.SimpleNamespace(sum=Sum()), []
    gradients, remembering = Gradients(), Remembering()

    def remembered():
        return abs(float(remembering.average[0])) + remembering.steps + abs(memory.sum.total) + len(past) + gradients.seen / 10

    class Counting(transformers.TrainerCallback, transformers.trainer_callback.ExportableState):
        epochs = 0

        def state(self):
            return {"args": {}, "attributes": {"epochs": self.epochs}}

    setattr(Steering, c["steer_in"], Steering.steer)
    setattr(Steering, c["count_in"] or "count", Steering.count)
    steering = Exporting() if c["steer_by"] == "exported" else Steering()

    class Model(torch.nn.Module):
        scale = 1.0
        accepts_loss_kwargs = c["loss"] != "mean"

        def __init__(self):
            super().__init__()
            self.net = net

        def forward(self, x, labels, num_items_in_batch=None):
            loss = sum(map(loss_of, x[labels >= 0, None]), 0 * loss_of(x)) / num_items_in_batch if c["loss"] == "tokens" and num_items_in_batch else loss_of(x)
            return {"loss": self.scale * steering.scale * loss / (1 + (steering.calls + remembered()) / 50), "logits": self.net(x)}

    class Penalty(transformers.Trainer):
        def training_step(self, *args, **kwargs):
            loss = super().training_step(*args, **kwargs)
            if self.accelerator.sync_gradients:
                self.accelerator.backward(net.weight.square().sum())
            return loss

    class Logging(transformers.Trainer):
        def log(self, logs, *args, **kwargs):
            super().log({**logs, "size": float(net.weight.detach().norm())}, *args, **kwargs)

        def evaluate(self, *args, **kwargs):
            return {**super().evaluate(*args, **kwargs), "eval_more": 1.0}

    def see(name, state, leads, **more):
        record(name, state.global_step, leads, epoch=state.epoch, history=len(state.log_history),
               best=[state.best_metric, state.best_model_checkpoint], counted=getattr(recorder, "epochs", None), **more)

    def is_asked(name, step):
        is_due = step >= c["ask_at"] and (c["ask"] == "should_training_stop" or step % c["ask_at"] == 0)
        return c["ask"] and name == c["ask_in"] and is_due and (c["ask"], c["eval"]) != ("should_evaluate", "no")

    def hook(name):
        # A job reads the hooks' code for these names. Most hooks hide them, so it must not repeat them, or move the optimizer.
        is_repeated = name in ("on_log", "on_evaluate", "on_save")
        leads = (lambda state: state.is_world_process_zero) if is_repeated else operator.attrgetter("is_world_process_zero")
        gradient = operator.attrgetter("bias.grad")

        def call(self, args, state, control, optimizer, train_dataloader, logs=None, metrics=None, **_):
            if c["stateful"]:
                self.epochs += name == "on_epoch_end"
            if is_asked(name, state.global_step):
                setattr(control, c["ask"], True)
            figures = {key: x for key, x in (logs or metrics or {}).items() if "runtime" not in key and "second" not in key}
            see(name, state, leads(state), rate=optimizer and optimizer.param_groups[0]["lr"], loader=len(train_dataloader or ()), logs=figures,
                training=model.training, has_grad=gradient(net) is not None, sync=trainer.accelerator.sync_gradients)

        return call

    unseen = {"on_init_end", "" if c["watch_gradients"] else "on_pre_optimizer_step"}
    hooks = {name: hook(name) for name in dir(transformers.TrainerCallback) if name.startswith("on_") and name not in unseen}
    callbacks = [transformers.EarlyStoppingCallback(c["patience"])] * bool(c["patience"]) + [steering] * c["steer"]
    callbacks += [gradients] * bool(c.get("gradients"))
    recorder = type("Recorder", (Counting if c["stateful"] else transformers.TrainerCallback,), hooks)()
    callbacks += [recorder] + [Guarded()] * c["guarded"] + [remembering] * bool(c.get("remembers"))  # A kill precedes their writes.
    arguments = transformers.Seq2SeqTrainingArguments if c["subclass"] == "seq2seq" else transformers.TrainingArguments
    args = arguments(
        "out", use_cpu=True, report_to=[], learning_rate=0.05, per_device_train_batch_size=4, per_device_eval_batch_size=3,
        max_grad_norm=c["clip"], gradient_accumulation_steps=c["accumulate"], num_train_epochs=c["epochs"], max_steps=c["max_steps"],
        lr_scheduler_type=c["scheduler"], logging_strategy=c["log"], logging_steps=c["log_every"], eval_strategy=c["eval"],
        eval_steps=c["every"], eval_on_start=c["eval_on_start"], save_strategy=c["save"], save_steps=c["every"],
        save_total_limit=c["limit"], load_best_model_at_end=c["best"], disable_tqdm=not c["bar"], dataloader_drop_last=c["drop_last"],
        metric_for_best_model=None if c["eval"] == "no" else "score",
        # A rerun on another disk lacks the state of an optimizer in the workers, and its refusal recommends this.
        save_only_model=bool(c.get("gradients")) and c["disks"] == "local",
        train_sampling_strategy="sequential" if c["data"] == "ordered" else "random")
    subclasses = {"penalty": Penalty, "logging": Logging, "seq2seq": transformers.Seq2SeqTrainer}
    cls = subclasses.get(c["subclass"], transformers.Trainer)
    options = {}
    if IS_JOB:
        import tributary.hf

        tributary.hf._logs.MOST_ENTRIES = 3  # The short history then needs its file too.
        tributary.hf._values.MOST_BYTES = 500
        cls = tributary.hf.adopt(cls)
        options["job_options"] = {**JOB_OPTIONS, "store": remembering if c.get("remembers") == "stored" else None}
    model = Model()
    train = [{"x": x, "labels": -100 * (i % 7 in (1, 2, 5))} for i, x in enumerate(X[:len(rows)] if c["distinct"] else rows)]
    evaluation = [{"x": x, "labels": 0} for x in X[-12 if c["drop_last"] else -c["held_out"]:]]
    trainer = cls(model, args, train_dataset=train, eval_dataset=evaluation, callbacks=callbacks, **options,
                  compute_metrics=lambda p: {"score": c["curve"][trainer.state.global_step], "n": len(p.label_ids)})
    result = trainer.train()
    trainer.save_model()
    trainer.save_state()
    see("result", trainer.state, trainer.state.is_world_process_zero, train_loss=result.training_loss)


def lightning():
    import pytorch_lightning as pl
    import torchmetrics
    from torch.utils.data import DataLoader

    if c["seed"]:
        pl.seed_everything(c["seed"], verbose=False)

    def see(name):
        saver = trainer.checkpoint_callback
        record(name, trainer.global_step, trainer.is_global_zero, epoch=trainer.current_epoch, stop=trainer.should_stop,
               training=model.training, last_batch=trainer.is_last_batch, metrics=dict(trainer.callback_metrics),
               rate=trainer.optimizers[0].param_groups[0]["lr"] if trainer.optimizers else None,
               best=saver and os.path.relpath(saver.best_model_path or "."), counted=recorder.state_dict(),
               **({"stands_in": True} if "STANDS_IN" in os.environ else {}))

    def share_of(x):
        """Returns a score that depends on the batch, and not on rounding."""
        return c["curve"][(trainer.global_step + int(100 * x[0, 0].abs())) % 40]

    class Data(pl.LightningDataModule):
        def prepare_data(self):
            pathlib.Path("out/prepared.txt").touch()
            # In a later stage, a process may find that the other has ended, and then prepares the data itself.
            if self.trainer.state.fn == "fit":
                record("prepare_data", 0, True)

        def train_dataloader(self):
            order = {"unshuffled": {}, "shuffled": {"shuffle": True}, "sampler": {"sampler": range(c["examples"])[::-1]}}[c["loader"]]
            return DataLoader(X[:c["examples"]], 4, **order)

        def val_dataloader(self):
            return DataLoader(X[-12:], 4)

    class Model(pl.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = net
            self.total = torchmetrics.SumMetric()
            self.fit = torchmetrics.MetricCollection([torchmetrics.PearsonCorrCoef(), torchmetrics.SpearmanCorrCoef()])
            self.scale = 1.0
            self.ever = torchmetrics.MeanMetric()
            self.level = torch.zeros(())

        def training_step(self, x, _):
            loss = self.scale * steering.scale * loss_of(x)
            if c["carries"]:  # Each rank has its own.
                self.level = 0.5 * self.level + x.abs().mean()
                loss = loss / (1 + self.level)
            self.log("loss", loss, on_step=True, on_epoch=True, sync_dist=c["sync_dist"])
            self.log("most", x.max(), on_step=False, on_epoch=True, sync_dist=c["sync_dist"], reduce_fx="max")
            if c["metrics"] == "logged":
                self.total(x.sum())
                self.log("total", self.total, on_step=True, on_epoch=True)
            elif c["metrics"]:
                self.fit.update(x[:, 0], x[:, 1])
                self.ever.update(loss.detach())
            return loss

        def validation_step(self, x, _):
            self.log_dict({"val": loss_of(x), "score": c["curve"][self.global_step]}, sync_dist=True)
            self.log("share", share_of(x))

        def test_step(self, x, _):
            self.log("test", loss_of(x), sync_dist=not c["unsynced"], on_step=True, on_epoch=True)

        def configure_optimizers(self):
            optimizer = torch.optim.SGD(self.parameters(), 0.05, 0.5)
            schedulers = torch.optim.lr_scheduler
            if c["scheduler"] == "plateau":
                plan = {"scheduler": schedulers.ReduceLROnPlateau(optimizer, patience=0, factor=0.5), "monitor": "score", "strict": False}
            elif c["scheduler"]:
                plan = {"scheduler": schedulers.StepLR(optimizer, 1, 0.8), "interval": c["scheduler"]}
            return {"optimizer": optimizer, "lr_scheduler": plan} if c["scheduler"] else optimizer

    class Collecting(Model):
        """Computes its figures at the ends of epochs."""

        def __init__(self):
            super().__init__()
            self.outputs = []

        def validation_step(self, x, _):
            self.outputs.append((loss_of(x), share_of(x)))

        def on_validation_epoch_end(self):
            see("module.on_validation_epoch_end")
            losses, shares = zip(*self.outputs)
            self.log("share", sum(shares))
            self.log_dict({"val": torch.stack(losses).max(), "score": c["curve"][self.global_step]}, sync_dist=True)
            self.outputs.clear()

        def on_train_epoch_end(self):
            see("module.on_train_epoch_end")
            self.log("size", net.weight.detach().norm(), sync_dist=True)

    class Computing(pl.Callback):
        def on_train_epoch_end(self, trainer, module):
            module.log_dict({**module.fit.compute(), "ever": module.ever.compute()})
            module.fit.reset()

    class Steering(pl.Callback):
        """Changes the loss by the job's figures."""

        scale = 1.0

        def steer(self, *_):
            if not trainer.sanity_checking and not (c["steers_in"] == "on_train_batch_end" and trainer.fit_loop._should_accumulate()):
                (self if c["stateful"] else model).scale *= 0.9 + 0.1 / (1 + float(trainer.callback_metrics["loss"])) if c["sync_dist"] else 0.9

        def state_dict(self):
            return {"scale": self.scale}

        def load_state_dict(self, state):
            self.scale = state["scale"]

    if c["steers_in"]:
        setattr(Steering, c["steers_in"], Steering.steer)
    steering = Steering()

    class Named(pl.callbacks.ModelCheckpoint):
        def format_checkpoint_name(self, *args, **kwargs):
            return super().format_checkpoint_name(*args, **kwargs).replace("epoch=", "e")

    class Saving(pl.Trainer):
        def save_checkpoint(self, filepath, weights_only=None, storage_options=None):
            super().save_checkpoint(filepath, False, storage_options)

    class Own(pl.loggers.Logger):
        name = version = "own"

        def log_metrics(self, metrics, step=None):
            pass

        def log_hyperparams(self, *args, **kwargs):
            pass

    class Counting(pl.Callback):
        epochs = 0
        has_trained = False

        def state_dict(self):
            return {"epochs": self.epochs} if c["stateful"] else {}

        def load_state_dict(self, state):
            self.epochs = state["epochs"]

    def hook(name):
        def call(self, *_, **__):
            self.epochs += name == "on_train_epoch_end"
            self.has_trained |= name == "on_train_start"
            if name == c["ask_in"] and trainer.global_step >= c["ask_at"]:
                trainer.should_stop |= c["ask"] == "stop"
                if c["ask"] == "save":
                    trainer.save_checkpoint(f"out/asked-{trainer.global_step}.ckpt")
            see(name)

        return call

    def monitor(base):
        """Returns the class of a checkpoint or an early stop, which may have hooks of its own."""
        def own_hook(name):
            def call(self, *args):
                getattr(base, name)(self, *args)
                see(f"Own{base.__name__}.{name}")

            return call

        hooks = {name: own_hook(name) for name in ("on_validation_end", "on_train_epoch_end")}
        return type(f"Own{base.__name__}", (base,), hooks) if c["own_monitors"] else base

    names = [name for name in dir(pl.Callback) if name.startswith("on_") and name != "on_exception"] + ["setup", "teardown"]
    recorder = type("Recorder", (Counting,), {name: hook(name) for name in names})()
    callbacks = [recorder, steering] + [Computing()] * (c["metrics"] == "computed")
    callbacks += [monitor(pl.callbacks.EarlyStopping)(c["monitor"], patience=c["patience"], strict=False)] * bool(c["patience"])
    saving = {"best": {"monitor": c["monitor"], "save_top_k": c["top"]},
              "steps": {"every_n_train_steps": 2, "save_top_k": 1 if c["top"] == 1 else -1}}.get(c["save"])
    if saving:
        callbacks.append(monitor(Named if c["subclass"] == "checkpoint" else pl.callbacks.ModelCheckpoint)(save_last=c["last"], **saving))
    logger = {"csv": pl.loggers.CSVLogger("out"), "own": Own(), None: False}[c["logger"]]
    trainer = (Saving if c["subclass"] == "trainer" else pl.Trainer)(
        accelerator="cpu", devices=1 if IS_JOB else 2, strategy="auto" if IS_JOB else "ddp", default_root_dir="out", logger=logger,
        callbacks=callbacks, max_epochs=c["epochs"], min_epochs=c["min_epochs"], max_steps=c["max_steps"],
        accumulate_grad_batches=c["accumulate"], gradient_clip_val=c["clip"], val_check_interval=c["val_interval"],
        check_val_every_n_epoch=c["val_epochs"], limit_train_batches=c["limit_batches"], num_sanity_val_steps=c["sanity"],
        log_every_n_steps=c["log_every"], enable_checkpointing=c["save"] != "no", enable_progress_bar=c["bar"], enable_model_summary=False)
    if IS_JOB:
        import tributary.lightning

        if HAS_OWN_DISK:  # A process would find the folder of another one, which it cannot on another machine.
            tributary.lightning._fit.job_folder = lambda trainer, *_: tributary.lightning._fit.own_folder(trainer)
            tributary.lightning._state._seen_from_here = lambda saved, _: saved
        tributary.lightning._fit.as_rank = functools.partial(standing_in, tributary.lightning._fit.as_rank)
        tributary.lightning.adopt(trainer, **JOB_OPTIONS)
    model = Collecting() if c["subclass"] == "module" else Model()
    data = Data()
    os.makedirs("out", exist_ok=True)
    if c["datamodule"]:
        trainer.fit(model, datamodule=data)
    else:
        trainer.fit(model, data.train_dataloader(), data.val_dataloader())
    see("fitted")
    if HAS_OWN_DISK and not trainer.is_global_zero and not recorder.has_trained:
        return  # It has come too late, and the processes with the last state and the best checkpoint may have left.
    if c["test"]:
        best = "best" if getattr(trainer.checkpoint_callback, "best_model_path", "") else None
        trainer.test(model, data.val_dataloader(), ckpt_path=best, verbose=False)
    see("result")


def accelerate():
    runpy.run_path(str(pathlib.Path(__file__).with_name("own_loop.py")))["train"](c, net, loss_of, record, IS_JOB, JOB_OPTIONS)


exec(c.get("prelude", "") if IS_JOB else "", {})
{"hf": hf, "lightning": lightning, "accelerate": accelerate}[c["framework"]]()
(RUN / "finished").touch()
