"""A small diffusion model of the handwritten digits, conditioned on the digit, and a preference for bold digits.

The reward of an image is minus its root mean square distance from the mean of the boldest fifth of its class. Pairs are two samples
of the pretrained model for one digit, ordered by that reward, and the methods see only the pairs.
"""

import os
import shlex
from typing import Callable

import numpy as np
import torch
from torch import nn

from toy_runs import SCRIPTS, Claim, Measures, pretrain, run

import diffusion_common as diffusion  # toy_runs has put its folder on the path.

HERE = shlex.quote(os.path.abspath(__file__))
COMMON = f"--model {HERE}:pretrained --data digits.pt --sampling-steps 10"
DPO = """--loss smpo_diffusion --hyper '{"scale": 1, "beta": 100}' --iterations 1"""
STEPS = 70


class Network(nn.Module):
    """A perceptron that reads an image, a timestep and a digit."""

    def __init__(self, outputs: int, width: int) -> None:
        super().__init__()
        self.image, self.time, self.digit = nn.Linear(64, width), nn.Linear(2, width), nn.Embedding(10, width)
        self.rest = nn.Sequential(nn.SiLU(), nn.Linear(width, width), nn.SiLU(), nn.Linear(width, outputs))

    def forward(self, x: torch.Tensor, t: torch.Tensor, digit: torch.Tensor) -> torch.Tensor:
        return self.rest(self.image(x.flatten(1)) + self.time(torch.stack([t / 50 - 1, (t / 16).cos()], 1)) + self.digit(digit))


class Denoiser(Network):
    """Predicts the noise. The perceptron predicts the velocity of Salimans and Ho, which a small network learns sooner."""

    def __init__(self) -> None:
        super().__init__(64, 128)
        self.alphas_cumprod = torch.linspace(0.1, 1.5, 100).cos().square()

    def forward(self, x: torch.Tensor, t: torch.Tensor, digit: torch.Tensor) -> torch.Tensor:
        a = diffusion.signal(self, t, x)
        return (1 - a).sqrt() * x + a.sqrt() * super().forward(x, t, digit).view_as(x)


def scorer() -> nn.Module:
    return Network(1, 64)


def pretrained() -> nn.Module:
    model = Denoiser()
    model.load_state_dict(torch.load("denoiser.pt"))
    return model


def imitate(model: nn.Module, images: torch.Tensor, digits: torch.Tensor, batch: int, steps: int, lr: float) -> None:
    def loss() -> torch.Tensor:
        rows = torch.randint(len(images), (batch,))
        x, t, noise = diffusion.add_noise(model, images[rows], sides=1)
        return (model(x, t, digits[rows]) - noise).square().mean()

    pretrain(model, loss, steps, lr)


def prepare(steps: int = 1500) -> Callable[[nn.Module], Measures]:
    """Writes the pairs, and the pretrained model unless it exists. It returns the measure of a model."""
    table = torch.from_numpy(np.loadtxt(SCRIPTS.parent / "data/digits.csv.gz", np.float32, delimiter=","))
    images, digits = table[:, :-1].reshape(-1, 1, 8, 8) / 8 - 1, table[:, -1].long()
    classes = [images[digits == digit] for digit in range(10)]
    ideals = torch.stack([x[x.sum((1, 2, 3)).topk(len(x) // 5).indices].mean(0) for x in classes])

    def reward(x: torch.Tensor, digit: torch.Tensor) -> torch.Tensor:
        return -(x - ideals[digit]).square().mean((1, 2, 3)).sqrt()

    def measure(model: nn.Module) -> Measures:
        torch.manual_seed(0)
        return {"reward": reward(diffusion.sample(model, images, digits, 10), digits).mean().item()}

    torch.manual_seed(0)
    if not os.path.exists("denoiser.pt"):
        model = Denoiser()
        imitate(model, images, digits, 128, steps, 5e-3)
        torch.save(model.state_dict(), "denoiser.pt")
    torch.manual_seed(1)
    first, second = (diffusion.sample(pretrained(), images, digits, 10) for _ in range(2))
    wins = (reward(first, digits) > reward(second, digits)).view(-1, 1, 1, 1)
    torch.save({"chosen": first.where(wins, second), "rejected": second.where(wins, first), "condition": digits}, "digits.pt")
    return measure


def variant(measure: Callable[[nn.Module], Measures], script: str, arguments: str) -> Callable[[float, int], Measures]:
    return lambda lr, seed: measure(run(script, f"{COMMON} --steps {STEPS} {arguments} --lr {lr} --seed {seed}")["model"])


def seppo() -> Claim:
    def fine_tuned(lr: float, seed: int) -> Measures:
        model, data = pretrained(), torch.load("digits.pt")
        torch.manual_seed(seed)
        imitate(model, data["chosen"], data["condition"], 32, STEPS, lr)
        return measure(model)

    measure = prepare()
    return Claim(measure(pretrained()), (3e-5, 1e-4, 3e-4), {
        "fine-tuning on the chosen images": fine_tuned,
        **{f"SePPO, {which} checkpoint": variant(measure, "diffusion_seppo.py", f"""--hyper '{{"beta": 100}}' --reference {which}""")
           for which in ("first", "latest", "any")}})


def step_spo() -> Claim:
    measure, common = prepare(), f"--scorer {HERE}:scorer --scorer-steps 200 --scorer-lr 1e-2"
    return Claim(measure(pretrained()), (1e-5, 3e-5, 1e-4), {
        "Diffusion-DPO": variant(measure, "diffusion_seppo.py", DPO),
        "preference model of clean images": variant(measure, "diffusion_steps.py", f"{common} --clean-scorer"),
        "step-aware preference model": variant(measure, "diffusion_steps.py", common)})
