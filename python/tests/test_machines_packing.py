"""`tributary run --machines LIST` with packed shared memory. One undisturbed process without packing is the reference."""

import os
import shutil
import signal
import unittest

import unpacked
from cluster import long
from listed import Machines

# Process 0 starts the machine's worker and packs. Process 1 cannot pack, and joins when the job is at step 2.
MIXED = """
import hashlib, os, pathlib, time
import numpy as np
import tributary

ROOT, ME = pathlib.Path(__file__).parent, os.environ.get("MACHINE")
packs = bool(ME) and os.environ["TRIBUTARY_LOCAL_RANK"] == "0"
while ME and not packs and not (ROOT / "started").exists():
    time.sleep(0.05)
settings = {"encoding": "native", "chunk": 256, "workers": 1}
s = tributary.join(None, {"w": np.ones(4096)}, lr=0.01, steps=12, settings=settings, _open={"bfloat16": ["w"], "packed": packs})
try:
    while work := s.pull():
        print("bytes", packs, work.step, work._arrays()["w"].itemsize, flush=True)
        if not packs:
            (ROOT / "joined").touch()
        while work.step == 2 and not (ROOT / "joined").exists():
            (ROOT / "started").touch()
            time.sleep(0.05)
            work = s.pull()  # This offers a rank to the other process.
        for rank in work.ranks:
            gradient = work.params["w"] - np.random.default_rng([rank, work.step]).random(4096, np.float32)
            half = gradient.view(np.int32) >> 16
            s._gradient(rank)["w"][:] = half if packs else (half << 16).view(np.float32)
            s.push(rank)
except tributary.Done:
    print("result", hashlib.sha256(s.final()["w"].tobytes()).hexdigest())
"""

# One process alone names the settings that --machines chooses.
WRAPPED = """
import contextlib, hashlib, os, pathlib, time
import torch
import tributary
from unpacked import unpacked

ROOT, ME = pathlib.Path(__file__).parent, os.environ.get("MACHINE")
(ROOT / f"pid-{ME}-{os.environ['TRIBUTARY_LOCAL_RANK']}").write_text(str(os.getpid()))
settings = {"checkpoint": {"every": 2}, "timeouts": {"replace": "3s"}} if ME else {"encoding": "native", "round_aggregate": True}
torch.manual_seed(0)
model = torch.nn.Sequential(torch.nn.Linear(255, 255, dtype=torch.bfloat16), torch.nn.LayerNorm(255))
with contextlib.nullcontext() if ME else unpacked():
    opt = tributary.wrap(model, torch.optim.AdamW(model.parameters()), steps=100, clip=0.01, settings={"chunk": 8192, **settings})
while not opt.ended:
    rank, step = opt.unit
    assert opt.session._gradient(rank)["0.weight"].itemsize == (2 if ME else 4)
    with open(ROOT / "steps", "a") as f:
        f.write(f"{ME or 9} {step}\\n")
    while ME and step >= int((ROOT / "gate").read_text()):
        time.sleep(0.05)
    x = torch.randn(2, 255, generator=torch.Generator().manual_seed(100 * step + rank))
    opt.zero_grad()
    (model[1](model[0](x.bfloat16()).float()) - x).square().mean().backward()
    opt.step()
print("result", hashlib.sha256(b"".join(p.detach().float().numpy().tobytes() for p in model.parameters())).hexdigest())
"""


class Packing(Machines):
    def test_process_that_cannot_pack_joins_a_packed_worker(self):
        self.prepare(1, steps=12)
        self.script(MIXED, start="")
        launcher = self.launch(0, "-n", "2")
        self.completes([launcher], ranks=2, bundle=2)
        for line in "bytes True 2 2", "bytes False 2 4", "bytes True 11 4":
            self.assertIn(line, launcher.output)

    def train_until(self, what, condition):
        """Lets the job make a step after each look at its status."""
        def holds(status):
            self.gate(status["step"] + 1)
            return condition({shard.get(role) for shard in status["shards"] for role in ("node", "backup")})

        self.wait_for_status(0, what, holds)

    def survives(self, processes):
        """Kills a script and a machine. That machine returns, and then another one leaves after a notice."""
        self.prepare(3, steps=100, gate=3)
        self.script(WRAPPED, start="")
        shutil.copy(unpacked.__file__, self.dir)
        flags = "-n", str(processes), "--notice", "1h"
        launchers = self.launch_all(*flags)
        self.reach(3, checkpoint=2)
        os.kill(int((self.dir / "pid-1-0").read_text()), signal.SIGKILL)
        self.reach(5, checkpoint=4)
        launchers[2].kill()
        self.train_until("the repair", lambda servers: servers == {"ps-1", "ps-2"})
        launchers[2] = self.launch(2, *flags)
        self.says(launchers[2], "waiting for a rank|resuming at step")
        self.train_until("the handover", lambda servers: servers == {"ps-1", "ps-2", "ps-3"})
        launchers[1].terminate()
        self.train_until("the notice", lambda servers: "ps-2" not in servers)
        self.completes(launchers[::2], ranks=3 * processes, bundle=processes)

    @long
    def test_kills_a_handover_and_a_notice(self):
        self.survives(processes=2)

    @long
    def test_the_same_without_bundles(self):
        self.survives(processes=1)


if __name__ == "__main__":
    unittest.main()
