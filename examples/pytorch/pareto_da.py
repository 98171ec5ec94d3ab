"""ParetoDA: domain adaptation in which a loss on held-out target data chooses the weights of three gradients.

    tributary run -n 1 examples/pytorch/pareto_da.py

Lv et al., NeurIPS 2021, arXiv:2112.04137. The source is the handwritten digits, and the target is other digits, shifted
and noisy, without labels. Ranks 0 to 2 push the feature layers' gradients of the source's cross-entropy, of DANN's loss
and of the target loss. Rank 3 pushes the target loss's gradient on held-out data, and the rule `paretoda` combines them.

The authors' code was read, and the paper's body was not. Their code multiplies logits by the discriminators'
probabilities; `refined` follows the abstract's Bayes rule instead.
"""

import math

import torch
import torch.nn.functional as F
from torch import nn

import tributary
from comparison import digits, over_seeds

CLASSES, WIDTH, BATCH, RATE = 10, 32, 64, 0.05
# Ranks 0 to 2 push the same gradient of the heads, so any weights with the sum 1 give an ordinary step. This factor keeps
# that gradient out of the linear program, and the heads' learning rate undoes it.
HEAD_SCALE = 1e-4
VALIDATION = 3
RANKS = {"source only": 1, "DANN": 2, "mean of the three gradients": 3, "ParetoDA": 4}


class Model(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.features = nn.Sequential(nn.Linear(64, WIDTH), nn.ReLU())
        self.classify = nn.Linear(WIDTH, CLASSES)
        # The discriminators put out logits of "target": one for all rows, and one for each class.
        self.domain = nn.Sequential(nn.Linear(WIDTH, WIDTH), nn.ReLU(), nn.Linear(WIDTH, 1))
        self.domain_by_class = nn.Linear(WIDTH, CLASSES)

    def heads(self) -> list[nn.Parameter]:
        return [p for head in (self.classify, self.domain, self.domain_by_class) for p in head.parameters()]


def refined(logits: torch.Tensor, domain_logits: torch.Tensor) -> torch.Tensor:
    """Returns the classes' probabilities, given that the rows are from the target. The discriminators get no gradient."""
    return (logits + F.logsigmoid(domain_logits.detach())).softmax(1)


def target_loss(probabilities: torch.Tensor) -> torch.Tensor:
    """Returns minus the mutual information between rows and their predicted classes."""
    def entropy(p: torch.Tensor) -> torch.Tensor:
        return -(p * p.clamp(min=1e-30).log()).sum(-1)

    return entropy(probabilities).mean() - entropy(probabilities.mean(0))


def losses(model: Model, source: torch.Tensor, labels: torch.Tensor, target: torch.Tensor) -> tuple[list[torch.Tensor], torch.Tensor]:
    """Returns the three losses of the feature layers, and the loss of the heads."""
    own, other = model.features(source), model.features(target)
    task = F.cross_entropy(model.classify(own), labels)
    domain = (F.softplus(model.domain(own)).mean() + F.softplus(-model.domain(other)).mean()) / 2
    guesses = model.domain_by_class(other.detach())
    classes = refined(model.classify(other), guesses)
    by_class = F.softplus(model.domain_by_class(own.detach()).gather(1, labels[:, None])).mean() + (classes.detach() * F.softplus(-guesses)).sum(1).mean()
    return [task, -domain, target_loss(classes)], task + domain + by_class


def domains() -> tuple[torch.Tensor, torch.Tensor, torch.Tensor, torch.Tensor]:
    """Returns the source's rows and labels, and those of the target, which is one pixel further to the right."""
    x, y = digits()
    shifted = F.pad(x[900:].view(-1, 8, 8), (1, -1)).flatten(1)
    return x[:900], y[:900], shifted + 0.1 * torch.randn(shifted.shape, generator=torch.Generator().manual_seed(0)), y[900:]


def adapt(job: str, ranks: int, seed: int, steps: int) -> Model:
    """Trains with the first `ranks` of the four gradients."""
    source, labels, target, _ = domains()
    held_out, target = target[:len(target) // 10], target[len(target) // 10:]
    torch.manual_seed(seed)
    model = Model()
    shared, heads = list(model.features.parameters()), model.heads()
    groups: list[dict] = [{"params": shared}, {"params": heads, "lr": RATE / HEAD_SCALE}]
    sgd = torch.optim.SGD(groups, RATE, momentum=0.9)
    settings = {"aggregate": {"rule": "paretoda", "hyper": {"validation": VALIDATION}}} if ranks > VALIDATION else {}
    opt = tributary.wrap(model, sgd, job, steps=steps, ranks=ranks, settings=settings)
    while not opt.ended:
        rank, step = opt.unit
        opt.zero_grad()
        if rank == VALIDATION:
            # The target loss is never positive, so it would never exceed the rule's `eps`. Adding its bound is our choice.
            features = model.features(held_out)
            value = target_loss(refined(model.classify(features), model.domain_by_class(features))) + math.log(CLASSES)
            for p in heads:
                p.grad = torch.zeros_like(p)
        else:
            torch.manual_seed(hash((seed, step)))  # All ranks draw the same batch.
            rows = torch.randint(len(source), (BATCH,))
            of_features, of_heads = losses(model, source[rows], labels[rows], target[torch.randint(len(target), (BATCH,))])
            (HEAD_SCALE * of_heads).backward(inputs=heads, retain_graph=True)
            value = of_features[rank]
        value.backward(inputs=shared)
        opt.step(loss=value)
    opt.close()
    return model


def experiment(seed: int, steps: int = 200) -> dict[str, float]:
    _, _, target, labels = domains()
    models = {name: adapt(f"domains-{ranks}-{seed}", ranks, seed, steps) for name, ranks in RANKS.items()}
    return {f"{name}: accuracy on the target": (m.classify(m.features(target)).argmax(1) == labels).float().mean().item() for name, m in models.items()}


if __name__ == "__main__":
    over_seeds(experiment)
