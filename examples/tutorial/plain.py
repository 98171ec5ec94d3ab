"""The plain PyTorch script from which docs/tutorial.md starts."""

import argparse

import torch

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
opt = torch.optim.AdamW(model.parameters(), lr=0.01)
for epoch in range(args.epochs):
    for x, y in loader:
        loss = torch.nn.functional.cross_entropy(model(x), y)
        opt.zero_grad()
        loss.backward()
        opt.step()
    print(f"epoch {epoch}: accuracy {validate():.3f}")
torch.save(model.state_dict(), "model.pt")
