"""The processes of a torch process group are one site, if its TorchClient has a model in DDP."""

import os
import unittest

import torch
import torch.distributed as dist

import tributary
from site_processes import SitesCase

JOB = {"strategy": "SCAFFOLD", "federated": {"clients": 2, "rounds": 3, "fraction_evaluate": 1}}


def make_client(number, before=lambda config: None):
    """Each step has 8 rows, which the processes of a group divide. Its momentum lasts in client_state()."""
    torch.manual_seed(0)
    model, x = torch.nn.Linear(4, 1), torch.randn(32, 4) + number
    rank, size = (dist.get_rank(), dist.get_world_size()) if dist.is_initialized() else (0, 1)

    def train(model, config):
        before(config)
        optimizer = torch.optim.SGD(model.parameters(), 0.02, momentum=0.5)
        if state := tributary.client_state():
            optimizer.load_state_dict(state["optimizer"])
        for rows in torch.randperm(32).split(8):
            optimizer.zero_grad()
            (model(x[rows[rank::size]]) - 1).square().mean().backward()
            optimizer.step()
        state["optimizer"] = optimizer.state_dict()
        return {"examples": 32}

    wrapped = torch.nn.parallel.DistributedDataParallel(model) if size > 1 else model
    return tributary.TorchClient(wrapped, train, lambda model, config: {"examples": 32, "loss": model(x).detach().square().mean()})


class Groups(SitesCase):
    def site(self, number, size, before=lambda config: None, job="study", **options):
        options = {"name": f"site-{number}", "number": number, "nats": self.nats, "state": "state", "replace": True, **options}
        return self.fork(lambda: tributary.run_client(job, make_client(number, before), **options), size)

    def test_a_group_equals_one_process_although_its_second_process_dies(self):
        def die(config):
            if config["server_round"] == 2 and dist.get_rank() == 1:
                os.kill(os.getpid(), 9)

        want = tributary.simulate(make_client, **JOB).arrays
        self.nats = self.cluster().nats
        tributary.submit("study", make_client(0), nats=self.nats, **JOB)
        other = self.site(1, 1, reproducible=True)
        first, second = self.outcomes(self.site(0, 2, die, reproducible=True))
        self.assertEqual((type(first), second), (RuntimeError, None))
        self.assert_arrays(self.site(0, 2, reproducible=True) + other, want, atol=1e-6)

    def test_the_processes_share_a_secret_seed_and_the_first_ones_error(self):
        def note(config):
            with open(f"drawn-{dist.get_rank()}", "a") as file:
                print(torch.rand(1).item(), file=file)

        self.nats = self.cluster().nats
        tributary.submit("study", make_client(0), nats=self.nats, federated={**JOB["federated"], "clients": 1, "min_available_nodes": 1})
        self.assertEqual(list(map(type, self.outcomes(self.site(0, 2, note)))), [list, list])
        with open("drawn-0") as first, open("drawn-1") as second:
            drawn = first.readlines()
            self.assertEqual((len(set(drawn)), drawn), (3, second.readlines()))
        for error in self.outcomes(self.site(0, 2, state="/dev/null/state")):
            self.assertRegex(repr(error), "^Invalid.*want a folder that this process can write")


if __name__ == "__main__":
    unittest.main()
