"""A loop and a Trainer for test_bundle.py: accumulating.py loop|trainer calm|leave. They save model.pt."""

import os
import pathlib
import signal
import sys

import torch

import tributary
from cluster import until

STEPS, BATCHES, BATCH = 10, 12, 2  # A step has 4 batches for each of 3 workers.
generator = torch.Generator().manual_seed(0)
DATA = [
    {"x": x, "labels": x[:3].sum(), "step": i // (BATCHES * BATCH)}
    for i, x in enumerate(torch.randn(STEPS * BATCHES * BATCH, 8, generator=generator))
]


class Model(torch.nn.Module):
    def __init__(self, before_batch=lambda step: None):
        super().__init__()
        torch.manual_seed(0)
        self.layers = torch.nn.Sequential(torch.nn.Linear(8, 16), torch.nn.Tanh(), torch.nn.Linear(16, 1))
        self.before_batch = before_batch

    def forward(self, x, labels, step):
        self.before_batch(int(step[0]))
        return {"loss": (self.layers(x)[:, 0] - labels).square().mean()}


def accumulating_loop(model):
    optimizer = torch.optim.SGD(model.parameters(), lr=0.05, momentum=0.9)
    for i, batch in enumerate(torch.utils.data.DataLoader(DATA, BATCH), 1):
        (model(**batch)["loss"] / BATCHES).backward()
        if i % BATCHES == 0:
            optimizer.step()
            optimizer.zero_grad()


def bundled_loop(model):
    optimizer = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.05, momentum=0.9), steps=STEPS)
    for _, batches in optimizer.epochs(DATA, BATCH, shuffle=False):
        for batch in batches:
            model(**batch)["loss"].backward()
            optimizer.step()
            optimizer.zero_grad()


def train_with_trainer(model, folder, accumulate, adopt=lambda trainer: trainer):
    import transformers

    class InOrder(transformers.Trainer):
        def _get_train_sampler(self, *args):
            return torch.utils.data.SequentialSampler(DATA)

    arguments = transformers.TrainingArguments(
        folder, per_device_train_batch_size=BATCH, gradient_accumulation_steps=accumulate, num_train_epochs=1,
        learning_rate=0.01, use_cpu=True, save_strategy="no", report_to=[], disable_tqdm=True)
    adopt(InOrder)(model=model, args=arguments, train_dataset=DATA).train()


def leave_and_return():
    """Returns a hook that kills process 1 in step 2. The others train without it, and it returns in step 6."""
    left, missed, returned = map(pathlib.Path, ("left", "missed", "returned"))
    leaves = os.environ["TRIBUTARY_LOCAL_RANK"] == "1"
    if leaves and left.exists():
        until(missed.exists, 300)
        return lambda step: returned.touch()

    def before_batch(step):
        if leaves and step >= 2:
            left.touch()
            os.kill(os.getpid(), signal.SIGKILL)
        if step == 6:
            missed.touch()
            until(returned.exists, 300)

    return before_batch


if __name__ == "__main__":
    model = Model(leave_and_return()) if sys.argv[2] == "leave" else Model()
    if sys.argv[1] == "loop":
        bundled_loop(model)
    else:
        import tributary.hf

        train_with_trainer(model, "out", 1, tributary.hf.adopt)
    if os.environ["TRIBUTARY_LOCAL_RANK"] == "0":
        torch.save(model.state_dict(), "model.pt")
