"""Runs seeds, keeps their logs and traces in a folder, and prints the differences that no row accepts.

    python -m conformance FOLDER hf:0-49 lightning:7 accelerate:3

A seed that the folder has is only compared again. Without arguments, this writes the manual's page.
"""

import argparse
import contextlib
import pathlib
import shutil
import sys

from . import accepted
from .cases import Refused, make_runs, unaccepted
from .runs import Run, Runner

PAGE = pathlib.Path(__file__).resolve().parents[3] / "docs/reference/framework-differences.md"


def names_in(ranges):
    for text in ranges:
        framework, _, seeds = text.partition(":")
        first, _, last = seeds.partition("-")
        yield from (f"{framework}:{seed}" for seed in range(int(first), int(last or first) + 1))


def report(name, runs):
    """Prints one difference of each kind, and reports whether there is none."""
    found = unaccepted(runs)
    for label, differences in found.items():
        print(f"{name}/{label} {tuple(runs[label].failure or ())}")
        for d in {(d.role, d.kind, d.place, d.field): d for d in reversed(differences)}.values():
            print("   ", d)
    print(name, "differs" if found else "agrees", flush=True)
    return not found


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", nargs="?", type=pathlib.Path)
    parser.add_argument("seeds", nargs="*")
    parser.add_argument("--failures", type=int, default=2, help="runs with a failure for each seed")
    parser.add_argument("--patience", type=float, default=120, help="seconds after which a run counts as hanging")
    options = parser.parse_args()
    if options.folder is None:
        PAGE.write_text(accepted.manual())
        return 0
    agrees = True
    runner = None
    with contextlib.ExitStack() as stack:
        for name in names_in(options.seeds):
            folder = options.folder.resolve() / name.replace(":", "-")
            kept = folder / "runs.jsonl"
            if not kept.exists():
                shutil.rmtree(folder, ignore_errors=True)
                runner = runner or stack.enter_context(Runner(options.patience))
                try:
                    runs = make_runs(runner, folder, name, range(options.failures))
                    kept.write_text("".join(f"{label} {run.to_json()}\n" for label, run in runs))
                except Refused:
                    print(name, "fails under plain DDP", flush=True)
                    continue
            lines = (line.split(" ", 1) for line in kept.read_text().splitlines())
            agrees &= report(name, {label: Run.from_json(text) for label, text in lines})
    return int(not agrees)


if __name__ == "__main__":
    sys.exit(main())
