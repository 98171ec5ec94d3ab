"""The README's quick start: `tributary run -n 4 examples/pytorch/quickstart.py`."""

import torch
import tributary

torch.manual_seed(0)
inputs = torch.randn(2000, 20)
labels = (inputs[:, :5].sum(1) > 0).long()
model = torch.nn.Sequential(torch.nn.Linear(20, 32), torch.nn.ReLU(), torch.nn.Linear(32, 2))

opt = tributary.wrap(model, torch.optim.AdamW(model.parameters(), lr=3e-3), steps=300)
for x, y in opt.loader(torch.utils.data.TensorDataset(inputs, labels), batch_size=32, seed=0):  # ends with the job
    loss = torch.nn.functional.cross_entropy(model(x), y)
    opt.zero_grad()
    loss.backward()
    opt.step(loss=loss)
print(f"accuracy {(model(inputs).argmax(1) == labels).float().mean():.3f}")
