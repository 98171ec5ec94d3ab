"""Which examples a rank sees at a step: a function of seed, rank and step alone."""

import copy
import functools
import itertools
from typing import NamedTuple

import numpy as np
import torch

from .closures import FullPass
from .given_loader import STREAM_WAY, source_of
from .loop import Loop
from .orders import Orders
from .outside import outside
from .prepared import refuse_prepared_loader
from .._checks.training.indexes import refuse_shifting_index
from .._checks.training.recipe import Data, size_of
from .._checks.training.repeats import STREAM
from .siblings import siblings
from .._checks.world.script import LengthCheck
from .unkept import refuse_steering_numbers
from ..errors import Invalid, TributaryError
from .._core.ranks import Common
from .._core.seeds import Batch, seed_all, seed_of


def shuffled(seed, epoch, n):
    """A shuffled order of n examples that is the same with every version of numpy:
    they are sorted by a hash of their number (splitmix64)."""
    mask = np.uint64(0xFFFFFFFFFFFFFFFF)
    with np.errstate(over="ignore"):
        x = np.arange(n, dtype=np.uint64) + np.uint64((seed * 0x9E3779B97F4A7C15 + epoch * 0xD1B54A32D192ED03) % 2**64)
        x = (x + np.uint64(0x9E3779B97F4A7C15)) & mask
        x = (x ^ (x >> np.uint64(30))) * np.uint64(0xBF58476D1CE4E5B9)
        x = (x ^ (x >> np.uint64(27))) * np.uint64(0x94D049BB133111EB)
        return np.argsort(x ^ (x >> np.uint64(31)), kind="stable")


