"""Clients with different data and unequal work, and SCAFFOLD, FedDyn and FedNova as their papers state them."""

import copy

import torch
from torch.nn.functional import cross_entropy
from torch.nn.utils import parameters_to_vector, vector_to_parameters

import tributary

CLIENTS, RATE, ALPHA = 4, 0.05, 0.1


def network():
    torch.manual_seed(0)
    return torch.nn.Sequential(torch.nn.Linear(4, 6), torch.nn.BatchNorm1d(6), torch.nn.Tanh(), torch.nn.Linear(6, 3))


def batches(number):
    draws = torch.Generator().manual_seed(number)
    return [(torch.randn(8, 4, generator=draws) + number / 2, torch.randint(3, (8,), generator=draws)) for _ in range(2 + number)]


def plain_loop(model, data, optimizer):
    for x, y in data:
        optimizer.zero_grad()
        cross_entropy(model(x), y).backward()
        optimizer.step()


def lightning_loop(model, data, optimizer):
    import pytorch_lightning as pl

    class Module(pl.LightningModule):
        def __init__(self):
            super().__init__()
            self.model = model

        def training_step(self, batch):
            return cross_entropy(self.model(batch[0]), batch[1])

        def configure_optimizers(self):
            return optimizer

    quiet = dict(logger=False, enable_checkpointing=False, enable_progress_bar=False, enable_model_summary=False)
    pl.Trainer(accelerator="cpu", max_epochs=1, **quiet).fit(Module(), torch.utils.data.DataLoader(data, batch_size=None))


def sgd(parameters, **options):
    return torch.optim.SGD(parameters, RATE, **options)


def clients(loop=plain_loop, make_optimizer=sgd):
    """Returns make_client for a loop that knows nothing of the strategy."""

    def make_client(number):
        def train(model, config):
            loop(model, batches(number), make_optimizer(model.parameters()))
            return {"examples": 8 * (2 + number)}

        return tributary.TorchClient(network(), train)

    return make_client


def local_steps(server, number, extra_loss, momentum):
    """Returns a copy of the server's model after SGD on the client's loss plus extra_loss(parameters)."""
    model, velocity = copy.deepcopy(server), 0
    for x, y in batches(number):
        w = parameters_to_vector(model.parameters())
        loss = cross_entropy(model(x.double()), y) + extra_loss(w)
        velocity = momentum * velocity + parameters_to_vector(torch.autograd.grad(loss, list(model.parameters())))
        vector_to_parameters(w.detach() - RATE * velocity, model.parameters())
    return model


def from_the_paper(strategy, cohorts, momentum=0):
    """Returns the model's state after a round with each list of clients, computed in float64."""
    server = network().double()
    x = parameters_to_vector(server.parameters()).detach()
    shared, own = torch.zeros_like(x), torch.zeros(CLIENTS, len(x), dtype=x.dtype)  # c and cᵢ, or h and hᵢ
    for cohort in cohorts:
        extra_loss = {
            "SCAFFOLD": lambda i, w: (shared - own[i]) @ w,
            "FedDyn": lambda i, w: ALPHA / 2 * (w - x).square().sum() - own[i] @ w,
            "FedNova": lambda i, w: 0,
        }[strategy]
        models = [local_steps(server, i, lambda w: extra_loss(i, w), momentum) for i in cohort]
        moves = torch.stack([parameters_to_vector(m.parameters()).detach() - x for m in models])
        steps = 2 + torch.tensor(cohort, dtype=x.dtype)
        weights = torch.full_like(steps, 1 / len(cohort))
        if strategy == "FedNova":
            share, mass = steps / steps.sum(), (steps - momentum * (1 - momentum**steps) / (1 - momentum)) / (1 - momentum)
            weights = (share @ mass) * share / mass
        else:
            change = -shared - moves / (RATE * steps[:, None]) if strategy == "SCAFFOLD" else -ALPHA * moves
            own[cohort] += change
            shared = shared + change.sum(0) / CLIENTS
        x = x + weights @ moves - (shared / ALPHA if strategy == "FedDyn" else 0)
        vector_to_parameters(x.clone(), server.parameters())
        for name, buffer in server.named_buffers():
            mean = sum(weight * m.get_buffer(name) for weight, m in zip(weights / weights.sum(), models))
            buffer.copy_(mean if buffer.is_floating_point() else mean.float().round())
    return server.state_dict()
