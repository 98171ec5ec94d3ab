"""The forms in which tributary.hf.Trainer takes part in a job: synchronous steps, DiLoCo, and DiLoCo with fragments."""

import abc
import contextlib
import functools
from typing import Any, ContextManager, Iterator

import torch

from .._loop import batches
from .._base.once import WarnOnce
from .._frameworks.sampled import Sampled
from .._loop.loop import Loop
from .._loop.tensors import Round
from .._wrap.schedulers import Schedulers
from .._wrap.wrapping import wrap
from .._diloco.diloco import DiLoCo
from ..errors import Invalid
from .._optimizers.optimizer import Optimizer
from ._stream import Stream, StreamStart
from ._totals import Row, note_step


class Form(abc.ABC):
    """What the training loop needs from a job. Steps are optimizer steps, counted from the job's beginning."""

    optimizer: Any  # the one that the Trainer and its callbacks see
    job: Any  # the Optimizer, DiLoCo or Learner
    grad_norm: Any = None  # of the last step, if this process has clipped it

    @property
    def ended(self) -> bool:
        """Whether the job has made all its steps, or was stopped."""
        return self.job.ended

    @property
    @abc.abstractmethod
    def step(self) -> int:
        """The steps before the next one of this process."""

    @property
    @abc.abstractmethod
    def has_first_rank(self) -> bool:
        """Whether this process serves rank 0."""

    @property
    @abc.abstractmethod
    def at_last_rank(self) -> bool:
        """Whether the next step is that of the last of this process's ranks."""

    @abc.abstractmethod
    def loader(
        self,
        dataset: torch.utils.data.Dataset,
        size: int,
        accumulated: int,
        seed: int,
        options: dict,
        start: StreamStart,
    ) -> Iterator:
        """Returns the batches of this process's ranks, of which each step takes `accumulated`."""

    @abc.abstractmethod
    def sampled(self, data: Sampled, first: int, seed: int, checked: tuple[Any, int] | None) -> Iterator:
        """As `loader`, with the batches of the trainer's sampler. The job began at the data's step `first`.

        `checked` has the data set and the batch size, if the batches depend on nothing else but the seed.
        """

    @abc.abstractmethod
    def stop(self) -> None:
        """Finishes the job early, for all processes."""

    @abc.abstractmethod
    def update(self, loss: torch.Tensor, weight: float, scaler: torch.amp.GradScaler | None) -> None:
        """Makes a step from the gradients in the model."""

    def clip(self, scaler: torch.amp.GradScaler | None) -> None:
        """Unscales and clips the gradients, if this process does that before `update`."""

    def backward(self, final: bool, weight: float) -> ContextManager[None]:
        """Returns the context of a backward pass. `final` says that its gradients go to `update` unchanged."""
        return contextlib.nullcontext()


class Ranked(Form):
    """A form in which an `Optimizer` deals out the ranks, and the process computes them in turn."""

    def _follow(self, outer: Optimizer, every: int) -> None:
        """Takes the ranks from `outer`. One step of its job is `every` steps of the trainer."""
        self._outer = outer
        self._due = outer._due
        self._every = every

    @property
    def ended(self) -> bool:
        return self._due.ended

    @property
    def has_first_rank(self) -> bool:
        return 0 in self._due.ranks

    @property
    def at_last_rank(self) -> bool:
        return len(self._due.left) == 1

    @property
    def _loop(self) -> Loop:
        return self._outer._loop

    def loader(
        self,
        dataset: torch.utils.data.Dataset,
        size: int,
        accumulated: int,
        seed: int,
        options: dict,
        start: StreamStart,
    ) -> Iterator:
        self._loop.follows = self._loop.loads = True
        self._loop.replay.allowed = False
        if isinstance(dataset, torch.utils.data.IterableDataset):
            stream = functools.partial(
                Stream, dataset, size, options["collate_fn"], options=options, warn=WarnOnce(), start=start
            )
            return iter(batches.loader(self._outer, stream, size, seed, {}))
        return iter(batches.loader(self._outer, dataset, size, seed, options, every=accumulated * self._every))

    def sampled(self, data: Sampled, first: int, seed: int, checked: tuple[Any, int] | None) -> Iterator:
        self._loop.follows = self._loop.loads = True
        self._loop.replay.allowed = False
        if checked is None:
            self._loop.notes.common.mine["the digest of the sampler's order"] = data.digest()
        else:
            self._loop.checks.loader_made(*checked, seed, None)
        source = f"{data.batches} batches, seed {seed}"

        def again(rank: int, job_step: int) -> Iterator:
            while True:
                yield data.fetch(rank, first + job_step * self._every, 0, [rank], self._every)

        while True:
            rank = self._outer.unit[0]
            step = first + self.step
            begins_unit = checked is not None and self.step % self._every == 0
            self._loop.checks.data_planned(lambda: data.describe(first, self._every))
            if begins_unit:
                self._loop.checks.first_batch_due(source, functools.partial(again, rank))
            for k in range(data.count(step)):
                batch = data.fetch(rank, step, k, list(self._due.ranks), self._every)
                self._loop.checks.batch(batch, "sampler")
                if begins_unit and k == 0:
                    self._loop.checks.first_batch(source, batch)
                self._outer.seed_unit(seed)
                yield batch

    def stop(self) -> None:
        self._outer.stop()


