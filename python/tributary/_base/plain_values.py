"""Encodes containers of numbers, strings, arrays and tensors without pickles, so that decoding runs no foreign code.

An encoding is `MARK`, the length of a JSON text in 8 bytes, that text, and the bytes of all arrays in their order in
the text. In the text, a value that JSON lacks is a list that begins with its kind.
"""

import collections
import json
import math
import sys
from typing import Any, Callable, Sequence

import numpy as np

MARK = b"TRIBNDS1"
PREFIX = len(MARK) + 8
FOREIGN_TEXT = 16 << 20  # limits the JSON text of another party, because parsing it takes many times its size

MAPPINGS: dict[str, Any] = {"dict": dict, "OrderedDict": collections.OrderedDict, "Counter": collections.Counter}
SEQUENCES: dict[str, Any] = {"list": list, "tuple": tuple, "set": set, "frozenset": frozenset}
SHARED_TYPES = ("float32", "float64", "int32", "int64")  # Torch and numpy have the same names for them.

ReadInto = Callable[[np.ndarray, int], None]  # fills an array of bytes from an offset of the encoding


class Unsupported(Exception):
    """A value has no encoding. `path` has its keys in brackets."""

    def __init__(self, path: str, kind: str) -> None:
        super().__init__(path, kind)
        self.path = path
        self.kind = kind


class Malformed(Exception):
    """Bytes are not a result of `encode`."""


def encode(values: dict, foreign: bool = False) -> list[np.ndarray]:
    """Returns the encoding in parts, which are arrays of bytes. They may share memory with the values.

    With `foreign`, a value that occurs twice is encoded twice, and tensors arrive on the CPU.
    """
    encoder = _Encoder(foreign)
    text = json.dumps(encoder.node(values, "")).encode()
    return [np.frombuffer(MARK + len(text).to_bytes(8, "little") + text, np.uint8), *encoder.parts]


def decode(read_into: ReadInto, size: int, foreign: bool = False) -> dict:
    """Returns the values of an encoding with `size` bytes.

    With `foreign`, the bytes come from a party that is not trusted, so time and memory must be in proportion to them.
    """
    decoder = _Decoder(read_into, size, foreign)
    prefix = decoder.take(PREFIX).tobytes()
    if not prefix.startswith(MARK):
        raise Malformed("it has an unknown format: upgrade this package")
    length = int.from_bytes(prefix[len(MARK) :], "little")
    if foreign and length > FOREIGN_TEXT:
        raise Malformed(f"its values other than arrays take {length} bytes, and the limit is {FOREIGN_TEXT}")
    try:
        values = decoder.value(json.loads(decoder.take(length).tobytes()))
    except Malformed:
        raise
    except Exception as e:  # numpy and torch raise many kinds, also for a device that this machine lacks.
        raise Malformed(f"{type(e).__name__}: {e}") from e
    if type(values) is not dict:
        raise Malformed("it holds no dict")
    return values


class _Encoder:
    def __init__(self, foreign: bool) -> None:
        self._foreign = foreign
        self.parts: list[np.ndarray] = []
        self._numbers: dict[int, int] = {}  # by the id of each finished value that may occur again
        self._open: set[int] = set()  # the ids of the containers around the current value

    def node(self, x: Any, path: str) -> Any:
        """Returns the JSON value of x. An object that occurs twice stays one object, as in a pickle."""
        if x is None or type(x) in (bool, int, float, str):
            return x
        if id(x) in self._numbers and not self._foreign:
            return ["same", self._numbers[id(x)]]
        if id(x) in self._open:
            raise Unsupported(path, "container that contains itself")
        self._open.add(id(x))
        node = self._new_node(x, path)
        self._open.remove(id(x))
        self._numbers[id(x)] = len(self._numbers)
        return node

    def _new_node(self, x: Any, path: str) -> list:
        name = type(x).__name__
        if MAPPINGS.get(name) is type(x):
            items = [[self.node(key, path), self.node(value, f"{path}[{key!r}]")] for key, value in x.items()]
            return [name, items, self.node(getattr(x, "_metadata", None), path)]  # A module's state_dict has that.
        if SEQUENCES.get(name) is type(x):
            return [name, self._items(x, path)]
        if type(x) is collections.deque:
            return [name, self._items(x, path), x.maxlen]
        if type(x) is complex:
            return [name, x.real, x.imag]
        if type(x) is bytes:
            self.parts.append(np.frombuffer(x, np.uint8))
            return [name, len(x)]
        if (type(x) is np.ndarray or isinstance(x, np.generic)) and x.dtype.kind in "biufcSUmM":
            return self._array(x)
        torch = sys.modules.get("torch")
        if torch and type(x) in (torch.Tensor, torch.nn.Parameter):
            return self._tensor(torch, x, path)
        if torch and type(x) is torch.Size:
            return ["Size", list(x)]
        raise Unsupported(path, f"{name} of dtype {x.dtype}" if type(x) is np.ndarray else name)

    def _items(self, x: Any, path: str) -> list:
        return [self.node(item, f"{path}[{index}]") for index, item in enumerate(x)]

    def _array(self, x: Any) -> list:
        array = np.asarray(x)
        order: Any = "F" if np.isfortran(array) else "C"
        if array.nbytes:
            self.parts.append(array.ravel(order).view(np.uint8))
        return ["array" if type(x) is np.ndarray else "scalar", array.dtype.str, array.shape, order]

    def _tensor(self, torch: Any, t: Any, path: str) -> list:
        if t.layout != torch.strided or t.is_quantized or t.is_meta or t.is_nested:
            raise Unsupported(path, "tensor that is not dense")
        order = sorted(range(t.dim()), key=lambda d: -t.stride(d))  # A layout such as channels_last selects kernels.
        dense = t.detach().permute(order).to("cpu").resolve_conj().resolve_neg().contiguous()
        if dense.numel():
            self.parts.append(dense.as_strided((dense.numel(),), (1,)).view(torch.uint8).numpy())
        device = torch.device("cpu") if self._foreign else t.device
        if device.type == "cuda" and device.index == torch.cuda.current_device():
            device = "cuda"  # The node's next process may have another GPU.
        dtype = str(t.dtype).removeprefix("torch.")
        return ["tensor", dtype, list(dense.shape), order, str(device), t.requires_grad, type(t) is not torch.Tensor]


