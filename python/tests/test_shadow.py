"""Reference models, and processes that follow a job."""

import logging
import os
import pathlib
import subprocess
import sys
import unittest
from typing import Any

import torch

import tributary
from cluster import Cluster, long

torch.set_num_threads(1)
GRPO = pathlib.Path(__file__).parents[2] / "examples" / "pytorch" / "grpo.py"


def network(seed: int = 1) -> torch.nn.Sequential:
    torch.manual_seed(seed)
    return torch.nn.Sequential(torch.nn.Linear(4, 8), torch.nn.BatchNorm1d(8), torch.nn.Linear(8, 2))


def values(model: torch.nn.Module) -> list[float]:
    return torch.cat([t.flatten().float() for t in model.state_dict().values()]).tolist()


class Shadow(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close)

    def optimizer(self, model: torch.nn.Module, **options: Any) -> Any:
        opt = tributary.Optimizer(model, "job", nats=self.cluster.nats, lr=0.1, steps=7, **options)
        self.addCleanup(opt.close)
        return opt

    def test_follower_with_other_frozen_layers(self) -> None:
        model = network()
        model[0].requires_grad_(False)
        self.optimizer(model, settings={"publish": True})
        tributary.follow(network().bfloat16(), "job", nats=self.cluster.nats).close()
        with self.assertRaisesRegex(tributary.Refused, "began with other values of the frozen 0.bias"):
            tributary.follow(network(2), "job", nats=self.cluster.nats)
        tributary.follow(network(2), "job", nats=self.cluster.nats, allow="other-weights").close()

    def test_reference_and_follower(self) -> None:
        """Both have the model of the last move, buffers included."""
        model, other = network(), network(2).requires_grad_(False)
        opt = self.optimizer(model, param_groups=[{"params": model[2].parameters(), "clip": {"norm": 0.1}}],
                             settings={"optimizer": {"shadow": {"reference": True, "rate": 1, "every": 3}}})
        versions: list[list[float]] = []
        with tributary.follow(other, "job", nats=self.cluster.nats) as follower:
            while not opt.ended:
                opt.seed_unit(0)
                self.assertEqual(opt.version, len(versions))
                versions.append(values(model))
                moved = opt.version // 3 * 3
                loss = model(torch.randn(5, 4)).square().mean()
                before = values(model)
                with opt.shadow():
                    self.assertEqual(values(model), versions[moved])
                self.assertEqual(values(model), before)
                self.assertEqual(follower.update(), opt.version in (3, 6))
                self.assertEqual((follower.version, follower.ended, values(other)), (moved, False, versions[moved]))
                opt.zero_grad()
                loss.backward()
                opt.step()
            self.assertEqual((follower.update(), follower.ended, opt.version), (False, True, 7))
        self.assertNotEqual(values(model), versions[6])
        with opt.shadow():
            self.assertEqual(values(model), versions[6])
        with self.assertRaisesRegex(tributary.JobDiffers, r"2.bias of shape \(2,\), and this model has none"):
            tributary.follow(torch.nn.Linear(1, 1), "job", nats=self.cluster.nats)

    def test_averaged_weights(self) -> None:
        """eval() has the moving mean of the parameters, train() takes it back, and the job ends with it."""
        model = torch.nn.Linear(4, 2)
        opt = self.optimizer(model, settings={"optimizer": {"shadow": {"rate": 0.25}}})
        mean = torch.tensor(values(model))
        while not opt.ended:
            opt.seed_unit(0)
            trained = values(model)
            mean = mean.lerp(torch.tensor(trained), 0.25)
            opt.eval()
            torch.testing.assert_close(torch.tensor(values(model)), mean)
            opt.train()
            self.assertEqual(values(model), trained)
            opt.zero_grad()
            model(torch.randn(5, 4)).square().mean().backward()
            opt.step()
        end = torch.tensor(values(model))
        self.assertLess((end - mean).norm(), (end - torch.tensor(trained)).norm())

    def test_step_after_eval(self) -> None:
        """Who forgets opt.train() hears it once the two sets of weights differ."""
        model = torch.nn.Linear(4, 2)
        opt = self.optimizer(model, recompute=False, settings={"optimizer": {"shadow": {"rate": 0.25}}})
        model(torch.ones(1, 4)).sum().backward()
        with self.assertNoLogs("tributary", logging.WARNING):
            opt.eval()
            opt.step()
            opt.eval()
            opt.train()
            opt.step()
        opt.eval()
        with self.assertRaisesRegex(tributary.Refused, r"call opt.train\(\) before the forward pass"):
            opt.step()

    def test_without_shadow(self) -> None:
        opt = self.optimizer(network())
        with self.assertRaisesRegex(tributary.TributaryError, "no shadow: make the job with optimizer.shadow"), opt.shadow():
            pass
        with self.assertRaisesRegex(tributary.TributaryError, "no shadow: make the job with optimizer.shadow"):
            tributary.follow(network(), "job", shadow=True, nats=self.cluster.nats)

    def test_another_job_takes_the_name(self) -> None:
        """A follower hears at once that its job was deleted, and goes on with the next of that name."""
        first, second, other = network(1), network(2), network(3)
        settings = {"optimizer": {"shadow": {"reference": True}}}
        self.optimizer(first, settings=settings).close()
        with tributary.follow(other, "job", nats=self.cluster.nats) as follower:
            self.assertEqual(values(other), values(first))
            self.assertIn("is deleted", self.cluster.ps("delete", "job", "--force", "--yes"))
            with self.assertRaisesRegex(tributary.TributaryError, "was deleted"):
                follower.update()
            self.optimizer(second, settings=settings)
            self.assertEqual((follower.update(), values(other)), (True, values(second)))

    def test_state_of_torch(self) -> None:
        """It has no shadow, which begins as the parameters; moves count its updates, too."""
        model = network()
        inner = torch.optim.AdamW(model.parameters())
        model(torch.randn(5, 4)).square().mean().backward()
        inner.step()
        opt = self.optimizer(model, state=inner.state_dict(), recompute=False, settings={"optimizer": {"shadow": {"reference": True, "rate": 1, "every": 2}}})
        for _ in range(2):
            now = values(model)
            with opt.shadow():
                self.assertEqual(values(model), now)
            opt.step()

    def test_job_of_a_failed_script(self) -> None:
        """The corrected script hears that the job has the values of the first."""
        self.optimizer(network()).close()
        with self.assertLogs("tributary", logging.WARNING) as logs:
            self.optimizer(network(2))
        self.assertIn("starts from its own parameters", "".join(logs.output))

    @long
    def test_grpo(self) -> None:
        """The example learns, and a killed process changes no bit."""
        def start(cluster: Cluster) -> Any:
            p = subprocess.Popen([sys.executable, GRPO], env={**os.environ, "TRIBUTARY_NATS": cluster.nats}, stdout=subprocess.PIPE, text=True)
            self.addCleanup(p.kill)
            return p

        want = start(self.cluster).communicate()[0].splitlines()[-1]
        self.assertGreaterEqual(int(want.split()[0]), 22, want)
        other = Cluster(servers=2)
        self.addCleanup(other.close)
        with start(other) as victim:
            next(line for line in victim.stdout if line.startswith("version 150"))
            victim.kill()
        self.assertEqual(start(other).communicate()[0].splitlines()[-1], want)
