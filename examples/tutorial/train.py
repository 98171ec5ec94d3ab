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
model = torch.nn.Linear(20, 2)


@torch.no_grad()
def validate() -> float:
    """Returns the accuracy on the examples that are held out."""
    return (model(inputs[3200:]).argmax(1) == labels[3200:]).float().mean().item()


loader = torch.utils.data.DataLoader(dataset, batch_size=32, shuffle=True)
state = {"best": 0.0}
steps = args.epochs * tributary.epoch_steps(loader)
opt = tributary.wrap(model, torch.optim.AdamW(model.parameters(), lr=0.01), steps=steps, store=state)
for epoch, batches in opt.epochs(loader):
    for x, y in batches:
        loss = torch.nn.functional.cross_entropy(model(x), y)
        opt.zero_grad()
        loss.backward()
        opt.step(loss=loss)
    if opt.leads:
        accuracy = validate()
        print(f"epoch {epoch}: accuracy {accuracy:.3f}")
        if accuracy > state["best"]:
            state["best"] = accuracy
            torch.save(model.state_dict(), "model.pt")