class _Decoder:
    def __init__(self, read_into: ReadInto, size: int, foreign: bool) -> None:
        self._foreign = foreign
        self._read_into = read_into
        self._size = size
        self._at = 0
        self._finished: list[Any] = []

    def take(self, count: int) -> np.ndarray:
        """Returns the next bytes."""
        self._check_room(count)
        return self._fill(np.empty(count, np.uint8))

    def _check_room(self, count: int) -> None:
        if not 0 <= count <= self._size - self._at:
            raise Malformed(f"it names {count} bytes where {self._size - self._at} are left")

    def _fill(self, target: np.ndarray) -> np.ndarray:
        self._read_into(target, self._at)
        self._at += len(target)
        return target

    def value(self, node: Any) -> Any:
        """Returns the value that a result of `_Encoder.node` describes."""
        if type(node) is not list:
            return node
        if node[0] == "same" and not self._foreign:  # Nested references take exponential time to hash or to print.
            return self._finished[node[1]]
        x = self._new_value(*node)
        self._finished.append(x)
        return x

    def _new_value(self, kind: str, *fields: Any) -> Any:
        if kind in MAPPINGS:
            return self._mapping(MAPPINGS[kind](), *fields)
        if kind in SEQUENCES:
            return SEQUENCES[kind](map(self.value, fields[0]))
        if kind == "deque":
            return collections.deque(map(self.value, fields[0]), fields[1])
        if kind == "complex":
            return complex(*fields)
        if kind == "bytes":
            return self.take(*fields).tobytes()
        if kind == "array":
            return self._array(*fields)
        if kind == "scalar":
            return self._array(*fields)[()]
        if kind == "tensor":
            return self._tensor(*fields)
        if kind == "Size":
            import torch

            return torch.Size(fields[0])
        raise Malformed(f"it has a value of the unknown kind {kind!r:.40}: upgrade this package")

    def _mapping(self, x: Any, items: list, metadata: Any) -> Any:
        for key, value in items:
            key = self.value(key)
            x[key] = self.value(value)
        if metadata is not None:
            x._metadata = self.value(metadata)
        return x

    def _array(self, dtype: str, shape: Sequence[int], order: Any) -> np.ndarray:
        kind = np.dtype(dtype)
        return np.ndarray(shape, kind, self._bytes_of(kind, shape).data, order=order)

    def _bytes_of(self, kind: np.dtype, shape: Sequence[int]) -> np.ndarray:
        if kind.hasobject:
            raise Malformed("it has an array of objects")
        return self.take(math.prod(shape) * kind.itemsize)

    def _tensor(self, dtype: str, shape: list, order: list, device: str, grad: bool, parameter: bool) -> Any:
        import torch

        if self._foreign and device != "cpu":
            raise Malformed("it has a tensor that is not on the CPU")
        if dtype in SHARED_TYPES and math.prod(shape) == 1 and order == [*range(len(shape))] and not parameter:
            # Metrics have many single numbers, and each call of torch takes longer than all of these steps.
            return torch.tensor(self._array(dtype, shape, "C"), device=device, requires_grad=grad)
        kind = getattr(torch, dtype)
        self._check_room(math.prod(shape) * torch.empty(0, dtype=kind, device="cpu").element_size())
        dense = torch.empty(shape, dtype=kind, device="cpu")
        if dense.numel():
            self._fill(dense.view(-1).view(torch.uint8).numpy())
        t = dense.permute(np.argsort(order).tolist()).to(device).detach()
        return torch.nn.Parameter(t, grad) if parameter else t.requires_grad_(grad)
