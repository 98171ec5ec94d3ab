"""Pickles arrays and tensors so that their memory is stored once, however many slices refer to it."""

import ctypes
import mmap
import pickle
import sys
from typing import Any, BinaryIO

import numpy as np

ALIGNMENT = 64  # Vector instructions may round differently at another alignment, so a copy keeps its alignment.
LARGE = 1 << 14  # A tensor of fewer bytes gets memory of its own, which torch can resize.


class Buffers:
    """Collects the out-of-band buffers of pickles. It copies none of the CPU's memory until `write`."""

    def __init__(self) -> None:
        self._buffers: list[np.ndarray] = []  # in the order of the pickles
        self._owners: list[Any] = []  # They keep the memory of strided arrays alive.
        self._storages: dict[int, Any] = {}  # one object for each of torch's storages, which pickle then recognizes

    def add(self, buffer: pickle.PickleBuffer) -> bool:
        """Is a pickler's `buffer_callback`. Returns True for a buffer that the pickle has to hold itself."""
        if not buffer.raw().nbytes:
            return True
        self._buffers.append(np.frombuffer(buffer.raw(), np.uint8))
        return False

    def reduce(self, x: Any) -> Any:
        """Returns how to pickle an array or a storage that pickle would copy, and otherwise `NotImplemented`."""
        if type(x) in (np.ndarray, np.memmap) and x.size and not x.dtype.hasobject:
            return self._reduce_array(x)
        if is_storage(x):
            return self._reduce_storage(x)
        return NotImplemented

    def write(self, file: BinaryIO) -> list[tuple[int, int]]:
        """Appends the buffers to a file, and returns where each begins and ends. Overlapping buffers share bytes."""
        places = [(0, 0)] * len(self._buffers)
        written = 0  # the address up to which memory is in the file
        for address, index in sorted((b.ctypes.data, index) for index, b in enumerate(self._buffers)):
            buffer = self._buffers[index]
            if address > written:
                file.write(bytes((address - file.tell()) % ALIGNMENT))
                written = address
            start = file.tell() - (written - address)
            file.write(buffer[written - address :].data)
            written = max(written, address + len(buffer))
            places[index] = (start, start + len(buffer))
        return places

    def _reduce_array(self, x: np.ndarray) -> Any:
        extents = [(n - 1) * stride for n, stride in zip(x.shape, x.strides)]
        low = x.ctypes.data + sum(e for e in extents if e < 0)
        size = sum(map(abs, extents)) + x.itemsize
        root: Any = x
        while isinstance(root.base, np.ndarray):
            root = root.base
        layout = (x.shape, x.dtype, x.strides, x.flags.writeable)
        if isinstance(root, np.memmap) and isinstance(root.base, mmap.mmap) and root.filename and root.mode != "c":
            mapping = (root.filename, root.offset)
            if x is root:
                return _open_array, (*mapping, *layout)
            return _view_of, (root, x.ctypes.data - root.ctypes.data, *layout)
        self._owners.append(x)
        memory = pickle.PickleBuffer((ctypes.c_char * size).from_address(low))
        return _view_of, (memory, x.ctypes.data - low, *layout)

    def _reduce_storage(self, x: Any) -> Any:
        torch = sys.modules["torch"]
        typed = isinstance(x, torch.storage.TypedStorage)
        raw = (vars(x)["_untyped_storage"] if "_untyped_storage" in vars(x) else x.untyped()) if typed else x
        first = self._storages.setdefault(raw._cdata, raw)
        if typed or x is not first:
            return _storage_as, (first, x.dtype if typed else None)
        data = torch.empty(0, dtype=torch.uint8, device=x.device).set_(x).cpu().numpy()
        return _storage_of, (data, x.device.type)  # A process sees one GPU, so the device's number is left out.


def is_storage(x: Any) -> bool:
    """Reports whether x is the memory of a tensor."""
    torch = sys.modules.get("torch")
    return torch is not None and isinstance(x, (torch.storage.TypedStorage, torch.UntypedStorage))


def _view_of(memory: Any, offset: int, shape: tuple, dtype: np.dtype, strides: tuple, writable: bool) -> np.ndarray:
    if isinstance(memory, np.ndarray):
        memory = memory.ravel("K")
    array: np.ndarray = np.ndarray(shape, dtype, memory, offset, strides)
    array.flags.writeable = writable and array.flags.writeable
    return array


def _open_array(path: str, offset: int, shape: tuple, dtype: np.dtype, strides: tuple, writable: bool) -> np.ndarray:
    return _view_of(np.memmap(path, np.uint8, "r+" if writable else "r"), offset, shape, dtype, strides, writable)


def _storage_of(data: np.ndarray, device: str) -> Any:
    import torch

    tensor = torch.from_numpy(data).to(device, copy=data.nbytes < LARGE)
    return tensor.untyped_storage() if hasattr(tensor, "untyped_storage") else tensor.storage().untyped()


def _storage_as(storage: Any, dtype: Any) -> Any:
    import torch

    if dtype is None:
        return storage
    return torch.storage.TypedStorage(wrap_storage=storage, dtype=dtype, _internal=True)  # Otherwise torch warns.
