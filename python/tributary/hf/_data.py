"""Divides a Trainer's training data into epochs, steps and ranks."""

import itertools
import math
from typing import Any, Iterator

import torch
from transformers.trainer_utils import has_length

from .._frameworks.sampled import Sampled
from .._frameworks.share import LoaderShare
from .._loop.orders import check_loader, samplers_in
from ..errors import Invalid
from .._core.seeds import Batch
from ._forms import Form
from ._stream import StreamStart
from ._subclasses import generation_batches, has_own_order


class Dealt(Sampled):
    """Gives each rank the very batches that Accelerate gives a process of DDP, with its padding of the last ones."""

    def __init__(self, loader: Any, ranks: int, accumulate: int, seed: int, pads: bool) -> None:
        super().__init__(loader, ranks, accumulate, seed)
        drops = getattr(loader.batch_sampler, "drop_last", False)
        self._size = getattr(loader.batch_sampler, "batch_size", None) if pads and ranks > 1 and not drops else None
        if drops:
            self.batches = max(1, self._orders.length // ranks)

    def _indexes(self, order: list, rank: int, step: int, k: int) -> Batch:
        at = (step % self.steps * self._accumulate + k) * self._ranks + rank
        batch = order[at % len(order)]
        if self._size and at >= len(order) - 1:
            padded = itertools.chain(order[-1], itertools.cycle(itertools.chain(*order[: self._ranks])))
            start = (at - len(order) + 1) * self._size
            batch = list(itertools.islice(padded, start, start + self._size))
        return super()._indexes([batch], rank, step, k)


class TrainingData:
    """The data of one call of `train()`. All steps are the Trainer's global steps.

    Attributes:
        steps: The steps of an epoch.
    """

    def __init__(self, trainer: Any, ranks: int, first: int, is_former: bool) -> None:
        """The job began at the step `first`. It keeps the order of 0.10.0 if it `is_former`."""
        args = trainer.args
        self._trainer = trainer
        self._ranks = ranks
        self._first = first
        self._is_former = is_former
        self._accumulate = args.gradient_accumulation_steps
        self._seed = args.seed if args.data_seed is None else args.data_seed
        self._has_own_order = has_own_order(trainer)
        dataset = trainer.train_dataset
        is_indexed = has_length(dataset) and not isinstance(dataset, torch.utils.data.IterableDataset)
        has_fragments = (trainer._diloco or {}).get("fragments") is not None
        uses_loader = self._has_own_order or (is_indexed and not is_former and not has_fragments)
        self._loader = trainer.get_train_dataloader() if uses_loader else None
        self._sampled = self._sample()
        self._batches: int | None = None  # of a rank in an epoch, if that may end with a shorter step
        if self._sampled is not None:
            self._batches = self._sampled.batches
            self.steps = self._sampled.steps
        elif has_length(dataset) and self._loader is None:
            share = len(dataset) / (trainer._train_batch_size * args.world_size * ranks)
            batches = max(1, int(share) if args.dataloader_drop_last else math.ceil(share))
            self._batches = None if is_former or has_fragments else batches
            self.steps = math.ceil(batches / self._accumulate)
        elif args.max_steps > 0:
            self.steps = args.max_steps
        else:
            raise Invalid("train_dataset has no length: set max_steps in TrainingArguments")
        # With ignore_data_skip, the epoch of a checkpoint begins again.
        self._shift = first % self.steps if args.ignore_data_skip and not is_former else 0

    def _sample(self) -> Sampled | None:
        """Returns the batches of the trainer's sampler, or None if the job shuffles or streams the data."""
        loader = self._loader
        online = generation_batches(self._trainer.args) > 0
        streams = isinstance(getattr(loader, "dataset", None), torch.utils.data.IterableDataset)
        if loader is None or (streams and loader.batch_size and not online):
            return None
        check_loader(
            loader, "let get_train_dataloader return a DataLoader with a batch size, over a data set with a length"
        )
        if online or self._is_former:
            return Sampled(loader, self._ranks, self._accumulate, self._seed, whole_steps=online)
        for sampler in () if self._has_own_order else samplers_in(loader.batch_sampler):
            if hasattr(sampler, "initial_seed"):  # It is torch's latest seed, which may differ after a restart.
                sampler.initial_seed = self._seed
        return Dealt(loader, self._ranks, self._accumulate, self._seed, self._trainer.accelerator.even_batches)

    def epoch_of(self, step: int) -> int:
        """Returns the number of epochs that have ended before a step."""
        return (step - self._shift) // self.steps

    def _within(self, step: int) -> int:
        return (step - self._shift) % self.steps

    def is_between_epochs(self, step: int) -> bool:
        """Reports whether so many steps complete an epoch."""
        return self._within(step) == 0

    def progress(self, step: int) -> float:
        """Returns `state.epoch` after so many steps."""
        if self._batches is None:
            return (step - self._shift) / self.steps
        return self.epoch_of(step) + self._within(step) * self._accumulate / self._batches

    def count(self, step: int) -> int:
        """Returns the number of batches that each rank accumulates in a step."""
        left = self._accumulate if self._batches is None else self._batches - self._within(step) * self._accumulate
        return min(self._accumulate, left)

    def for_callbacks(self) -> Any:
        """Returns a loader with the length that a process of DDP has. The job takes no batches from it."""
        trainer = self._trainer
        drop_last = trainer.args.dataloader_drop_last
        loader = self._loader
        shares = self._ranks  # The trainer's loader is divided among the processes of a group already.
        if loader is None:
            shares *= trainer.args.world_size
            dataset, options = self._dataset_and_options()
            loader = torch.utils.data.DataLoader(dataset, trainer._train_batch_size, drop_last=drop_last, **options)
        if shares == 1 or not has_length(loader):
            return loader
        return LoaderShare(loader, len(loader) // shares if drop_last else -(-len(loader) // shares))

    def batches(self, form: Form) -> Iterator:
        """Returns the batches of this process's ranks."""
        trainer = self._trainer
        own = self._loader
        if self._sampled is not None:
            checked = None if own is None or self._has_own_order else (own.dataset, trainer._train_batch_size)
            return form.sampled(self._sampled, self._first - self._shift, self._seed, checked)
        start = StreamStart()
        if not self._is_former:
            read = self.epoch_of(self._first) * (self._batches or 0) + self._within(self._first) * self._accumulate
            start = StreamStart(read, pads=self._batches is not None and not trainer.args.dataloader_drop_last)
        if own is not None:
            options = {name: getattr(own, name, None) for name in ("collate_fn", "num_workers", "prefetch_factor")}
            return form.loader(own.dataset, own.batch_size, self._accumulate, self._seed, options, start)
        dataset, options = self._dataset_and_options()
        return form.loader(dataset, trainer._train_batch_size, self._accumulate, self._seed, options, start)

    def _dataset_and_options(self) -> tuple[Any, dict]:
        trainer = self._trainer
        args = trainer.args
        dataset = trainer.train_dataset
        collator = trainer.data_collator
        streams = isinstance(dataset, torch.utils.data.IterableDataset)
        if type(dataset).__module__.startswith("datasets.") and not streams:
            dataset = trainer._remove_unused_columns(dataset, description="training")
        else:
            collator = trainer._get_collator_with_removed_columns(collator, description="training")
        options = {
            "collate_fn": collator,
            "num_workers": args.dataloader_num_workers,
            "pin_memory": args.dataloader_pin_memory and args.device.type == "cuda",
        }
        if args.dataloader_num_workers and args.dataloader_prefetch_factor:
            options["prefetch_factor"] = args.dataloader_prefetch_factor
        return dataset, options

    def close(self) -> None:
        """Ends the loader processes, and the cycle that would keep the trainer's model alive."""
        self._trainer = None
        if self._sampled is not None:
            self._sampled.close()
