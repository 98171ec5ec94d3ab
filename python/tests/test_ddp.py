"""Scripts under torchrun, with and without DistributedDataParallel, and the scripts of the pages about them."""

import json
import os
import pathlib
import re
import socket
import subprocess
import sys
import unittest

from cluster import PYTHONPATH, long
from test_arguments import WithCluster
from tributary._worker import program

ROOT = pathlib.Path(__file__).parents[2]
REPORT = """
import json
with open(f"{opt.job}-{os.environ['RANK']}.json", "w") as f:
    json.dump({"ranks": opt.ranks, "values": torch.nn.utils.parameters_to_vector(model.parameters()).tolist()}, f)
"""
DILOCO_UNDER_DDP = """
for job, options, size in ("rounds", {}, "batch_size"), ("fragments", {"fragments": 1, "ranks": 2, "overlap": 0}, "global_batch"):
    inner = torch.optim.SGD(model.parameters(), lr=0.1)
    sync = tributary.DiLoCo(model, inner, job, every=2, steps=2, **options)
    for inputs, labels in sync.loader(dataset, seed=0, **{size: 8}):
        inner.zero_grad()
        torch.nn.functional.cross_entropy(model(inputs), labels).backward()
        inner.step()
    assert sync.progress == 1 and (sync._loop.member.site if hasattr(sync, "outer") else sync._site).size == 2
"""


def script_of(page):
    return re.search(r"```python\n(.*?)```", (ROOT / "docs" / page).read_text(), re.S)[1]


class Launchers(WithCluster):
    def run_script(self, text, *launcher, **variables):
        script = pathlib.Path(self.cluster.path("train.py"))
        script.write_text(text)
        env = {**os.environ, "TRIBUTARY_NATS": self.cluster.nats, "TRIBUTARY_WORKER": os.path.abspath(program()), "PYTHONPATH": PYTHONPATH,
               "GLOO_SOCKET_IFNAME": socket.if_indextoname(1), "OMP_NUM_THREADS": "1", **variables}
        run = subprocess.run([sys.executable, *launcher, script], env=env, cwd=script.parent, capture_output=True, text=True, timeout=300)
        self.assertEqual(run.returncode, 0, run.stderr)
        self.assertNotRegex(run.stderr, "nobody answers|same data")
        return run.stdout

    def torchrun(self, job, more="", **variables):
        with socket.socket() as s:
            s.bind(("127.0.0.1", 0))
            port = s.getsockname()[1]
        self.run_script(script_of("ddp.md").replace("from-ddp", job).replace("steps=100", "steps=10") + REPORT + more,
                        "-m", "torch.distributed.run", "--nproc_per_node=2", "--master_addr=127.0.0.1", f"--master_port={port}",
                        "--redirects=1", "--tee=1", f"--log_dir={self.cluster.path('logs')}", **variables)
        first, second = (json.loads(pathlib.Path(self.cluster.path(f"{job}-{rank}.json")).read_text()) for rank in range(2))
        self.assertEqual(first, second)
        return first

    def test_torchrun(self):
        plain, ddp = self.torchrun("plain"), self.torchrun("ddp", DILOCO_UNDER_DDP, KEEP_DDP="1")
        self.assertEqual((plain["ranks"], ddp["ranks"]), (2, 1))
        first_view = next(d for d in self.cluster.decisions("plain") if d["kind"] == "view")
        self.assertEqual(len({m["worker"] for m in first_view["ranks"]}), 2, "the job began without the second process")
        self.assertLess(max(abs(a - b) for a, b in zip(plain["values"], ddp["values"])), 1e-5)  # both see the same global batches

    @long
    def test_diloco_page(self):
        self.assertGreater(float(self.run_script(script_of("diloco.md")).split()[-1]), 0.9)


if __name__ == "__main__":
    unittest.main()
