"""Shortens the start and the end of the scripts that tests run. Python imports this file from `cluster.PYTHONPATH`.

A short script spends a third of its time in collections that visit the objects of torch's modules. This file leaves out
the collections during such imports and after the last exit handler. All others stay, and they see every object.
"""

import atexit
import gc
import os
from importlib.machinery import SourceFileLoader

import steady_torch  # noqa: F401

LIBRARIES = ("torch", "transformers", "accelerate", "pytorch_lightning")
FROZEN_AT_START = gc.get_freeze_count()
execute = SourceFileLoader.exec_module


def execute_without_collections(loader, module):
    if not gc.isenabled() or not module.__name__.startswith(LIBRARIES):
        return execute(loader, module)
    gc.disable()
    try:
        return execute(loader, module)
    finally:
        if gc.get_freeze_count() <= FROZEN_AT_START:
            gc.freeze()
            gc.unfreeze()  # The new objects are now in the oldest generation.
        gc.enable()


SourceFileLoader.exec_module = execute_without_collections
atexit.register(gc.freeze)
os.environ.setdefault("TRIBUTARY_STRICT_CHECKS", "1")  # An error of a check fails the test, also if that has dropped our variables.
