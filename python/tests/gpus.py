"""Simulates two GPUs in a torch without CUDA.

All values stay on the CPU, and each storage remembers the device that it stands for. As with CUDA, a non-blocking copy to
pinned memory arrives only when the host waits for the device that makes it.
"""

import collections
import contextlib
import functools
from unittest import mock

import torch
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_flatten

HOST = torch.device("cpu")
READS_VALUES = (torch.ops.aten._local_scalar_dense.default, torch.ops.aten.equal.default)


def device_of(t):
    return getattr(t.untyped_storage(), "simulated", HOST)


def tensors_in(tree):
    return [x for x in tree_flatten(tree)[0] if isinstance(x, torch.Tensor)]


def place(tree, device):
    for t in tensors_in(tree):
        t.untyped_storage().simulated = device
    return tree


def resolve(device):
    device = torch.device(device or "cuda")
    return device if device == HOST else torch.device("cuda", device.index or 0)


class Factories(torch.overrides.TorchFunctionMode):
    """Serves calls with the argument device=."""

    def __torch_function__(self, func, types, args=(), kwargs=None):
        kwargs = kwargs or {}
        if kwargs.get("device") is None or func is torch._C._nn._parse_to:
            return func(*args, **kwargs)
        return place(func(*args, **{**kwargs, "device": HOST}), resolve(kwargs["device"]))


class GPUs(TorchDispatchMode):
    """The devices and CUDA's runtime. Unless `can_pin`, pinning fails, and the next kernel reports that."""

    def __init__(self, can_pin=True):
        super().__init__()
        self.can_pin = can_pin
        self.error = False
        self.pinned = {}
        self.flags = set()
        self.waits = 0
        self.generators = torch.Generator(), torch.Generator()
        self.copies = collections.defaultdict(list)

    @contextlib.contextmanager
    def installed(self):
        torch.optim.SGD([torch.zeros(1)], lr=1)  # This completes torch's imports.
        cuda = mock.patch.multiple(
            torch.cuda, synchronize=self.synchronize, cudart=lambda: self, device_count=lambda: 2,
            device=contextlib.nullcontext, default_generators=self.generators)
        tensor = mock.patch.multiple(
            torch.Tensor, device=property(device_of), is_cuda=property(lambda t: device_of(t) != HOST),
            to=lambda *args, **options: self.move(*args, **options), cpu=lambda t: self.move(t, HOST))
        with cuda, tensor, Factories(), self:
            yield self

    def cudaHostRegister(self, address, size, flags):
        assert address not in self.pinned, "the memory is pinned twice"
        self.flags.add(flags)
        self.error = not self.can_pin
        if self.can_pin:
            self.pinned[address] = range(address, address + size)
        return 801 if self.error else 0

    def cudaHostUnregister(self, address):
        del self.pinned[address]

    def synchronize(self, device=None):
        self.waits += 1
        for complete in self.copies.pop(resolve(device), ()):
            complete()

    def move(self, t, *args, copy=False, **options):
        device, dtype, non_blocking, _ = torch._C._nn._parse_to(*args, **options)
        origin = device_of(t)
        target = origin if device is None else resolve(device)
        if origin == target:
            return torch._C.TensorBase.to(t, dtype or t.dtype, copy=copy)
        if not non_blocking:
            self.synchronize(target if origin == HOST else origin)
        moved = place(torch._C.TensorBase.to(t, dtype or t.dtype, copy=True), target)
        if moved.requires_grad:
            moved.register_hook(lambda grad: place(grad.clone(), origin))
        return moved

    def copy(self, target, source, non_blocking=False):
        origin, goal = device_of(source), device_of(target)
        complete = functools.partial(torch.ops.aten.copy_.default, target, source.clone())
        if goal == HOST != origin:
            self.copies[origin].append(complete)
            if not non_blocking or not any(target.data_ptr() in pages for pages in self.pinned.values()):
                self.synchronize(origin)
            return target
        if origin == HOST != goal and not non_blocking:
            self.synchronize(goal)
        return complete()

    def __torch_dispatch__(self, func, types, args=(), kwargs=None):
        if self.error:
            self.error = False
            raise RuntimeError("CUDA error: operation not supported")
        if func is torch.ops.aten.copy_.default:
            return self.copy(*args)
        inputs = tensors_in((args, kwargs))
        device = next((device_of(t) for t in inputs if device_of(t) != HOST), HOST)
        in_backward = torch._C._current_graph_task_id() >= 0  # Autograd makes its own tensors on the CPU.
        assert in_backward or all(device_of(t) == device for t in inputs if t.dim()), f"{func} mixes devices"
        if device != HOST and func in READS_VALUES:
            self.synchronize(device)
        return place(func(*args, **kwargs or {}), device)
