"""`tributary run --machines LIST` with jobs whose optimizer runs in the workers."""

import os
import pathlib
import signal
import unittest

from cluster import long
from listed import Machines

# The script waits before the step in the file `gate`. At a gate such as 5.5, it waits in the second phase of step 5.
SCRIPT = """
import hashlib, os, pathlib, sys, time
import torch
import tributary
from tributary._wrap.updates import Updates

sys.path.append(TESTS)
from own_optimizers import LARS

ROOT, ME = pathlib.Path(__file__).parent, os.environ.get("MACHINE")


def wait_at(point):
    while ME and point >= float((ROOT / "gate").read_text()):
        time.sleep(0.05)


def write_share(updates, rank, allocate, write=Updates.write_share):
    step = updates.count - 1
    (ROOT / f"updated-{step}-rank-{rank}-by-{os.getpid()}").touch()
    wait_at(step + 0.5)
    return write(updates, rank, allocate)


Updates.write_share = write_share
torch.manual_seed(0)
model = torch.nn.Linear(1024, 1100)  # Each of four ranks has more than 1 MiB of the optimizer's state.
opt = tributary.wrap(model, LARS(model.parameters()), steps=STEPS, settings=SETTINGS)
while not opt.ended:
    rank, step = opt.unit
    with open(ROOT / "steps", "a") as f:
        f.write(f"{ME or 9} {step}\\n")
    wait_at(step)
    opt.zero_grad()
    loss = model(torch.randn(1024, generator=torch.Generator().manual_seed(100 * step + rank))).square().mean()
    loss.backward()
    opt.step(loss=loss)
print("result", hashlib.sha256(model.weight.detach().numpy().tobytes()).hexdigest())
"""


class External(Machines):
    def prepare(self, count, steps=6, gate=2.5):
        super().prepare(count, steps=steps, gate=gate)
        settings = {"chunk": 1 << 16, "checkpoint": {"every": 2, "keep": 3}}
        self.script(SCRIPT, start=f"TESTS, STEPS, SETTINGS = {str(pathlib.Path(__file__).parent)!r}, {steps}, {settings}")

    def updaters(self, step, rank="*"):
        """Returns the ids of the processes that have reached the second phase of a step."""
        return {int(path.name.rsplit("-", 1)[1]) for path in self.dir.glob(f"updated-{step}-rank-{rank}-by-*")}

    def reach_second_phase(self, step, processes):
        self.gate(step + 0.5)
        self.wait_for(f"the second phase of step {step}", lambda: len(self.updaters(step)) >= processes)

    @long
    def test_a_script_of_a_shared_worker_is_killed_between_the_phases(self):
        self.prepare(2)
        launchers = self.launch_all("-n", "2")
        for step, rank in (2, 0), (3, 3):
            self.reach_second_phase(step, processes=4)
            os.kill(self.updaters(step, rank).pop(), signal.SIGKILL)
            self.reach_second_phase(step, processes=5)  # Its sibling is busy, so the new process gets the rank.
        self.completes(launchers, ranks=4, bundle=2)
        self.assertNotIn("other values", self.outputs())


if __name__ == "__main__":
    unittest.main()
