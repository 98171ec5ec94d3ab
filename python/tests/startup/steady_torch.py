"""Keeps two quirks of torch out of the tests' processes. The runner and sitecustomize.py import it."""

import os
import sys


def renew_thread_pool():
    """After a fork, torch replaces its pool without a lock, and aborts if autograd's new thread meets the main one there."""
    if hasattr(torch := sys.modules.get("torch"), "get_num_threads"):
        torch.set_num_threads(torch.get_num_threads())


os.register_at_fork(after_in_child=renew_thread_pool)
sys.modules["triton"] = None  # It needs a GPU, and after gc.freeze it reports its objects as leaks.
