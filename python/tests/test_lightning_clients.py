"""tributary.lightning.client, compared with plain loops and with one uninterrupted fit."""

import importlib.util
import logging
import os
import unittest
import warnings
from unittest import mock

import torch
from torch.utils.data import DataLoader, TensorDataset

import tributary
import tributary.lightning
from cluster import long
from site_processes import SitesCase

if not importlib.util.find_spec("pytorch_lightning"):
    raise unittest.SkipTest("NOT RUN: it needs Lightning")

import pytorch_lightning as pl  # noqa: E402

ROWS = 20
X = torch.randn(ROWS, 4, generator=torch.Generator().manual_seed(1))
QUIET = dict(accelerator="cpu", logger=False, enable_progress_bar=False)
JOB = {"strategy": "FedAdam", "federated": {"clients": 2, "rounds": 3, "fraction_evaluate": 1}}


class Net(pl.LightningModule):
    def __init__(self, seen, interval="step"):
        super().__init__()
        torch.manual_seed(0)
        self.line = torch.nn.Linear(4, 1)
        self.seen, self.interval = seen, interval

    def loss(self, rows):
        return (self.line(X[rows])[:, 0] - X[rows].sum(1)).square().mean()

    def training_step(self, batch, index):
        self.seen(batch[0].tolist())
        return self.loss(batch[0])

    def validation_step(self, batch, index):
        self.log_dict({"val_loss": self.loss(batch[0]), "val_dice": 0.5})

    def configure_optimizers(self):
        optimizer = torch.optim.Adam(self.parameters(), 0.1)
        length = self.trainer.estimated_stepping_batches if self.interval == "step" else self.trainer.max_epochs
        return [optimizer], [{"scheduler": torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, length), "interval": self.interval}]


def loader(batch=4, shuffle=True):
    return DataLoader(TensorDataset(torch.arange(ROWS)), batch, shuffle)


def make_client(number, seen=lambda rows: None, **options):
    return tributary.lightning.client(pl.Trainer(**QUIET, **options), Net(seen), loader(), loader(shuffle=False), steps=3, keep_optimizer=True)


def arrays(model):
    return [p.detach().numpy() for p in model.parameters()]


