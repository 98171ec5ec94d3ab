"""`tributary run --machines LIST` with a bfloat16 model, whose bundles are summed in parts."""

import os
import signal
import unittest

from cluster import long
from listed import Machines

# One process alone names the settings that --machines chooses.
SCRIPT = """
import hashlib, os, pathlib, time
import torch
import tributary

ROOT, ME = pathlib.Path(__file__).parent, os.environ.get("MACHINE")
(ROOT / f"pid-{ME}").write_text(str(os.getpid()))
settings = {"checkpoint": {"every": 2}} if ME else {"encoding": "native", "bundle_parts": 2, "round_aggregate": True}
torch.manual_seed(0)
model = torch.nn.Sequential(torch.nn.Linear(256, 256, dtype=torch.bfloat16), torch.nn.LayerNorm(256))
opt = tributary.Optimizer(model, rule="adamw", lr=0.01, steps=12, settings=settings)
while not opt.ended:
    rank, step = opt.unit
    with open(ROOT / "steps", "a") as f:
        f.write(f"{ME or 9} {step}\\n")
    while ME and step >= int((ROOT / "gate").read_text()):
        time.sleep(0.05)
    x = torch.randn(2, 256, generator=torch.Generator().manual_seed(100 * step + rank))
    opt.zero_grad()
    (model[1](model[0](x.bfloat16()).float()) - x).square().mean().backward()
    opt.step()
print("result", hashlib.sha256(b"".join(p.detach().float().numpy().tobytes() for p in model.parameters())).hexdigest())
"""


class Native(Machines):
    def survives(self, *flags):
        """Kills a script, and then a machine with its server. That machine stays away for some steps, and returns."""
        self.prepare(3, steps=12, gate=3)
        self.script(SCRIPT, start="")
        launchers = self.launch_all("--bundle", "4", *flags)
        self.reach(3, checkpoint=2)
        os.kill(int((self.dir / "pid-1").read_text()), signal.SIGKILL)
        self.reach(5, checkpoint=4)
        self.wait_for_health()
        launchers[2].kill()
        self.reach(9, checkpoint=8)
        launchers[2] = self.launch(2, "--bundle", "4", *flags)
        self.says(launchers[2], "waiting for a rank|resuming at step")  # It gets its ranks between two steps.
        self.reach(11)
        self.says(launchers[2], "resuming at step")
        self.completes(launchers, ranks=12, bundle=4)

    @long
    def test_kills_and_a_machine_away(self):
        self.survives("--replicas", "1")

    @long
    def test_the_same_with_replicas(self):
        self.survives()


if __name__ == "__main__":
    unittest.main()
