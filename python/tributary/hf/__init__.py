"""Trains a job with Hugging Face's Trainer.

`from tributary.hf import Trainer` is the only change to a script. `adopt` does the same for a subclass.
"""

from ._trainer import Trainer, adopt, log  # noqa: F401 (release 0.3.0 had log here)

__all__ = ["Trainer", "adopt"]