class Clients(SitesCase):
    def setUp(self):
        super().setUp()
        logging.getLogger("pytorch_lightning").setLevel(logging.ERROR)
        self.enterContext(warnings.catch_warnings())
        warnings.simplefilter("ignore")

    def test_rounds_continue_one_fit(self):
        for interval, length, steps, whole in (
            ("step", {"accumulate_grad_batches": 2}, 2, {"max_steps": 8}),
            ("epoch", {}, 3, {"max_steps": 12, "max_epochs": 3}),
            ("epoch", {"max_epochs": 2, "limit_train_batches": 3}, None, {"max_epochs": 8}),
        ):
            with self.subTest(interval=interval, steps=steps):
                def make(number):
                    return tributary.lightning.client(pl.Trainer(**QUIET, **length), Net(seen.append, interval), loader(), steps=steps, keep_optimizer=True)

                seen = []
                result = tributary.simulate(make, federated={"clients": 1, "min_available_nodes": 1, "rounds": 4})
                if steps:
                    self.assertEqual(sorted(sum(seen[:5], [])), list(range(ROWS)))
                    self.assertNotEqual(seen[:5], seen[5:10])
                epochs = iter(seen)

                class Replayed:
                    def __len__(self):
                        return length.get("limit_train_batches", 5)

                    def __iter__(self):
                        return ([torch.tensor(rows)] for _, rows in zip(range(len(self)), epochs))

                model = Net(lambda rows: None, interval)
                pl.Trainer(**QUIET, enable_checkpointing=False, **{**length, **whole}).fit(model, Replayed())
                torch.testing.assert_close(result.arrays, arrays(model), rtol=0, atol=1e-6)
                self.assertIsNone(next(epochs, None))
                self.assertEqual(os.listdir(), ["runs"])

    def test_sites_have_the_simulations_result_although_one_is_killed(self):
        def die(rows):
            seen.append(rows)
            if len(seen) == 5:
                os.kill(os.getpid(), 9)

        def site(number, *seen):
            options = dict(name=f"site-{number}", number=number, reproducible=True, replace=True, state="state", nats=nats)
            return self.fork(lambda: tributary.run_client("study", make_client(number, *seen), **options))

        seen, result, nats = [], tributary.simulate(make_client, **JOB), self.cluster().nats
        self.assertAlmostEqual(result.rounds[-1]["dice"], 0.5)
        self.assertLess(result.rounds[-1]["client_loss"], result.rounds[0]["client_loss"])
        tributary.submit("study", make_client(0), nats=nats, **JOB)
        other = site(1)
        self.assertEqual(self.outcomes(site(0, die)), [None])
        self.assert_arrays(site(0) + other, result.arrays)

    @long
    def test_processes(self):
        self.assertEqual(tributary.simulate(make_client, processes=2, **JOB).digest, tributary.simulate(make_client, **JOB).digest)

    def test_a_site_of_two_processes_divides_the_batches(self):
        def site():
            client = tributary.lightning.client(pl.Trainer(**QUIET, devices=2, strategy="ddp"), Net(lambda rows: None), loader(2), loader(), steps=3)
            return tributary.run_client("study", client, name="north", state="state", nats=nats)

        def alone(number):
            return tributary.lightning.client(pl.Trainer(**QUIET), Net(lambda rows: None), loader(4), loader(), steps=3)

        nats, job = self.cluster().nats, {"federated": {"clients": 1, "min_available_nodes": 1, "rounds": 3, "fraction_evaluate": 1}}
        tributary.submit("study", alone(0), nats=nats, **job)
        self.assert_arrays(self.fork(site, 2), tributary.simulate(alone, **job).arrays, atol=1e-5)

    def test_lightnings_own_seeding_follows_the_round(self):
        def train(model, config):
            reset_seed()  # DDP does that before each fit.
            return {"examples": 1, "drawn": torch.rand(1)}

        from lightning_fabric.utilities.seed import reset_seed

        client = tributary.TorchClient(torch.nn.Linear(1, 1), train)
        with mock.patch.dict(os.environ):
            pl.seed_everything(7)
            drawn = [client.fit(client.get_parameters(), {"seed": seed})[2]["drawn"].item() for seed in (1, 2, 1)]
            self.assertEqual((len(set(drawn)), drawn[0], os.environ["PL_GLOBAL_SEED"]), (2, drawn[2], "7"))

    def test_mistakes_with_a_lightning_client(self):
        def client(trainer=None, data=None, **options):
            return tributary.lightning.client(trainer or pl.Trainer(**QUIET, max_epochs=1), Net(print), data or loader(), **options)

        for text, attempt in (
            ("has no length", lambda: client(pl.Trainer(**QUIET))),
            ("start the site with torchrun", lambda: client(pl.Trainer(**QUIET, devices=2, strategy="ddp"), steps=1)),
            ("ModelParallelStrategy", lambda: client(pl.Trainer(**QUIET, strategy=pl.strategies.ModelParallelStrategy()), steps=1)),
            ("adopted", lambda: client(tributary.lightning.adopt(pl.Trainer(**QUIET, max_epochs=1), "job"))),
            ("want one DataLoader", lambda: client(data=[loader()])),
            ("pass it to tributary.simulate", lambda: (own := client()).fit(own.get_parameters(), {})),
            ("steps=0", lambda: client(steps=0)),
            ("federated.local.lr: .*that trainer's rate", lambda: tributary.simulate(make_client, federated={"local": {"lr": 0.1}})),
        ):
            with self.assertRaisesRegex(tributary.Invalid, text):
                attempt()


if __name__ == "__main__":
    unittest.main()
