"""Follows up on the seed that `tributary run` gives the global generators (cmd/internal/launcher/launch/start)."""

import importlib
import os
import re
import sys

from . import run_folder, script_files

_SEEDS_UNITS = re.compile(r"\.(loader|epochs|seed_unit)\(")
_TRAINERS = ("tributary.hf", "tributary.lightning")

_start = sys.modules.get("_tributary_start")
SEED: int = getattr(_start, "seed", 0)  # 0 if the launcher has given none
given: set[str] = getattr(_start, "given", set())  # the modules whose generators have it

os.environ.pop("TRIBUTARY_RUN_SEED", None)  # The script's own children, such as simulators, must differ.


def seeds_units() -> bool:
    """Guesses from the script's source whether its loop gets random numbers that follow the rank."""
    if any(name in sys.modules for name in _TRAINERS):
        return True
    return any(_SEEDS_UNITS.search(text) for _, text in script_files.sources())


def start_again_without() -> None:
    """Lets the launcher restart a script that has the run's seed without it, since others know that seed.

    New seeds would not be enough, because the script may have seeded generators of its own from the global ones.
    """
    if not SEED:
        return
    print("tributary: federated code must not have the run's seed, so the script starts again", file=sys.stderr)
    run_folder.exit_for_restart("wants no seed", "")


def replace() -> None:
    """Seeds from the operating system those generators that have the run's seed, and none of the script."""
    if not given:
        return
    importlib.import_module("numpy.random")  # Numpy would import it at its first use, with the run's seed.
    for name in list(given):
        given.discard(name)
        if name != "torch" or sys.modules[name].initial_seed() == SEED:
            sys.modules[name].seed()