class Batches:
    """The examples of batch number i in an endless row of shuffled epochs."""

    def __init__(self, n, size, seed, shuffle=True):
        if n < size:
            raise ValueError(f"a data set of {n} examples has no batch of {size}")
        self.n, self.size, self.seed = n, size, seed
        self.shuffle = shuffle
        self.epoch, self.order = None, None

    def __getitem__(self, i):
        epoch, at = divmod(i, self.n // self.size)
        if epoch != self.epoch:
            self.epoch, self.order = epoch, shuffled(self.seed, epoch, self.n) if self.shuffle else np.arange(self.n)
        return self.order[at * self.size:(at + 1) * self.size].tolist()


def refuse_order(options: dict, call: str = "loader") -> None:
    """Refuses the options of a DataLoader that choose its examples."""
    given = [k for k in ("shuffle", "sampler", "batch_sampler", "drop_last") if k in options]
    if given and call == "loader":
        raise TypeError(f"loader() takes no {given[0]}: it shuffles by seed=, and all batches are whole; for another order, pass a DataLoader that has it")
    if given:
        raise TypeError(f"{call}() takes no {given[0]}: it chooses the examples of each rank itself, by seed= and shuffle=; for another order, pass a DataLoader that has it")


def has_index(dataset) -> bool:
    """Whether any example of a data set can be read at any time."""
    return hasattr(dataset, "__getitem__") and hasattr(dataset, "__len__") and not isinstance(dataset, torch.utils.data.IterableDataset)


def seed_or_default(optimizer, seed, given=None) -> int:
    """Returns a loader's seed. Without one it is that of the DataLoader's generator, or the job's; in a job of an earlier release, 0."""
    of_job = optimizer._loop.member.seed
    if seed is not None or of_job is None:
        return int(seed or 0)
    generator = given is not None and given.sampler is None and getattr(getattr(given.loader, "sampler", None), "generator", None)
    return generator.initial_seed() if generator else of_job


def loader(optimizer, dataset, batch_size, seed, options, every=None):
    """What `Optimizer.loader` returns; a unit has `every` batches, or as many as the first unit takes."""
    refuse_order(options)
    is_loader = isinstance(dataset, torch.utils.data.DataLoader) and not hasattr(dataset, "state_dict")
    if is_loader or has_index(dataset):
        source = source_of(dataset, batch_size, seed, options)
        if source.sampler is None:
            Batches(len(source.dataset), source.size * optimizer._loop.member.site.size, 0)  # refuses a data set without a whole batch
        return Loader(optimizer, source.dataset, source.size, seed_or_default(optimizer, source.seed, source), source.options, every,
                      source.shuffle, source.sampler, LengthCheck(optimizer._loop.member, source))
    if optimizer.ranks > 1 or not getattr(dataset, "use_stateful_dataloader", False):  # else it is a stream that knows its place
        refuse_prepared_loader(dataset)
    ordered, seed = isinstance(dataset, torch.utils.data.IterableDataset), seed_or_default(optimizer, seed)
    one = hasattr(dataset, "state_dict") and not isinstance(dataset, type)
    if one and optimizer.ranks > 1:
        raise TributaryError(f"the job has {optimizer.ranks} ranks, and each needs examples of its own: give loader() a function of (rank, ranks) that returns an iterable for one")
    if one or callable(dataset):
        return Streams(optimizer, (lambda rank, ranks: dataset) if one else dataset, seed)
    lacks = "is read in its order and has no state_dict()" if ordered else "has neither a length nor a state_dict()"
    raise TributaryError(f"{type(dataset).__name__} {lacks}: {STREAM_WAY}; or loop over it yourself; opt.unit says what is due, and Optimizer(…, recompute=False) that a rank may see other examples when it moves")


class Position(NamedTuple):
    """Where a rank's batches lie in the row of shuffled epochs."""

    origin: int  # the step at which the first epoch began
    every: int  # batches of a unit


class UntilEnd:
    """Batches that last as long as the job, where a script may expect those of one epoch."""

    def __bool__(self):
        return True

    def __len__(self):
        raise TypeError("opt.loader has no length, since it lasts as long as the job: for a loop over epochs use for epoch, batches in opt.epochs(dataset, …)")

    def begin_loop(self):
        """Is called when the loop asks for its first batch."""
        self.refuse_if_over()
        self.check_index("opt.version")
        self.optimizer._loop.replay.begin_loop()
        if not self.optimizer._kind.checks_changes:
            refuse_steering_numbers(self.optimizer.job, self.optimizer._refuse)

    def check_index(self, way):
        """Refuses a loop that steers by the index of enumerate() in place of `way`. It looks only before the first push."""
        loop = self.optimizer._loop
        if loop.replay.follows_script and not (loop.member.pushed or loop.due.ended):
            refuse_shifting_index(loop.member, self.optimizer, getattr(self, "every", None), way)

    def refuse_if_over(self):
        o = self.optimizer
        if o.ended and o._loop.member.pushed and o.version >= o.steps:
            o._loop.member.refuse("second-pass", f"job {o.job!r} has ended, so this pass over opt.loader would be empty: the first pass made all steps; "
                                  "for a loop over epochs use for epoch, batches in opt.epochs(dataset, …)")

    def end(self):
        """Is called when the loop has had its last batch."""
        siblings.complete()
        outside.restore(self.optimizer._due)


class Loader(UntilEnd):
    """Iterates over the batches that are due, until the job has ended.

    A unit of work takes as many batches as the loop makes before it calls step(): one,
    `every` with DiLoCo, or more if it accumulates gradients. Batch k of a unit is a
    function of seed, rank, step, k and the rank's `Position`, whatever was fetched ahead.
    """

    _loop: Loop

    def __init__(self, optimizer, dataset, batch_size, seed, options, every=None, shuffle=True, sampler=None, check_length=lambda: None):
        self.optimizer, self.dataset, self.options, self.every = optimizer, dataset, options, every
        self.size, self.seed, self.orders = batch_size, int(seed), {}
        self._loop = optimizer._loop
        self.site = self._loop.member.site
        self.usual = every or 1  # batches of a unit, as far as known
        self._entry = {}  # of the rank that is due, in its notes
        self._shuffle = shuffle
        self._check_length = check_length
        self._sampled = None if sampler is None else Orders(sampler, self.seed)
        self._digest = None if sampler is None else self._sampled.probe(dataset)
        self._loop.checks.loader_made(dataset, batch_size, self.seed, self._digest)

    def _compare_sampler(self, entry):
        """Has the sampler compared with that of the rank's earlier batches. `entry` describes this data in the rank's notes."""
        if self._digest is not None and entry.setdefault("sampler", self._digest) != self._digest:
            entry["sampler"] = self._digest
            self._loop.checks.program.sampler_differs()

    def _steps_from(self, first):
        """The steps whose batches may be fetched ahead."""
        return itertools.count(first)

    def _order(self, lap):
        """Batches beyond those that a unit should have come from orders of their own."""
        if lap not in self.orders:
            self.orders[lap] = Batches(len(self.dataset), self.size * self.site.size, self.seed + lap * 1_000_003, self._shuffle or lap > 0)
        return self.orders[lap]

    def position(self):
        """The position of the rank that is due."""
        self._entry = self.optimizer._loop.notes.order(f"{len(self.dataset)} by {self.size}")
        self._compare_sampler(self._entry)
        self._loop.replay.start(self._entry["origin"])
        return Position(self._entry["origin"], self.every or self._entry["every"])

    def begin_unit(self):
        """Is called before the first batch of a unit."""

    def describe(self, batches):
        """The data of a step in which each process takes so many batches for a rank."""
        in_step = batches * self._loop.member.world_size
        if self._sampled is not None:
            return Data(batches, size_of(self._sampled.of_epoch(0)), self._sampled.length / in_step)
        whole = len(self.dataset) // (self.size * self.site.size) * self.site.size
        return Data(batches, self.size, whole / in_step)

    def indices(self, rank, step, k, position=None):
        """The examples of batch k of a unit, in this process of a site."""
        origin, every = position or (self._entry.get("origin", 0), self.every or self._entry.get("every", 1))
        lap, k = divmod(k, every)
        i = ((step - origin) * every + k) * self.optimizer.ranks + rank
        if self._sampled is not None:
            epoch, at = divmod(i * self.site.size + self.site.me, self._sampled.length)
            return self._sampled.batch(epoch, at + lap * 1_000_003)
        batch = self._order(lap)[i]
        return batch[self.site.me * self.size:(self.site.me + 1) * self.size]

    def _ahead(self, k, position):
        """A fetcher from batch k of the present unit on, as if ranks never moved, and
        what its batches are for."""
        o = self.optimizer
        left, ranks, first, usual = list(o._due.left), list(o._due.ranks), o._due.step, max(self.usual, position.every, k + 1)

        laps = o._loop.member.phases if len(ranks) > 1 else 1  # with one rank, step() runs all phases
        left += ranks * max(0, laps - 1 - o._due.phase)

        def batches():
            for step in self._steps_from(first):
                for n, rank in enumerate(left if step == first else ranks * laps):
                    begin = k if (n, step) == (0, first) else 0
                    for i in range(begin, usual):
                        yield rank, step, i, position

        def indices():
            for b in batches():
                seed = seed_of("examples", self.seed, *b[:3], self.site.me)
                if not self.options.get("num_workers"):  # the examples are made here, next
                    seed_all(seed)
                yield Batch(self.indices(*b), seed)

        return iter(torch.utils.data.DataLoader(self.dataset, batch_sampler=_Endless(indices), **self.options)), batches()

    def _again(self, position, step):
        """Yields the due rank's first batch of an earlier step, read anew each time, and all in one process."""
        rank = self.optimizer._due.rank
        seed = seed_of("examples", self.seed, rank, step, 0, self.site.me)
        workers = min(1, self.options.get("num_workers") or 0)

        def indices():
            while True:
                seed_all(seed)
                yield Batch(self.indices(rank, step, 0, position), seed)

        return iter(torch.utils.data.DataLoader(self.dataset, batch_sampler=_Endless(indices), **{**self.options, "num_workers": workers}))

    def _all_examples(self):
        """Yields the rank's share of the data set, for a step in which the rule needs the gradient over all examples."""
        o, n = self.optimizer, len(self.dataset)
        turn, rank, step = o._due.turn, o._due.rank, o._due.step
        share = np.arange(rank, n, o.ranks)
        parts = np.array_split(share, -(-len(share) // self.size)) if len(share) else [share]
        full = FullPass([len(part) * o.ranks / n for part in parts])

        def indices():
            for k, part in enumerate(parts):
                seed = seed_of("examples", self.seed, rank, step, k, self.site.me)
                if not self.options.get("num_workers"):
                    seed_all(seed)
                yield Batch(part.tolist() or [0], seed)

        for k, batch in enumerate(torch.utils.data.DataLoader(self.dataset, batch_sampler=_Endless(indices), **self.options)):
            o._loop.seed(self.seed, k)
            o._loop.full_pass = full
            try:
                yield batch
            finally:
                o._loop.full_pass = None
            if o._due.turn != turn or full.batches != k + 1:  # a loop that does not step after every batch passes full=
                return

    def __iter__(self):
        self._loop.keep_generators()
        self.begin_loop()
        yield from self.batches(lambda: not self.optimizer.ended, [])
        self.end()

    def batches(self, lasts, fetcher):
        """Yields the batches of units while lasts() is true. The list `fetcher` keeps the result of `_ahead`."""
        o = self.optimizer
        while lasts():
            position, turn, k = self.position(), o._due.turn, 0
            counting = self.every is None and "open" in self._entry  # the first unit shows how many batches the loop accumulates
            o._loop.begin()
            if "full_grad" in o._due.needs:
                yield from self._all_examples()
            if not o.ended and o._due.turn == turn:
                self.begin_unit()
            while not o.ended and o._due.turn == turn:
                if counting:
                    self._entry["every"], position = k + 1, position._replace(every=k + 1)
                elif k == position.every:
                    self._warn_of_count("more than", k)
                source = f"{len(self.dataset)} by {self.size}, seed {self.seed}"
                if k == 0:
                    o._loop.checks.first_batch_due(f"{source} from {position.origin}", functools.partial(self._again, position))
                if not fetcher or next(fetcher[1], None) != (o._due.rank, o._due.step, k, position):
                    fetcher[:] = self._ahead(k, position)  # a rank moved, or the job went back: what was fetched is others'
                    next(fetcher[1])
                batch = next(fetcher[0])
                o._loop.checks.batch(batch, source)
                if k == 0:
                    o._loop.checks.first_batch(f"{source} from {position.origin}", batch)
                if o._loop.checks.recipe.is_due:
                    o._loop.checks.recipe.note_data(self.describe(k + 1), self)
                o._loop.seed(self.seed, k)
                yield batch
                k += 1
            if 0 < k < position.every and not o.ended:
                self._warn_of_count("fewer than", position.every)
            self.usual = k or self.usual
            self._check_length()

    def _warn_of_count(self, relation, every):
        self.optimizer._warn("job %r: a step takes %s the %d batches that were planned for it, so an epoch does not have each example once: "
                             "pass the batches of one optimizer step as accumulate=, and leave prefetching to num_workers= "
                             "instead of reading a batch ahead", self.optimizer.job, relation, every)


class Streams(UntilEnd):
    """Batches from iterables that know their place, one for each rank, until the job
    has ended. make(rank, ranks) returns one; at its end it begins again."""

    def __init__(self, optimizer, make, seed):
        if optimizer._loop.member.site.size > 1:
            raise TributaryError("a site of several processes wants a data set with a length, of which each takes its part")
        self.optimizer, self.make, self.seed = optimizer, make, int(seed)
        self.sources = {}
        optimizer._loop.notes.place = self._place

    def _place(self, rank):
        """The state of a rank's iterable."""
        source = self.sources[rank]
        if not hasattr(source, "state_dict"):
            raise Invalid(f"the function has returned a {type(source).__name__}, which has no state_dict(): {STREAM_WAY}")
        state = source.state_dict()
        self.optimizer._loop.checks.streams.saved(rank, state)
        return state

    def _take_over(self, rank, step):
        """The rank's iterable, where the worker that had it before stopped."""
        source = self.make(rank, self.optimizer.ranks)
        state = self.optimizer.session.state(rank, step)
        if state and Common.place(state) is not None:
            source.load_state_dict(Common.place(state))
        self.sources[rank] = source
        self.optimizer._loop.checks.streams.opened(source)
        return iter(source)

    def __iter__(self):
        o, running, seen = self.optimizer, {}, {}  # seen has each rank's batches of the step, for the later phases of a rule
        self.begin_loop()
        while not o.ended:
            turn, (rank, step), k = o._due.turn, o.unit, 0
            if o._due.phase and rank in seen and rank not in o._due.gained:
                for k, batch in enumerate(seen[rank]):
                    o._loop.seed(self.seed, k)
                    yield copy.deepcopy(batch)
                continue
            seen[rank] = []
            if rank not in running or rank in o._due.gained:
                o._loop.seed(self.seed, k, "examples")
                running[rank] = self._take_over(rank, step)
            while not o.ended and o._due.turn == turn:
                o._loop.seed(self.seed, k, "examples")
                if k == 0:
                    o._loop.checks.streams.fetching()
                batch = next(running[rank], None)
                if batch is None:
                    running[rank] = iter(self.sources[rank])
                    batch = next(running[rank], None)
                    if batch is None:
                        raise TributaryError(f"the iterable of rank {rank} is empty")
                o._loop.checks.batch(batch, f"{STREAM}, seed {self.seed}")
                if o._loop.checks.recipe.is_due:
                    o._loop.checks.recipe.note_data(Data(k + 1), self)
                if o._loop.member.phases > 1:
                    seen[rank].append(copy.deepcopy(batch))
                o._loop.seed(self.seed, k)
                yield batch
                k += 1
        self.end()


class _Endless:
    """A batch sampler without an end."""

    def __init__(self, indices):
        self.indices = indices

    def __iter__(self):
        return self.indices()
