"""timm's Lamb and Lion if timm is installed, and otherwise stand-ins with their options, their state and their default formulas."""

import torch

try:
    from timm.optim import Lamb, Lion
except ImportError:
    class Lion(torch.optim.Optimizer):
        __module__ = "timm.optim.lion"

        def __init__(self, params, **options):
            super().__init__(params, {"lr": 1e-4, "betas": (0.9, 0.99), "weight_decay": 0.0, "caution": False, "foreach": None, **options})

        @torch.no_grad()
        def step(self):
            for g, p in with_gradients(self):
                m = self.state[p].setdefault("exp_avg", torch.zeros_like(p))
                p -= g["lr"] * (g["weight_decay"] * p + p.grad.lerp(m, g["betas"][0]).sign())
                m.lerp_(p.grad, 1 - g["betas"][1])

    class Lamb(torch.optim.Optimizer):
        __module__ = "timm.optim.lamb"

        def __init__(self, params, **options):
            super().__init__(params, {"lr": 1e-3, "betas": (0.9, 0.999), "eps": 1e-6, "weight_decay": 0.01, "max_grad_norm": 1.0,
                                      "always_adapt": False, "bias_correction": True, "trust_clip": False, **options})

        @torch.no_grad()
        def step(self):
            torch.nn.utils.clip_grad_norm_([p for _, p in with_gradients(self)], self.defaults["max_grad_norm"] or float("inf"))
            for g in self.param_groups:
                g["step"] = int(g.get("step", 0)) + 1
            for g, p in with_gradients(self):
                m, v = (self.state[p].setdefault(key, torch.zeros_like(p)).lerp_(x, 1 - beta) / (1 - beta ** g["step"])
                        for key, x, beta in zip(("exp_avg", "exp_avg_sq"), (p.grad, p.grad ** 2), g["betas"]))
                u = m / (v.sqrt() + g["eps"]) + g["weight_decay"] * p
                p -= g["lr"] * u * (p.norm() / u.norm() if g["weight_decay"] or g["always_adapt"] else 1)


def with_gradients(optimizer):
    return [(g, p) for g in optimizer.param_groups for p in g["params"] if p.grad is not None]
