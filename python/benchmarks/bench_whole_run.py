"""Times a whole run under `tributary run` and under torchrun with DDP over gloo: `make bench-whole-run`.

The start lasts from the command to the first training batch, the run from there to the end of the last test batch, and
the end from there to the launcher's exit. whole_run_script.py has the scripts.
"""

from __future__ import annotations

import argparse
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from testbed import PS, WORKER, kill_tree, record, record_settings

FORMS = ["trainer", "lightning", "loop"]
PROCESSES, BATCH, EPOCHS = 4, 4, 2
EVALUATED = {"large": 203, "small": 45, "test": 101}  # examples; no set divides evenly
TRAINING_SECONDS, EVALUATION_SECONDS = 0.9, 0.08  # of one batch
EVENTS = "events.jsonl"
PATIENCE = 400  # seconds for one launch
HERE = Path(__file__).resolve().parent


def launcher(side: str) -> list[str]:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    if side == "ours":
        return [PS, "run", "-n", str(PROCESSES), f"--port={port}", "--python", sys.executable]
    torchrun = [sys.executable, "-m", "torch.distributed.run"]
    return [*torchrun, f"--nproc_per_node={PROCESSES}", "--master_addr=127.0.0.1", f"--master_port={port}"]


def launch(command: list[str], folder: Path) -> None:
    """Runs a launcher to its end, and exits with its output if it fails."""
    env = dict(os.environ, OMP_NUM_THREADS="1", GLOO_SOCKET_IFNAME="lo", HF_HUB_OFFLINE="1")
    env.update(PYTHONPATH=str(HERE.parent), TRIBUTARY_PS=PS, TRIBUTARY_WORKER=WORKER)
    log = folder / "log"
    with log.open("w") as output, subprocess.Popen(command, cwd=folder, env=env, stdout=output, stderr=output) as child:
        try:
            child.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            print(f"the launcher has not ended after {PATIENCE} s", file=sys.stderr)
        finally:
            if child.poll() is None:
                kill_tree(child.pid)
    if child.returncode:
        sys.exit(f"{' '.join(command)} has ended with status {child.returncode}:\n{log.read_text()[-5000:]}")


def check_complete(batches: list[dict], steps: int) -> None:
    """Exits if a run has skipped work, which would make it look fast."""
    for name, size in {"train": PROCESSES * BATCH * steps, **EVALUATED}.items():
        wanted = size * (1 if name == "test" else EPOCHS)
        computed = sum(batch["examples"] for batch in batches if batch["data"] == name)
        if computed < wanted:
            sys.exit(f"the run has computed {computed} examples of the set {name}, and not {wanted}")


def measure(form: str, side: str, steps: int) -> dict[str, float]:
    """Returns the seconds of each part of one launch, and the number of batches that all processes have evaluated."""
    with tempfile.TemporaryDirectory(prefix="whole-run-") as folder:
        began = time.time()
        launch([*launcher(side), str(HERE / "whole_run_script.py"), form, side, str(steps)], Path(folder))
        ended = time.time()
        batches = [json.loads(line) for line in Path(folder, EVENTS).read_text().splitlines()]
    check_complete(batches, steps)
    first = min(batch["began"] for batch in batches)
    last = max(batch["ended"] for batch in batches)
    evaluated = sum(batch["data"] != "train" for batch in batches)
    return {"start": first - began, "run": last - first, "end": ended - last, "evaluated": evaluated}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("forms", nargs="*", default=FORMS, help=", ".join(FORMS))
    parser.add_argument("--steps", type=int, default=8, help="the steps of an epoch")
    args = parser.parse_args()
    if unknown := set(args.forms) - set(FORMS):
        parser.error(f"there is no script {min(unknown)}; choose from {', '.join(FORMS)}")
    batches = {name: -(-size // BATCH) for name, size in EVALUATED.items()}
    record_settings(processes=PROCESSES, epochs=EPOCHS, steps=args.steps, **batches)
    record_settings(training=TRAINING_SECONDS, evaluation=EVALUATION_SECONDS)
    line = "{} {}: start {start:.1f} s, run {run:.2f} s, end {end:.1f} s; {evaluated} evaluated batches"
    for form in args.forms:
        results = {}
        for side in ("ddp", "ours"):
            results[side] = measure(form, side, args.steps)
            for quantity, value in results[side].items():
                record(f"{form}:{side} {quantity}", value)
            print(line.format(form, side, **results[side]), flush=True)
        print(f"{form}: {results['ddp']['run'] / results['ours']['run']:.2f} of DDP's speed", flush=True)


if __name__ == "__main__":
    main()
