"""plain.py, ported to Tributary as docs/tutorial.md describes: `tributary run -n 2 train.py`."""

import argparse

import torch
import tributary

parser = argparse.ArgumentParser()
parser.add_argument("--epochs", type=int, default=2)
args = parser.parse_args()

torch.manual_seed(0)
inputs = torch.randn(4200, 20)
labels = (inputs[:, :5].sum(1) > 0).long()
dataset = torch.utils.data.TensorDataset(inputs[:3200], labels[:3200])
held_out = torch.utils.data.TensorDataset(inputs[3200:], labels[3200:])
validation = torch.utils.data.DataLoader(held_out, batch_size=100)
model = torch.nn.Linear(20, 2)


@torch.no_grad()
def count_correct(batch: list[torch.Tensor]) -> int:
    """Returns the number of examples in a batch that the model classifies correctly."""
    x, y = batch
    return int((model(x).argmax(1) == y).sum())


loader = torch.utils.data.DataLoader(dataset, batch_size=32, shuffle=True)
best = 0.0
steps = args.epochs * tributary.epoch_steps(loader)
opt = tributary.wrap(model, torch.optim.AdamW(model.parameters(), lr=0.01), steps=steps)
for epoch, batches in opt.epochs(loader):
    for x, y in batches:
        loss = torch.nn.functional.cross_entropy(model(x), y)
        opt.zero_grad()
        loss.backward()
        opt.step(loss=loss)
    accuracy = sum(opt.map(count_correct, validation)) / len(held_out)
    if opt.leads:
        print(f"epoch {epoch}: accuracy {accuracy:.3f}")
        if accuracy > best:
            best = accuracy
            torch.save(model.state_dict(), "model.pt")
