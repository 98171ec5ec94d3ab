"""Memory that a GPU copies from and to without a detour."""

import contextlib
import logging
from typing import Sequence

import numpy as np
import torch

log = logging.getLogger("tributary")

READ_ONLY = 8  # cudaHostRegisterReadOnly: what a server shares may only be read


class Pinned:
    """The shared memory that CUDA knows of, by its first address."""

    def __init__(self, device: torch.device) -> None:
        self.device = device
        self.devices = {device}  # all that copy from and to the memory
        self.known: dict[int, bool] = {}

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
        if code:
            log.info("the shared memory cannot be pinned (code %s): copies take longer", code)
            with contextlib.suppress(RuntimeError):
                torch.zeros(1, device=self.device)  # the next kernel reports the refusal as its own error: this one

    def wait(self) -> None:
        """Waits for the copies of all devices."""
        for device in self.devices:
            torch.cuda.synchronize(device)

    def drop(self, at: int) -> None:
        """Forgets memory that is about to be mapped anew."""
        if self.known.pop(at, False):
            self.wait()  # copies from it may be under way
            with torch.cuda.device(self.device):
                torch.cuda.cudart().cudaHostUnregister(at)

    def close(self) -> None:
        for at in list(self.known):
            self.drop(at)
