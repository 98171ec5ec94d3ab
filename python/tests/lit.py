"""A small LightningModule for the tests of tributary.lightning. As a script it trains under `tributary run`: lit.py FOLDER [STEP_OF_KILL]."""

import os
import pathlib
import signal
import sys

import pytorch_lightning as pl
import torch

import tributary

torch.set_num_threads(1)
X = torch.randn(56, 4, generator=torch.Generator().manual_seed(0))


class Record(list):
    """A list that the job does not keep, and so has what one process has done."""


class Shuffle:
    """A sampler whose order follows the epoch, and so is the same with and without a job."""

    epoch = 0

    def set_epoch(self, epoch):
        self.epoch = epoch

    def __len__(self):
        return len(X)

    def __iter__(self):
        return iter(torch.randperm(len(X), generator=torch.Generator().manual_seed(self.epoch)).tolist())


class Module(pl.LightningModule):
    """Its validation loss is lowest after the second epoch. `at` is called with it before each batch."""

    def __init__(self, batch=4, dropout=0.0, plateau=False, at=lambda module: None):
        super().__init__()
        torch.manual_seed(0)
        self.net = torch.nn.Sequential(torch.nn.Linear(4, 8), torch.nn.Tanh(), torch.nn.Dropout(dropout), torch.nn.Linear(8, 1))
        self.batch, self.plateau, self.at, self.validated = batch, plateau, at, Record()

    def train_dataloader(self):
        return torch.utils.data.DataLoader(X, self.batch, **{"shuffle": True} if self.net[2].p else {"sampler": Shuffle()})

    def val_dataloader(self):
        return torch.utils.data.DataLoader(X, 56)

    def training_step(self, x):
        self.at(self)
        return (self.net(x) - x.sum(1, keepdim=True)).square().mean()

    def validation_step(self, x):
        self.validated.append((self.current_epoch, self.global_step))
        self.log("score", abs(self.current_epoch - 1.0))

    def configure_optimizers(self):
        optimizer, lr = torch.optim.AdamW(self.parameters(), lr=0.05), torch.optim.lr_scheduler
        if self.plateau:
            return [optimizer], [{"scheduler": lr.ReduceLROnPlateau(optimizer, factor=0.5, patience=1), "monitor": "score"}]
        return [optimizer], [lr.StepLR(optimizer, 1, 0.7), {"scheduler": lr.ExponentialLR(optimizer, 0.97), "interval": "step"}]


def trainer(folder, **changes):
    callbacks = [pl.callbacks.ModelCheckpoint(monitor="score", save_last=True), pl.callbacks.EarlyStopping("score", patience=3)]
    return pl.Trainer(**{"default_root_dir": folder, "max_epochs": 9, "accumulate_grad_batches": 2, "gradient_clip_val": 0.5, "callbacks": callbacks,
                         "accelerator": "cpu", "num_sanity_val_steps": 0, "enable_progress_bar": False, "enable_model_summary": False,
                         "log_every_n_steps": 1, "use_distributed_sampler": False, **changes})


if __name__ == "__main__":
    folder = pathlib.Path(sys.argv[1])

    def kill_once(module):
        if sys.argv[2:] and module.global_step == int(sys.argv[2]) and module.trainer.is_global_zero and not (folder / "killed").exists():
            (folder / "killed").touch()
            os.kill(os.getpid(), signal.SIGKILL)

    module, fit = Module(dropout=0.2, plateau=True, at=kill_once), tributary.lightning.adopt(trainer(folder))
    fit.fit(module)
    best = torch.load(fit.checkpoint_callback.best_model_path, weights_only=False)["global_step"]
    print("result", fit.global_step, best, module.net[0].weight.detach().numpy().tobytes().hex())
