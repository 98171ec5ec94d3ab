"""Scripts for test_shared_worker.py: sharing_scripts.py KIND. Each prints the digest of its final model.

The variable FAULT names what happens once, in step 4. The processes of a test talk through files in their folder.
"""

import hashlib
import os
import pathlib
import signal
import sys
import time

import numpy as np

import tributary
from cluster import until

STEPS = 12
FAULT, _, VICTIM = os.environ.get("FAULT", "").partition(" ")
SETTINGS = {"chunk": 2048, "checkpoint": {"every": 3}, "timeouts": {"start": "10m"}}


def disturb(rank, step):
    """Kills, hangs or pauses the process with the victim's rank."""
    hit = pathlib.Path("hit")
    if (str(rank), step) != (VICTIM, 4) or hit.exists():
        return
    hit.touch()
    if FAULT == "kill":
        os.kill(os.getpid(), signal.SIGKILL)
    elif FAULT == "hang":
        time.sleep(3600)
    until(pathlib.Path("go on").exists, 300)


def arrays():
    """Each rank counts its steps in its state, so a process that stands in must be told to load it."""
    settings = {**SETTINGS, "encoding": {"push": os.environ.get("PUSH", "f32")}}
    if FAULT == "kill":  # No load may move a rank to another machine.
        settings["timeouts"] = {"start": "10m", "worker": "5m"}
    with tributary.join(None, {"w": np.zeros(9000)}, rule="adamw", lr=0.1, steps=STEPS, settings=settings) as job:
        counts = {}
        try:
            while work := job.pull():
                for rank in work.gained:
                    counts[rank] = int(job.state(rank, work.step) or 0)
                for rank in work.ranks:
                    print("unit", rank, work.step)
                    disturb(rank, work.step)
                    counts[rank] += 1
                    noise = np.random.default_rng([rank, counts[rank]]).normal(size=9000)
                    job.push(rank, {"w": work.params["w"] - noise}, examples=1 + rank, state=b"%d" % counts[rank])
        except tributary.Done:
            return job.final()["w"].tobytes(), job._leads


def model_and_data():
    import torch
    from torch import nn

    torch.manual_seed(0)
    model = nn.Sequential(nn.Linear(8, 64), nn.BatchNorm1d(64), nn.Dropout(0.1), nn.Linear(64, 128), nn.Tanh(), nn.Linear(128, 64))
    return model, torch.randn(400, 8)


def bytes_of(model):
    return b"".join(t.numpy().tobytes() for t in model.state_dict().values())


def overlap():
    """The fault comes at the end of the backward pass, when most of the gradient has been declared final."""
    import torch

    model, data = model_and_data()
    opt = tributary.wrap(model, torch.optim.AdamW(model.parameters()), steps=STEPS, overlap=True, settings=SETTINGS)
    model[0].weight.register_hook(lambda _: disturb(*opt.unit[:2]))
    for x in opt.loader(data, batch_size=8):
        model(x).square().mean().backward()
        opt.step()
        opt.zero_grad()
    return bytes_of(model), opt.leads


def closure():
    """SAM has two phases, and every process reads the optimizer's state in one step."""
    from tributary._optimizers.optimizer import Optimizer

    model, data = model_and_data()
    opt = Optimizer(model, job="sharing_scripts", rule="sam", lr=0.01, steps=STEPS, settings=SETTINGS)
    for x in opt.loader(data, batch_size=8):
        def loss():
            disturb(*opt.unit[:2])
            opt.zero_grad()
            value = model(x).square().mean()
            value.backward()
            return value

        if opt.version == 7:
            opt.state_dict()
        opt.step(loss)
    return bytes_of(model), opt.leads


def disturb_process(step):
    disturb(os.environ["TRIBUTARY_LOCAL_RANK"], step)


def trainer():
    import accumulating
    import tributary.hf

    model = accumulating.Model(disturb_process)
    accumulating.train_with_trainer(model, "out", 1, tributary.hf.adopt)
    return bytes_of(model), None


def lightning():
    import pytorch_lightning as L
    import torch

    import tributary.lightning

    class Module(L.LightningModule):
        def training_step(self, x, _):
            disturb_process(self.global_step)
            return self.net(x).square().mean()

        def configure_optimizers(self):
            return torch.optim.AdamW(self.parameters())

    module = Module()
    module.net, data = model_and_data()
    fitting = tributary.lightning.adopt(L.Trainer(max_steps=STEPS, accelerator="cpu", logger=False, enable_checkpointing=False, enable_progress_bar=False))
    fitting.fit(module, torch.utils.data.DataLoader(data, batch_size=8))
    return bytes_of(module), None


if __name__ == "__main__":
    values, leads = globals()[sys.argv[1]]()
    print("digest", hashlib.sha256(values).hexdigest(), "leads" if leads else "follows")
