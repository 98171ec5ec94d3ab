"""Memory that a GPU copies from and to without a detour.

It stays pinned until the optimizer is closed or collected. If CUDA refuses to pin it, training continues, and one
warning says that copies are slower.
"""

import contextlib
import logging
import os
import sys
from typing import Callable, Sequence

import numpy as np
import torch

log = logging.getLogger("tributary")

READ_ONLY = 8  # cudaHostRegisterReadOnly: what a server shares may only be read


class Pinned:
    """The shared memory that CUDA knows of, by its first address.

    It keeps that memory mapped. A registration that outlived its mapping would make CUDA copy from the old pages when
    a later job maps the same addresses.
    """

    def __init__(self, device: torch.device) -> None:
        self.device = device
        self.devices = {device}  # all that copy from and to the memory
        self.known: dict[int, bool] = {}
        self._mapped: dict[int, np.ndarray] = {}
        self._pid = os.getpid()
        self._warned = False

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        if not is_finalizing():
            self.close()

    def __bool__(self) -> bool:
        return any(self.known.values())

    def add(self, arrays: Sequence[np.ndarray], read_only: bool) -> None:
        """Registers the memory from the first array to the last, unless it is known."""
        first, last = arrays[0], arrays[-1]
        at = first.ctypes.data
        if at in self.known:
            return
        with torch.cuda.device(self.device):  # else CUDA would also start on the current device
            code = int(torch.cuda.cudart().cudaHostRegister(at, last.ctypes.data + last.nbytes - at, READ_ONLY if read_only else 0))
        self.known[at] = code == 0
        self._mapped[at] = first
        if code:
            if not self._warned:
                log.warning("CUDA refuses to pin the job's shared memory (error %s): training goes on, but copies to and from %s are slower", code, self.device)
            self._warned = True
            with contextlib.suppress(RuntimeError):
                torch.zeros(1, device=self.device)  # the next kernel reports the refusal as its own error: this one

    def wait(self) -> None:
        """Waits for the copies of all devices."""
        for device in self.devices:
            torch.cuda.synchronize(device)

    def drop(self, at: int) -> None:
        """Forgets memory that is about to be mapped anew."""
        if self.known.pop(at, False) and os.getpid() == self._pid:  # A forked loader process must not call CUDA.
            self.wait()  # copies from it may be under way
            with torch.cuda.device(self.device):
                torch.cuda.cudart().cudaHostUnregister(at)
        self._mapped.pop(at, None)

    def close(self) -> None:
        for at in list(self.known):
            self.drop(at)
