"""Trains a job with Hugging Face's Trainer.

`from tributary.hf import Trainer` is the only change to a script. `adopt` does the same for a subclass.
`client` turns a plain Trainer into a federated client.
"""

from ._client import client
from ._trainer import Trainer, adopt

__all__ = ["Trainer", "adopt", "client"]
