"""Frozen weights of the kinds that quantization libraries make, and a layer with an adapter on them."""

import torch


class Quantized(torch.Tensor):
    """Integer codes with a scale for each row. It has only the operators that `Parameter` needs."""

    def __new__(cls, codes, scale):
        t = torch.Tensor._make_wrapper_subclass(cls, codes.shape, dtype=scale.dtype, device=codes.device)
        t.codes, t.scale = codes, scale
        return t

    __torch_function__ = torch._C._disabled_torch_function_impl

    @classmethod
    def __torch_dispatch__(cls, operator, types, args=(), kwargs=None):
        if operator is torch.ops.aten.detach.default:
            return cls(args[0].codes, args[0].scale)
        raise NotImplementedError(f"Quantized lacks {operator}")


class Flattened(Quantized):
    """It names its inner tensors, as the classes of torchao do."""

    def __tensor_flatten__(self):
        return ["codes", "scale"], None

    @staticmethod
    def __tensor_unflatten__(parts, *_):
        return Flattened(parts["codes"], parts["scale"])


def codes(seed):
    return torch.randint(-8, 8, (8, 8), dtype=torch.int8, generator=torch.Generator().manual_seed(seed))


def _of_wrapper(t):
    return t.codes * t.scale


# For each kind: a function that makes it from codes, and one that returns its values.
KINDS = {
    "wrapper": (lambda c: Quantized(c, torch.full((8, 1), 0.125)), _of_wrapper),
    "flattened wrapper": (lambda c: Flattened(c, torch.full((8, 1), 0.125)), _of_wrapper),
    "sparse": (lambda c: (c / 8).to_sparse(), torch.Tensor.to_dense),
    "qint8": (lambda c: torch.quantize_per_tensor(c / 8, 0.125, 0, torch.qint8), torch.Tensor.dequantize),
}
if hasattr(torch, "float8_e4m3fn"):
    KINDS["float8"] = (lambda c: (c / 8).to(torch.float8_e4m3fn), torch.Tensor.float)
if hasattr(torch, "float4_e2m1fn_x2"):
    KINDS["float4"] = (lambda c: c.view(torch.float4_e2m1fn_x2), lambda t: t.view(torch.int8) / 8)
DENSE = (lambda c: c / 8, torch.Tensor.float)


class Adapted(torch.nn.Module):
    """Its results are the same for all kinds."""

    def __init__(self, kind, as_buffer=False, seed=0):
        super().__init__()
        torch.manual_seed(0)
        make, self.values = kind
        self.base = torch.nn.Module()
        if as_buffer:
            self.base.register_buffer("weight", make(codes(seed)))
        else:
            self.base.weight = torch.nn.Parameter(make(codes(seed)), requires_grad=False)
        self.adapter = torch.nn.Linear(8, 8)

    def forward(self, x):
        return x @ self.values(self.base.weight) + self.adapter(x)
