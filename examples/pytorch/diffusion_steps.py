"""Aligns a diffusion model by step-aware preference optimisation (Liang et al., arXiv:2406.04314), with a preference model for noisy samples.

    tributary run -n 2 examples/pytorch/diffusion_steps.py --model my_model.py:load --scorer my_model.py:scorer --data pairs.pt --output tuned.pt

--scorer names a function that returns the preference model, a torch module. `scorer(image, t, condition)` returns a score for each image,
which is the diffusion model's estimate of the clean image from a sample at the timestep t. There are two stages:

1. The job NAME-scorer adds the same noise to both images of a pair, and trains the preference model to keep their order.
2. The job NAME trains the diffusion model. At each denoising step it draws several candidates from one sample. The best and the worst form
   a pair if the preference model is sure enough, and a random candidate goes on. The first fifth of the steps has no candidates.
"""

import sys
from typing import Any, Optional

import torch

import diffusion_common as diffusion
import script_common

parser = diffusion.options(__doc__, "step_spo", steps=1000)
parser.add_argument("--scorer", required=True, metavar="FILE.py:FUNCTION", help="function that returns the preference model to train")
parser.add_argument("--scorer-steps", type=script_common.count, default=1000, help="its updates (default: %(default)s)")
parser.add_argument("--scorer-lr", type=float, default=1e-5, help="its learning rate (default: %(default)s)")
parser.add_argument("--clean-scorer", action="store_true", help="for comparison: train it on clean images, and always give it the timestep 0")
parser.add_argument("--candidates", type=int, default=4, help="for each denoising step (default: %(default)s)")
parser.add_argument("--gap", type=float, default=0.3, help="by how much the probabilities of winning must differ in a pair (default: %(default)s)")
args = parser.parse_args()

if args.candidates < 2 or not 0 <= args.gap < 1:
    sys.exit(f"--candidates {args.candidates} --gap {args.gap:g}: want 2 or more candidates, and a gap of 0 or more that is below 1")
loss = script_common.make_loss(args, {"mean", "ref_mean", "next", "std", "chosen", "rejected"})
data = diffusion.read(args, ["chosen", "rejected"])
model = diffusion.load(args)
scorer = script_common.defined("--scorer", args.scorer)().to(args.device)
job, records = args.job or args.loss, range(len(data["chosen"]))


def score(images: torch.Tensor, t: torch.Tensor, condition: torch.Tensor) -> torch.Tensor:
    scores = scorer(images, torch.zeros_like(t) if args.clean_scorer else t, condition)
    if scores.numel() != len(images):
        sys.exit(f"--scorer {args.scorer} returned the shape {tuple(scores.shape)} for {len(images)} images: want one score for each")
    return scores.flatten()


def scorer_loss(rows: list[int], opt: Any) -> torch.Tensor:
    images, condition = (torch.cat([data[key][rows] for key in keys]).to(args.device) for keys in (("chosen", "rejected"), 2 * ["condition"]))
    with torch.no_grad():
        x, t, _ = diffusion.add_noise(model, images)
        images = images if args.clean_scorer else diffusion.denoised(model, x, t, model(x, t, condition))
    chosen, rejected = score(images, t, condition).chunk(2)
    return -torch.nn.functional.logsigmoid(chosen - rejected).mean()


@torch.no_grad()
def step_pairs(like: torch.Tensor, condition: torch.Tensor) -> list[torch.Tensor]:
    """Samples an image for each condition. For all pairs on the way, it returns the sample, both timesteps, the condition, the best
    candidate and the worst one."""
    x, times, each, found = torch.randn_like(like), diffusion.timesteps(model, args.sampling_steps, like), torch.arange(len(like)), []
    noise = model(x, times[0], condition)
    for i, (t, to) in enumerate(zip(times, times[1:])):
        n = 1 if i < args.sampling_steps // 5 else args.candidates
        mean, std = diffusion.transition(model, x, t, to, noise)
        candidates = torch.stack([mean + std * torch.randn_like(x) for _ in range(n)])
        flat, when, conditions = candidates.flatten(0, 1), to.repeat(n), torch.cat(n * [condition])
        noises = model(flat, when, conditions)
        if n > 1:
            scores = score(diffusion.denoised(model, flat, when, noises), when, conditions).view(n, -1)
            (high, best), (low, worst) = scores.max(0), scores.min(0)
            sure = torch.tanh((high - low) / 2) > args.gap  # This is the difference between the two values of their softmax.
            found.append([column[sure] for column in (x, t, to, condition, candidates[best, each], candidates[worst, each])])
        going_on = torch.randint(n, (len(x),))
        x, noise = candidates[going_on, each], noises.view_as(candidates)[going_on, each]
    return [torch.cat(column) for column in zip(*found)]


def step_loss(rows: list[int], opt: Any) -> Optional[torch.Tensor]:
    x, t, to, condition, best, worst = step_pairs(data["chosen"][rows].to(args.device), data["condition"][rows].to(args.device))
    if len(x) == 0:
        return None
    with opt.shadow():
        ref_mean, _ = diffusion.transition(model, x, t, to, model(x, t, condition))
    mean, std = diffusion.transition(model, x, t, to, model(x, t, condition))
    chosen, rejected = torch.arange(2 * len(x)).chunk(2)
    return loss(mean=torch.cat([mean, mean]), ref_mean=torch.cat([ref_mean, ref_mean]), next=torch.cat([best, worst]), std=std.flatten().repeat(2),
                chosen=chosen, rejected=rejected)


script_common.fit(args, job + "-scorer", scorer, records, scorer_loss, steps=args.scorer_steps, lr=args.scorer_lr)
scorer.eval()
script_common.fit(args, job, model, records, step_loss, steps=args.steps, lr=args.lr, stage=1, shadow=loss.shadow)
diffusion.finish(args, model)
