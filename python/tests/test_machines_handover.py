"""`tributary run --machines LIST` with its default replicas: a machine leaves and returns, and the job never moves."""

import array
import unittest

from cluster import long
from listed import Machines

# One process alone names the settings that --machines chooses.
ROUNDED = {"encoding": "native", "round_aggregate": True}
TORCH_SCRIPT = """
import hashlib, os, pathlib, time
import torch
import tributary

ROOT, ME = pathlib.Path(__file__).parent, os.environ.get("MACHINE")
settings = {"checkpoint": {"every": 10}, "timeouts": {"failover": "3s"}} if ME else ALONE
torch.manual_seed(0)
model = torch.nn.Linear(256, 256, dtype=getattr(torch, DTYPE))
model.base = torch.nn.Module()
model.base.register_buffer("codes", torch.arange(2**30, 2**30 + 10**6, dtype=torch.int32).view(1000, -1))
opt = tributary.wrap(model, torch.optim.AdamW(model.parameters()), steps=60, settings={"chunk": 8192, **settings}, **OPTIONS)
while not opt.ended:
    rank, step = opt.unit
    with open(ROOT / "steps", "a") as f:
        f.write(f"{ME or 9} {step}\\n")
    while ME and step >= int((ROOT / "gate").read_text()):
        time.sleep(0.05)
    x = torch.randn(2, 256, generator=torch.Generator().manual_seed(100 * step + rank)).to(model.weight.dtype)
    opt.zero_grad()
    (model(x) - x).square().mean().backward()
    opt.step()
print("result", hashlib.sha256(b"".join(p.detach().float().numpy().tobytes() for p in model.parameters())).hexdigest())
"""


class Handover(Machines):
    def train_until_replicas_on(self, servers):
        """Lets the job make a step after each look at its status, because a handover needs the end of one."""
        def has_settled(status):
            self.assertEqual(status["timeline"], 1, self.outputs())
            self.gate(status["step"] + 1)
            return {shard.get(role) for shard in status["shards"] for role in ("node", "backup")} == servers

        self.wait_for_status(1, f"all replicas on {servers}", has_settled)

    def lose_and_return(self, *flags):
        """Needs the default `timeouts.replace`, because the other machines take up to 4 s to leave a silent broker."""
        self.gate(3)  # The launchers say what a loss costs only if they see the job before its first checkpoint.
        launchers = self.launch_all(*flags)
        self.says(launchers[1], "has two replicas of each shard")
        self.reach(13)
        self.forget_steps()
        launchers[0].lose_power()
        self.train_until_replicas_on({"ps-2", "ps-3"})
        self.says(launchers[1], "has two replicas of each shard again")
        launchers[0].kill()
        launchers[0] = self.launch(0, *flags)
        self.says(launchers[0], "resuming at step")
        self.train_until_replicas_on({"ps-1", "ps-2", "ps-3"})
        self.assertGreaterEqual(min(self.pulled()), 13)
        return launchers

    def test_default_replicas_repeat_no_step(self):
        self.prepare(3, shared=True, steps=100)
        self.says(self.unlisted("--replicas", "2"), "list two or more machines")
        self.preempt(self.lose_and_return())
        self.hosts = self.hosts[:1]
        alone = self.launch(0)
        self.completes([alone], ranks=3)
        self.assertNotRegex(alone.output, "replica|backup")

    def keeps_its_result(self, dtype, options, alone, bundle):
        self.prepare(3, steps=60)
        self.script(TORCH_SCRIPT, start=f"DTYPE, OPTIONS, ALONE = {dtype!r}, {options}, {alone}")
        self.completes(self.lose_and_return("--replicas", "2", "--bundle", str(bundle)), 3 * bundle, bundle)

    @long
    def test_clipped_bundles_in_bfloat16(self):
        self.keeps_its_result("bfloat16", {"clip": 0.01}, {**ROUNDED, "bundle_parts": 2}, bundle=4)

    @long
    def test_bfloat16_has_replicas_by_default_and_survives_a_notice(self):
        self.prepare(3, steps=60)
        self.script(TORCH_SCRIPT, start=f"DTYPE, OPTIONS, ALONE = 'bfloat16', {{}}, {ROUNDED}")
        launchers = self.lose_and_return()
        launchers[2].terminate()
        self.train_until_replicas_on({"ps-1", "ps-2"})
        self.completes(launchers[:2], ranks=3)
        self.command(0, "model", "fit")
        codes = array.array("i", range(2**30, 2**30 + 10**6)).tobytes()
        self.assertTrue(codes in (self.home(0) / "fit.safetensors").read_bytes(), "the export lacks the quantized base")

    @long
    def test_optimizer_in_the_workers(self):
        self.keeps_its_result("float32", {"rule": "external"}, {}, bundle=1)


if __name__ == "__main__":
    unittest.main()
