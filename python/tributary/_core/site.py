"""Several processes as one worker: a site, such as a machine under DDP."""

import contextlib
import json
from typing import Any, Callable

import torch
import torch.distributed as dist

from .. import errors
from .._base.collectives import lend

SHORT = 120  # bytes of a value that `Site.all` exchanges in one collective


class Site:
    """The processes of a torch process group. The first one talks to the job, and
    the others hear from it; between them travel JSON and tensors, never pickles."""

    sharded = False  # whether each process has only a part of the model
    on_summons: Callable  # is called in the other processes with the arguments of `summon`
    _awaited = 0  # the calls of `first` for whose answers they wait

    def __init__(self, group, device):
        self.group, self.device = group, device
        self.me, self.size = dist.get_rank(group), dist.get_world_size(group)
        self.source = dist.get_global_rank(group, 0) if group is not dist.group.WORLD else 0

    def first(self, what):
        """Calls what() in the first process and returns its answer, or raises its
        error, in all of them."""
        answer = None
        if self.me == 0:
            self._awaited += 1
            try:
                answer = {"is": what()}
            except (errors.TributaryError, ValueError) as e:
                answer = {"error": str(e), "kind": type(e).__name__}
            finally:
                self._awaited -= 1
        answer = json.loads(self._broadcast(json.dumps(answer).encode()))
        while "summons" in answer:
            with contextlib.suppress(errors.TributaryError, ValueError):  # The first process answers with the error.
                self.together(lambda: self.on_summons(*answer["summons"]))
            answer = json.loads(self._broadcast(b""))
        if "error" in answer:
            raise getattr(errors, answer["kind"], ValueError)(answer["error"])
        return answer["is"]

    def summon(self, arguments: list, what: Callable[[], Any]) -> Any:
        """Calls what() in the first process, from within `first`, while the waiting ones call on_summons(*arguments)."""
        if not self._awaited:  # The script is ending, and other workers do what is left.
            raise errors.Done("the other processes of the group have left the job")
        self._broadcast(json.dumps({"summons": arguments}).encode())
        return self.together(what)

    def together(self, what: Callable[[], Any]) -> Any:
        """Calls what() in every process, and returns its answer there. If some of them fail, all raise the error of the first of these."""
        answer, failure = None, None
        try:
            answer = what()
        except (errors.TributaryError, ValueError) as e:
            failure = type(e).__name__, str(e)
        for kind, text in filter(None, self.all(failure)):
            raise getattr(errors, kind, ValueError)(text)
        return answer

    def all(self, value: Any) -> list:
        """Returns the value of each process."""
        data, room = json.dumps(value).encode(), SHORT
        while True:
            mine = torch.frombuffer(bytearray(len(data).to_bytes(8, "little") + data[:room].ljust(room)), dtype=torch.uint8).to(self.device)
            every = [torch.empty_like(mine) for _ in range(self.size)]
            dist.all_gather([lend(t) for t in every], lend(mine), self.group)
            texts = [t.cpu().numpy().tobytes() for t in every]
            longest = max(int.from_bytes(text[:8], "little") for text in texts)
            if longest <= room:
                return [json.loads(text[8:]) for text in texts]
            room = longest

    def _broadcast(self, data):
        size = torch.tensor([len(data)], device=self.device)
        dist.broadcast(lend(size), self.source, self.group)
        text = torch.zeros(int(size), dtype=torch.uint8, device=self.device)
        if self.me == 0:
            text.copy_(torch.frombuffer(bytearray(data), dtype=torch.uint8))
        dist.broadcast(lend(text), self.source, self.group)
        return bytes(text.tolist())

    def share(self, tensors, process=0):
        """Gives all processes the values of one of them."""
        source = process if self.group is dist.group.WORLD else dist.get_global_rank(self.group, process)
        for t in tensors:
            dist.broadcast(lend(t), source, self.group)

    def any(self, flag: bool) -> bool:
        """Whether it is true in one of the processes."""
        count = torch.tensor([int(flag)], device=self.device)
        dist.all_reduce(lend(count), group=self.group)
        return bool(count)

    def reshard(self) -> None:
        """Does nothing, since every process has the whole model."""


class Alone:
    """A site of one process."""

    me, size, sharded = 0, 1, False
    on_summons: Callable

    def first(self, what):
        return what()

    together = first

    def summon(self, arguments: list, what: Callable[[], Any]) -> Any:
        return what()

    def all(self, value: Any) -> list:
        return [value]

    def reshard(self) -> None:
        pass

    def share(self, tensors, process=0):
        pass

    def any(self, flag: bool) -> bool:
        return flag
