"""The recipe of docs/ddp.md that keeps DDP: torchrun under `tributary run`."""

import re
import shlex
import sys
import unittest


from cluster import long, until
from listed import PATIENCE, Launcher, Machines
from test_run import ROOT, is_unlocked

# While the file `hold` exists, the script hangs at step 5.
SCRIPT = """
import fcntl, os, pathlib, signal, torch, tributary

here = pathlib.Path(__file__).parent
lock = open(here / "lock", "a")
fcntl.flock(lock, fcntl.LOCK_SH)
size = tributary.world_size()
torch.distributed.init_process_group("gloo")
torch.manual_seed(0)
loader = torch.utils.data.DataLoader(torch.randn(48, 4), 12 // size, shuffle=True)
model = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(4, 1))
opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.05), steps=3 * tributary.epoch_steps(loader))
for epoch, batches in opt.epochs(loader, seed=0):
    for x in batches:
        if opt.version == 5 and (here / "hold").exists():
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
            signal.alarm(300)
            (here / f"held-{os.environ['RANK']}").touch()
            signal.pause()
        opt.zero_grad()
        model(x).pow(2).mean().backward()
        opt.step()
if opt.leads:
    print(f"result {size} {epoch + 1} {opt.version} {model.module.weight.tolist()}")
"""


@long
class Recipe(Machines):
    def setUp(self):
        super().setUp()
        self.script(SCRIPT, start="")
        self.env["GLOO_SOCKET_IFNAME"] = "lo"
        self.env["PET_LOCAL_ADDR"] = "127.0.0.1"  # torchrun would use this machine's name.
        (self.dir / "torchrun").write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m torch.distributed.run "$@"\n')
        (self.dir / "torchrun").chmod(0o755)

    def recipe(self, name, flags):
        line = re.search(r"tributary (run .*\$\(which torchrun\).*)", (ROOT / "docs/ddp.md").read_text())[1]
        for old, new in ("--machines a,b,c", flags), ("$(which torchrun)", "torchrun"), ("8 train.py", "2 fit.py"):
            line = line.replace(old, new)
        launcher = Launcher([*self.program, *line.split()], self.dir, self.env, self.dir / f"{name}.log")
        self.addCleanup(launcher.kill)
        return launcher

    def results(self, *launchers):
        for launcher in launchers:
            self.assertEqual(launcher.process.wait(PATIENCE), 0, launcher.output)
            self.assertNotRegex(launcher.output, "world.size")
        return re.findall(r"result (\d.*)", "".join(launcher.output for launcher in launchers))

    def test_two_machines_and_a_killed_launcher(self):
        self.new_hosts(2)
        [want] = self.results(*(self.recipe(host, f"--machines {','.join(self.hosts)} --host {host}") for host in self.hosts))
        self.assertEqual(want.split()[:3], ["4", "3", "12"])

        (self.dir / "hold").touch()
        killed = self.recipe("killed", "--dir alone --ranks 2")
        until(lambda: len(list(self.dir.glob("held-*"))) == 2, PATIENCE)
        killed.process.kill()
        until(lambda: is_unlocked(self.dir / "lock"), 120)
        (self.dir / "hold").unlink()
        self.assertEqual(self.results(self.recipe("resumed", "--dir alone --drill 8")), [want])


if __name__ == "__main__":
    unittest.main()
