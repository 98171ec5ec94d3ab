"""Times each feature beside what a user would pick instead, at two sizes, and prints a table. Needs Linux.

bench_wide.py                    # all rows, with shapes from a new seed
bench_wide.py --seed 7 'csv*'    # some rows again
"""

from __future__ import annotations

import os

os.environ.update(OMP_NUM_THREADS="1", OPENBLAS_NUM_THREADS="1", HF_HUB_OFFLINE="1")  # before numpy and torch start

import argparse  # noqa: E402
import fnmatch  # noqa: E402
import importlib  # noqa: E402
import random  # noqa: E402
import statistics  # noqa: E402
import sys  # noqa: E402
import tempfile  # noqa: E402
import warnings  # noqa: E402
from pathlib import Path  # noqa: E402

import tributary  # noqa: E402
from wide_trials import ROWS, Cost, Input, Row, measure  # noqa: E402

MODULES = ("wide_commands", "wide_loops", "wide_studies", "wide_files")
MOST_RATIO, MOST_GROWTH = 3, 15  # The table marks what exceeds these.


def compare(row: Row, size: int, seed: int, folder: Path, turns: int) -> tuple[Cost, ...]:
    """Returns the medians of Tributary and of the peer, which take turns."""
    trials = row.build(Input(size, random.Random(f"{seed} shape"), folder))
    costs = [[measure(trial) for trial in trials] for _ in range(turns)]
    return tuple(Cost(*map(statistics.median, zip(*side))) for side in zip(*costs))


def line(row: Row, seed: int, folder: Path, turns: int) -> str:
    size = Input(0, random.Random(f"{seed} size"), folder).about(row.size)
    small, small_peer = compare(row, size, seed, folder, turns)
    ours, peer = compare(row, 10 * size, seed, folder, turns)
    ratios = ours.elapsed / peer.elapsed, ours.cpu / peer.cpu, small.cpu / small_peer.cpu
    cells = [
        row.what.format(f"{10 * size:,}" if size < 100_000 else f"{size / 100_000:.3g} M"),
        row.peer,
        f"{ours.elapsed:.2f} s" if ours.elapsed >= 0.1 else f"{1000 * ours.elapsed:.2g} ms",
        *(_marked(ratio, MOST_RATIO) for ratio in ratios),
        _marked(ours.cpu / small.cpu, MOST_GROWTH),
    ]
    return f"| {' | '.join(cells)} |"


def _marked(value: float, most: float) -> str:
    text = f"{value:.0f}" if value >= 9.95 else f"{value:.1f}" if value >= 0.95 else f"{value:.2f}"
    return f"**{text}**" if float(text) > most else text


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", default=["*"], help="names or patterns")
    parser.add_argument("--seed", type=int, default=random.randrange(10_000))
    parser.add_argument("--turns", type=int, default=3, help="trials of each side, whose median counts")
    args = parser.parse_args()
    warnings.filterwarnings("ignore", ".*use of fork")
    for name in MODULES:
        importlib.import_module(name)
    for name in tributary.__all__:  # No trial should pay for an import.
        getattr(tributary, name)
    rows = [row for row in ROWS if any(fnmatch.fnmatch(row.name, pattern) for pattern in args.rows)]
    if not rows:
        sys.exit(f"bench_wide.py: no row has such a name: want one of {', '.join(row.name for row in ROWS)}")
    print(f"seed {args.seed}\n")
    print(
        "| task | peer | time | ratio | in CPU time | at a tenth | growth |\n| --- | --- |" + " ---: |" * 5, flush=True
    )
    with tempfile.TemporaryDirectory(prefix="wide-") as folder:
        for row in rows:
            print(line(row, args.seed, Path(folder), args.turns), flush=True)


if __name__ == "__main__":
    main()
