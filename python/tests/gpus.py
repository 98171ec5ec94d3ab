"""Simulates two GPUs in a torch without CUDA.

All values stay on the CPU, and each storage remembers the device that it stands for. As with CUDA, a non-blocking copy to
pinned memory arrives only when the host waits for the device that makes it. Memory must stay mapped while it is pinned.
"""

import collections
import contextlib
import functools
import pathlib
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


def file_at(address):
    """Returns the inode of the file that is mapped at an address, where the system tells."""
    maps = pathlib.Path("/proc/self/maps")
    for span, _, _, _, inode, *_ in map(str.split, maps.read_text().splitlines() if maps.exists() else ()):
        if address in range(*(int(x, 16) for x in span.split("-"))):
            return inode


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
        self.files = {}  # by pinned address
        self.dangling = set()
        self.flags = set()
        self.waits = 0
        self.generators = torch.Generator(), torch.Generator()
        self.copies = collections.defaultdict(list)

    @contextlib.contextmanager
    def installed(self):
        torch.optim.SGD([torch.zeros(1)], lr=1)  # This completes torch's imports.
        cuda = mock.patch.multiple(
            torch.cuda, synchronize=self.synchronize, cudart=lambda: self, device_count=lambda: 2,
            init=lambda: None, device=contextlib.nullcontext, default_generators=self.generators,
            manual_seed_all=lambda seed: [g.manual_seed(seed) for g in self.generators])
        tensor = mock.patch.multiple(
            torch.Tensor, device=property(device_of), is_cuda=property(lambda t: device_of(t) != HOST),
            to=lambda *args, **options: self.move(*args, **options), cpu=lambda t: self.move(t, HOST))
        with cuda, tensor, Factories(), self:
            yield self
        self.find_dangling()
        assert not self.dangling, "a range was still registered after it was unmapped"

    def find_dangling(self):
        """Only takes note, because a destructor would swallow an error."""
        self.dangling.update(address for address in list(self.pinned) if file_at(address) != self.files[address])

    def cudaHostRegister(self, address, size, flags):
        self.find_dangling()
        assert address not in self.pinned, "the memory is pinned twice"
        self.flags.add(flags)
        self.error = not self.can_pin
        if self.can_pin:
            self.pinned[address] = range(address, address + size)
            self.files[address] = file_at(address)
        return 801 if self.error else 0

    def cudaHostUnregister(self, address):
        self.find_dangling()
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
        with self.drawing_on(device if torch.Tag.nondeterministic_seeded in func.tags else HOST):
            return place(func(*args, **kwargs or {}), device)

    @contextlib.contextmanager
    def drawing_on(self, device):
        """Makes the CPU's kernels draw the numbers of a device's generator."""
        if device == HOST:
            yield
            return
        own, of_host = self.generators[device.index], torch.get_rng_state()
        torch.set_rng_state(own.get_state())
        yield
        own.set_state(torch.get_rng_state())
        torch.set_rng_state(of_host)
