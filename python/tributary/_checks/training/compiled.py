"""Notices that torch.compile keeps gradients from leaving during the backward pass."""

from typing import Iterator, Sequence

import torch

from ..._base.guard import guarded
from ..._base.heap import instances_of
from ..._loop.member import Member


@guarded
def warn_of_one_graph(member: Member, parameters: Sequence[torch.Tensor]) -> None:
    """Warns if one compiled graph of the running backward pass returns the gradients of most parameters at once."""
    sizes = {id(p): p.numel() for p in parameters}
    for leaves in _leaves_of_compiled_graphs():
        if 2 * sum(sizes.get(leaf, 0) for leaf in leaves) > sum(sizes.values()):
            member.warn.in_launch(
                f"compiled-{member.job}",
                "job %r: torch.compile has made one graph of most of the model, so its gradients leave only after "
                "the backward pass: to send them during it, compile each block with block.compile() instead; "
                "overlap=False silences this warning",
                member.job,
            )


def _leaves_of_compiled_graphs() -> Iterator[set[int]]:
    """Yields the ids of the leaf tensors of each compiled node that autograd has at present.

    A script may compile a module or a function, before or after `wrap`, and the model does not refer to the result.
    """
    base = torch.autograd.function.BackwardCFunction
    compiled = [kind for kind in base.__subclasses__() if kind.__name__ == "CompiledFunctionBackward"]
    nodes = [x for x in instances_of(base) if type(x) in compiled] if compiled else []
    for node in nodes:
        try:
            yield {id(getattr(successor, "variable", None)) for successor, _ in node.next_functions}
        except RuntimeError:  # The node belongs to an earlier pass.
            continue
