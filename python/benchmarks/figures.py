"""Measures the figures of docs/benchmarks.md and the README, and writes docs/figures.json: `make figures`.

    python python/benchmarks/figures.py [--trial] [ROW ...]

Each finished turn is kept in runs/, so the same command continues after an interruption or a failed row, as long as
the code is the same. If rows are named, only those are repeated, and the others keep their published values. The data
file changes only when all rows are complete.
"""

from __future__ import annotations

import argparse
import dataclasses
import hashlib
import importlib.metadata
import importlib.util
import json
import math
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Callable

from figures_rows import ROWS, Row

ROOT = Path(__file__).resolve().parents[2]
IDLE_SHARE, IDLE_PATIENCE = 0.1, 600  # the busy share of an idle machine's processors; the seconds to wait for that
# A change of these files keeps the finished rows. A row whose command has changed is measured again.
NOT_MEASURED = ["docs", "*.md", "python/benchmarks/figures_rows.py"]


class RowFailed(Exception):
    """One row has no result. The others can still be measured."""


def output_of(*command: str, folder: Path = ROOT) -> str:
    return subprocess.run(command, cwd=folder, check=True, capture_output=True, text=True, errors="replace").stdout


def missing_requirements() -> list[str]:
    """Returns what the rows need and this process lacks."""
    if sys.platform != "linux":
        return ["Linux"]
    missing = [] if os.geteuid() == 0 else ["root, for network namespaces"]
    if not importlib.util.find_spec("torch"):
        missing.append(f"torch in {sys.executable} (run make python-current)")
    programs = ("git", "ip", "tc", "unshare", "nsenter", "sysctl")
    missing += [f"the program {program}" for program in programs if not shutil.which(program)]
    paths = (Path("/dev/net/tun"), ROOT / ".git", ROOT / "bin/ps", ROOT / "bin/worker")
    return missing + [str(path) for path in paths if not path.exists()]


def fingerprint(root: Path) -> str:
    """Returns a hash of the code that is measured, including changes that are not committed."""
    excluded = [f":!{pattern}" for pattern in NOT_MEASURED]
    names = output_of("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *excluded, folder=root)
    digest = hashlib.sha256()
    for name in sorted(names.split("\0")):
        if (root / name).is_file():
            digest.update(name.encode() + hashlib.sha256((root / name).read_bytes()).digest())
    return digest.hexdigest()


def describe_system() -> dict:
    """Returns the head of the data file."""
    version = re.findall(r'__version__ = "(.*)"', (ROOT / "python/tributary/__init__.py").read_text())
    processor = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return {
        "version": version[0],
        "commit": output_of("git", "describe", "--always", "--dirty", "--abbrev=12", "--exclude=*").strip(),
        "date": time.strftime("%Y-%m-%d"),
        "processor": processor[0] if processor else os.uname().machine,
        "cores": os.cpu_count(),
        "memory_gib": round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30),
        "torch": importlib.metadata.version("torch"),
    }


def busy_share() -> float:
    """Returns the share of the next second in which the processors work. The load average would lag by minutes."""

    def ticks() -> tuple[int, int]:
        user, nice, system, idle, iowait, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
        return user + nice + system + irq + softirq, idle + iowait

    before = ticks()
    time.sleep(1)
    busy, idle = (b - a for a, b in zip(before, ticks()))
    return busy / max(1, busy + idle)


def await_idle(sample: Callable[[], float] = busy_share) -> float:
    """Waits until the machine is idle, and returns its busy share. Each sample takes a second."""
    for second in range(IDLE_PATIENCE):
        share = sample()
        if share <= IDLE_SHARE:
            return share
        if second == 5:
            print(f"waiting for an idle machine; its processors are {share:.0%} busy", flush=True)
    sys.exit(
        f"figures: the processors are still {share:.0%} busy after {IDLE_PATIENCE // 60} minutes; "
        "stop the other work, and run make figures again to continue"
    )


