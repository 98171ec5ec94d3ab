"""The study of docs/federated.md: two clinics train one classifier, in a simulation or as separate sites.

    python clinics.py simulate    # both clinics in this process
    python clinics.py submit      # creates the job on a cluster
    python clinics.py site 0      # at the first clinic; the second one is site 1
"""

import sys

import torch

import tributary

JOB: dict = {"strategy": "FedAdam", "federated": {"clients": 2, "rounds": 20, "local": {"lr": 0.1}}}


def load_data(number: int) -> torch.utils.data.DataLoader:
    """Returns made-up records, whose distribution differs between the clinics."""
    inputs = torch.randn(200, 20, generator=torch.Generator().manual_seed(number)) + number
    labels = (inputs[:, :5].sum(1) > 2).long()
    return torch.utils.data.DataLoader(torch.utils.data.TensorDataset(inputs, labels), batch_size=20, shuffle=True)


def make_client(number: int) -> tributary.TorchClient:
    loader = load_data(number)

    def train(model: torch.nn.Module, config: dict) -> dict:
        optimizer = torch.optim.SGD(model.parameters(), config["lr"])
        for x, y in loader:
            optimizer.zero_grad()
            loss = torch.nn.functional.cross_entropy(model(x), y)
            loss.backward()
            optimizer.step()
        return {"examples": 200, "loss": loss}

    return tributary.TorchClient(torch.nn.Linear(20, 2), train)


def simulate() -> None:
    result = tributary.simulate(make_client, **JOB)
    print(f"loss {result.rounds[0]['loss']:.3f} -> {result.rounds[-1]['loss']:.3f}\ndigest {result.digest}")


def submit() -> None:
    tributary.submit("clinics", make_client(0), **JOB)  # sends the initial parameters


def site(number: int) -> None:
    tributary.run_client("clinics", make_client(number), number=number, reproducible=True)


if __name__ == "__main__":
    torch.manual_seed(0)  # the initial weights
    if sys.argv[1:] == ["simulate"]:
        simulate()
    elif sys.argv[1:] == ["submit"]:
        submit()
    elif sys.argv[1:] in (["site", "0"], ["site", "1"]):
        site(int(sys.argv[2]))
    else:
        sys.exit(__doc__)