class Synchronous(Ranked):
    """The servers aggregate and clip the gradients, and run the optimizer."""

    def __init__(
        self, model: torch.nn.Module, optimizer: torch.optim.Optimizer, clip: float | None, options: dict
    ) -> None:
        self.optimizer = self.job = wrap(model, optimizer, clip=clip, **options)
        self._follow(self.job, 1)

    @property
    def step(self) -> int:
        return self._due.steps_done

    @property
    def has_first_rank(self) -> bool:
        return self._due.leads

    @property
    def may_send_early(self) -> bool:
        """Whether the notes may leave during the backward pass."""
        return self._loop.overlap.is_on

    def note_totals(self, row: Row) -> None:
        """Adds a step of the rank that is due to its notes, unless they have left."""
        if not self._loop.overlap.begun:
            losses, flos = zip(*self._loop.member.site.all([row.loss, row.flos]))
            note_step(self._loop.notes.of_rank(), row._replace(loss=sum(losses) / len(losses), flos=sum(flos)))

    def backward(self, final: bool, weight: float) -> ContextManager[None]:
        self.job.record(examples=weight)
        return self._loop.overlap.promised() if final else self.job.no_sync()

    def update(self, loss: torch.Tensor, weight: float, scaler: torch.amp.GradScaler | None) -> None:
        if scaler is None:
            self.job.step(loss=loss, examples=weight)
        else:
            scaler.step(self.job, loss=loss, examples=weight)
            scaler.update()


class Local(Form):
    """DiLoCo: every process clips its own gradients and runs the optimizer."""

    def __init__(
        self,
        model: torch.nn.Module,
        optimizer: torch.optim.Optimizer,
        scheduler: Any,
        clip: float | None,
        options: dict,
    ) -> None:
        self.optimizer = optimizer
        self._clip = clip
        self._schedulers = Schedulers([scheduler], optimizer.param_groups)
        self.job = DiLoCo(model, optimizer, **options)

    def clip(self, scaler: torch.amp.GradScaler | None) -> None:
        if scaler is not None:
            scaler.unscale_(self.optimizer)
        if self._clip:
            parameters = [p for g in self.optimizer.param_groups for p in g["params"]]
            self.grad_norm = torch.nn.utils.clip_grad_norm_(parameters, self._clip)

    def update(self, loss: torch.Tensor, weight: float, scaler: torch.amp.GradScaler | None) -> None:
        self._schedulers.follow(self.step, again=self._begins_repeated_round())
        self.job.record(loss=loss)
        if scaler is None:
            self.optimizer.step()
        else:
            scaler.step(self.optimizer)
            scaler.update()

    def _begins_repeated_round(self) -> bool:
        return False


class Rounds(Local, Ranked):
    """DiLoCo in synchronous rounds of the whole model."""

    def __init__(
        self,
        model: torch.nn.Module,
        optimizer: torch.optim.Optimizer,
        scheduler: Any,
        clip: float | None,
        options: dict,
    ) -> None:
        super().__init__(model, optimizer, scheduler, clip, options)
        self._follow(self.job.outer, self.job.every)
        self._round: Round = self.job._round

    @property
    def step(self) -> int:
        return self._due.steps_done * self._every + (0 if self.ended else self._round.done)

    def _begins_repeated_round(self) -> bool:
        return self._round.done == 0


class Fragments(Local):
    """DiLoCo with fragments. A learner counts its own steps, and skips ahead where the job is further."""

    _steps = 0

    @property
    def step(self) -> int:
        total = self.job.steps * self.job.every
        closed = self.job.progress * total
        return round(closed) if self.job.ended else min(max(self._steps, int(closed)), total - 1)

    @property
    def has_first_rank(self) -> bool:
        return any(rank == 0 for rank, _ in self.job.streams)

    @property
    def at_last_rank(self) -> bool:
        return True

    def loader(
        self,
        dataset: torch.utils.data.Dataset,
        size: int,
        accumulated: int,
        seed: int,
        options: dict,
        start: StreamStart,
    ) -> Iterator:
        return self.job.loader(dataset, global_batch=size * self.job._site.size * self.job.ranks, seed=seed, **options)

    def sampled(self, data: Sampled, first: int, seed: int, checked: tuple[Any, int] | None) -> Iterator:
        raise Invalid(
            "learners with fragments divide the data themselves, and cannot follow the trainer's own sampler: "
            "leave out fragments"
        )

    def stop(self) -> None:
        if self.job._session is not None:  # The learners go on until every fragment has had its round.
            self.job._session._finish(0)

    def update(self, loss: torch.Tensor, weight: float, scaler: torch.amp.GradScaler | None) -> None:
        step = self.step
        super().update(loss, weight, scaler)
        self._steps = step + 1

    def _begins_repeated_round(self) -> bool:
        return self._steps + 1 >= self.job.steps * self.job.every  # the last step repeats until the job ends
