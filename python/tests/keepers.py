"""The forms in which scripts keep a moving average and a best score, for the idioms of `idioms.STATES`."""

import copy

import torch

SCORES = [60.0, 80.0, 70.0]  # These stand for the validation after each epoch.


def blend(means, model, updates):
    for mean, p in zip(means, model.parameters()):
        mean.data.lerp_(p.data, 9 / (10 + updates))


class PlainAverage:
    """It has no state_dict, and is too large for the notes."""

    def __init__(self, model):
        self.updates, self.model, self.blend = 0, model, blend
        self.means = [*(p.detach().clone() for p in model.parameters()), torch.zeros(40000)]

    def update(self):
        self.updates += 1
        self.blend(self.means, self.model, self.updates)

    def values(self):
        return [self.updates, *list(self.means)[:3]]


class Average(PlainAverage):
    """Loading replaces its tensors."""

    def state_dict(self):
        return {"updates": self.updates, "means": self.means}

    def load_state_dict(self, state):
        vars(self).update(copy.deepcopy(state))


class CopiedAverage(Average):
    def state_dict(self):
        return copy.deepcopy(super().state_dict())


class ReplacedAverage(PlainAverage):
    """It assigns new tensors, and refers to the model's."""

    def __init__(self, model):
        super().__init__(model)
        self.parameters = list(model.parameters())

    def update(self):
        self.means = [mean.clone() for mean in self.means]
        super().update()


class AverageWithModule(PlainAverage):
    def __init__(self, model):
        super().__init__(model)
        self.module = copy.deepcopy(model)
        self.means = list(self.module.parameters())


class CountingModule(torch.nn.Module):
    def __init__(self, model):
        super().__init__()
        self.module, self.updates, self.source, self._extra = copy.deepcopy(model), 0, [model], []
        self.module.head.calls = 0

    def get_extra_state(self):
        return self._extra

    def set_extra_state(self, state):
        self._extra = state

    def update(self):
        self.updates += 1
        self.module.head.calls += 1
        self._extra.append(self.updates)
        blend(self.module.parameters(), self.source[0], self.updates)

    def values(self):
        return [self.updates, self.module.head.calls, sum(self._extra), *self.module.parameters()]


class Saver:
    """It decides which checkpoint is the best, and has no state_dict."""

    def __init__(self, model, optimizer):
        self.model, self.optimizer, self.best, self.files, self.better = model, optimizer, None, [], lambda a, b: a > b

    def is_best(self, epoch):
        self.files.append((f"epoch-{epoch}", SCORES[epoch]))
        if self.best is None or self.better(SCORES[epoch], self.best):
            self.best = SCORES[epoch]
        return self.best == SCORES[epoch]