def execute(row: Row, log: Path) -> str:
    """Runs one turn of a row, and returns its standard output. The log also has its errors."""
    command = [sys.executable if word == "python" else word for word in row.command.split()]
    env = dict(os.environ, JSON="1", PYTHONPATH=str(ROOT / "python"))
    env.update(TRIBUTARY_PS=str(ROOT / "bin/ps"), TRIBUTARY_WORKER=str(ROOT / "bin/worker"))
    limit = row.seconds + max(300, row.seconds // 4)
    with log.open("w") as errors, log.with_suffix(".out").open("w") as output:
        process = subprocess.Popen(command, cwd=ROOT, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=errors)
    try:
        if process.wait(limit):
            raise RowFailed(f"its exit status is {process.returncode}; see {log}")
    except subprocess.TimeoutExpired:
        raise RowFailed(f"it has not ended after {limit} s; see {log}") from None
    finally:
        end(process)
    return log.with_suffix(".out").read_text(errors="replace")


def end(process: subprocess.Popen) -> None:
    """Ends a benchmark. Those in Go end their children on SIGINT, and those in Python take them along on SIGKILL."""
    process.send_signal(signal.SIGINT)
    try:
        process.wait(5)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def parse(row: Row, output: str) -> tuple[dict, dict[str, list[float]]]:
    """Returns the settings and the values of a row's measures, from the lines of JSON in its output."""
    settings: dict = {}
    printed: dict[str, list[float]] = {}
    for text in output.splitlines():
        if not text.startswith('{"'):
            continue
        line = json.loads(text)
        settings.update(line.get("settings", {}))
        if "value" in line:
            printed.setdefault(line["name"], []).append(line["value"])
        if "baseline" in line:
            printed.setdefault(line["name"] + ", baseline", []).append(line["baseline"])
    values = {}
    for name, source in row.measures.items():
        if source not in printed or not all(map(math.isfinite, printed[source])):
            raise RowFailed(f'it has printed no finite value for "{source}"')
        values[name] = [float(f"{value:.5g}") for value in printed[source]]
    return settings, values


def write_json(path: Path, content: dict) -> None:
    """Replaces a file atomically. A list of numbers stays on one line."""
    text = re.sub(r"\[[\d\s.,e+-]+\]", lambda m: json.dumps(json.loads(m[0])), json.dumps(content, indent=1))
    partial = path.with_suffix(".partial")
    partial.write_text(text + "\n")
    partial.replace(path)


class Progress:
    """The finished turns of one tree, and the file that keeps them."""

    def __init__(self, folder: Path, tree: str, system: dict) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self.path = folder / f"{tree[:16]}.json"
        self.data = json.loads(self.path.read_text()) if self.path.exists() else {**system, "rows": {}}

    def turns(self, row: Row) -> int:
        kept = self.data["rows"].get(row.name)
        return len(kept["runs"]) if kept and kept["command"] == row.command else 0

    def forget(self, row: Row) -> None:
        self.data["rows"].pop(row.name, None)

    def add(self, row: Row, settings: dict, run: dict) -> None:
        if not self.turns(row):
            self.data["rows"][row.name] = {"command": row.command, "settings": settings, "runs": []}
        self.data["rows"][row.name]["runs"].append(run)
        write_json(self.path, self.data)


def measure(row: Row, progress: Progress, wait: Callable[[], float]) -> None:
    """Runs the turns of a row that are still missing."""
    for turn in range(progress.turns(row), row.turns):
        busy, load, began = wait(), os.getloadavg()[0], time.monotonic()
        print(f"{time.strftime('%H:%M:%S')} {row.name}, turn {turn + 1} of {row.turns}: {row.seconds} s", flush=True)
        settings, values = parse(row, execute(row, progress.folder / f"{row.name}.log"))
        seconds = round(time.monotonic() - began)
        run = {"busy_share": round(busy, 3), "load_average": round(load, 2), "seconds": seconds, "values": values}
        progress.add(row, settings, run)


def published_rows(target: Path, rows: list[Row]) -> dict[str, dict]:
    """Returns the data file's results for these rows and their commands. Each names the system that measured it."""
    try:
        system = json.loads(target.read_text())
    except FileNotFoundError, ValueError:
        return {}
    kept = system.pop("rows")
    same = [row.name for row in rows if kept.get(row.name, {}).get("command") == row.command]
    return {name: {"system": system, **kept[name]} for name in same}


def run(rows: list[Row], again: list[str], progress: Progress, wait: Callable[[], float], target: Path) -> None:
    """Measures the rows named in `again`, or else all that are incomplete. It writes the target if none is missing."""
    chosen = [row for row in rows if not again or row.name in again]
    for row in chosen if again else []:
        progress.forget(row)
    seconds = sum(max(0, row.turns - progress.turns(row)) * row.seconds for row in chosen)
    print(f"figures: about {math.ceil(seconds / 60)} minutes remain; finished rows are in {progress.path}", flush=True)
    for row in chosen:
        try:
            measure(row, progress, wait)
        except RowFailed as failure:
            print(f"figures: the row {row.name} has failed: {failure}", file=sys.stderr, flush=True)
    results = published_rows(target, [row for row in rows if row not in chosen])
    results.update({row.name: progress.data["rows"][row.name] for row in rows if progress.turns(row) >= row.turns})
    if missing := [row.name for row in rows if row.name not in results]:
        sys.exit(f"figures: {target} is unchanged, because {', '.join(missing)} did not finish; make figures continues")
    write_json(target, {**progress.data, "rows": {row.name: results[row.name] for row in rows}})
    print(f"figures: wrote {target}")


def shortened(row: Row) -> Row:
    return dataclasses.replace(row, command=f"{row.command} {row.trial_flags}".strip(), turns=1)


def main() -> None:
    names = [row.name for row in ROWS]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--trial", action="store_true", help="run one short turn of each row at any load, into runs/")
    parser.add_argument("rows", nargs="*", help=", ".join(names))
    args = parser.parse_args()
    if unknown := set(args.rows) - set(names):
        parser.error(f"there is no row {min(unknown)}; choose from {', '.join(names)}")
    if missing := missing_requirements():
        sys.exit(f"figures: nothing was measured, because it needs {'; '.join(missing)}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        if args.trial:
            progress = Progress(ROOT / "runs/figures-trial", "trial", describe_system())
            run(list(map(shortened, ROWS)), args.rows, progress, busy_share, progress.folder / "figures.json")
        else:
            progress = Progress(ROOT / "runs/figures", fingerprint(ROOT), describe_system())
            run(ROWS, args.rows, progress, await_idle, ROOT / "docs/figures.json")
    except KeyboardInterrupt:
        sys.exit("figures: interrupted; make figures continues with the unfinished rows")


if __name__ == "__main__":
    main()
