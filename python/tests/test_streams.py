"""Trainer's streamed data sets: their order, and how a rank continues in them."""

import contextlib
import importlib.util
import io
import itertools
import os
import pathlib
import random
import tempfile
import threading
import unittest
from unittest import mock

import torch

from cluster import LONG, SOAK, Cluster
from tributary._core.ranks import dump, load
from tributary._core.seeds import seed_all

HAS_DATASETS = all(map(importlib.util.find_spec, ("transformers", "accelerate", "datasets")))
if HAS_DATASETS:
    import datasets
    import transformers

    import llama
    from tributary.hf import Trainer
    from tributary._base.pipelines import EXACT_STAGES, _stages, why_not_resumable
    from tributary.hf._stream import Stream

SIZE, RANKS = 2, 2
DRAWS = 400 if SOAK else 60 if LONG else 2
WORKER = {"num_workers": 1}


def rows(files):
    for file in files:
        yield from ({"n": 100 * file + i} for i in range(5 + file % 4))


def generated(first=0):
    return datasets.IterableDataset.from_generator(rows, gen_kwargs={"files": list(range(first, first + 4))})


def table(first=0):
    return datasets.Dataset.from_list(list(rows(range(first, first + 4)))).to_iterable_dataset(num_shards=3)


def collate(examples):
    """Draws a random number, as a collator that masks tokens does."""
    return [int(x["n"]) for x in examples], torch.rand(()).item()


STAGES = {
    "map": lambda d: d.map(lambda x, i: {"n": x["n"] + 1000 * i}, with_indices=True),
    "typed": lambda d: d.map(lambda x: {"n": x["n"] + 1}, features=datasets.Features(n=datasets.Value("int64"))),
    "batched": lambda d: d.map(lambda x: {"n": [n + x["n"][0] for n in x["n"]]}, batched=True, batch_size=5),
    "packed": lambda d: d.map(lambda x: {"n": [*x["n"], sum(x["n"])]}, batched=True, batch_size=3),
    "filter": lambda d: d.filter(lambda x: x["n"] % 7 != 3),
    "select": lambda d: d.select_columns("n"),
    "torch": lambda d: d.with_format("torch"),
    "skip": lambda d: d.skip(3),
    "take": lambda d: d.take(21),
    "concatenate": lambda d: datasets.concatenate_datasets([d, table(10)]),
    "interleave": lambda d: datasets.interleave_datasets([d, generated(10)], stopping_strategy="all_exhausted"),
    "mix": lambda d: datasets.interleave_datasets([d, table(20)], probabilities=[0.7, 0.3], seed=1),
}


def plain_batches(dataset, rank=1, epochs=1):
    """Yields a rank's batches by their definition, which is that of release 0.8.0."""
    for epoch in range(epochs):
        getattr(dataset, "set_epoch", int)(epoch)
        for row in zip(*[iter(dataset)] * (SIZE * RANKS)):
            yield collate(row[rank * SIZE:][:SIZE])


def moving_batches(make, every, epochs=1, options=None, stored=dict):
    """Yields the batches of rank 1, which moves to a new stream over `make()` after `every` batches."""
    state = {"epoch": 0, "position": 0}
    while state["epoch"] < epochs:
        if every or not state["epoch"]:
            stream = Stream(make(), SIZE, collate, 1, RANKS, options)
            stream.load_state_dict(state)
        yield from itertools.islice(stream, every)
        state = stored(load(dump(stream.state_dict())))


def seeded(batches):
    """Returns the batches, and seeds the generators before each, as a job does. A faulty stream may never end."""
    return [batch for _, batch in zip(map(seed_all, range(1000)), batches)]


def without_duplicates():
    seen = set()
    return generated().filter(lambda x: x["n"] % 104 not in seen and not seen.add(x["n"] % 104))


def noisy():
    return generated().map(lambda x: {"n": x["n"] + (int(torch.randint(1000, ())) if x["n"] > 200 else 0)})


class Own(torch.utils.data.IterableDataset):
    def __iter__(self):
        return ({"n": i + random.randrange(1000)} for i in range(20))


@unittest.skipUnless(HAS_DATASETS, "NOT RUN: transformers, accelerate and datasets are not installed")
class Streams(unittest.TestCase):
    def setUp(self):
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.dir = pathlib.Path(self.stack.enter_context(tempfile.TemporaryDirectory(prefix="tributary-")))
        self.stack.enter_context(mock.patch.object(datasets.config, "HF_DATASETS_CACHE", self.dir))
        self.stack.enter_context(mock.patch.object(datasets.config, "HF_HUB_OFFLINE", True))
        self.stack.enter_context(mock.patch.object(datasets.config, "SLEEP_TIME_ON_THREADS_SHUTDOWN", 0, create=True))

    def check(self, make, every, warning=None, epochs=1, **how):
        """Compares a rank that moves with one that stays. The launch must log this warning once, and no other."""
        launch = mock.patch.dict(os.environ, TRIBUTARY_RUN_FOLDER=tempfile.mkdtemp(dir=self.dir))
        with launch, mock.patch("tributary._base.once.log.warning") as warn:
            got = seeded(moving_batches(make, every, epochs, **how))
        self.assertEqual(got, seeded(plain_batches(make(), epochs=epochs)))
        said = [call.args[0] % call.args[1:] for call in warn.call_args_list]
        self.assertEqual([str(warning) in text for text in said], [True] if warning else [], said)

    def check_every_position(self, dataset):
        """Checks that each state of an undisturbed rank leads to its next batches, without reading from the start."""
        calm = Stream(dataset, SIZE, collate, 1, RANKS)
        batches, states = zip(*((numbers, dump(calm.state_dict())) for numbers, _ in calm))
        for position, state in enumerate(states, 1):
            resumed = Stream(dataset, SIZE, collate, 1, RANKS)
            resumed.load_state_dict(load(state))
            with self.assertNoLogs("tributary"):
                self.assertEqual(tuple(numbers for numbers, _ in itertools.islice(resumed, 4)), batches[position:][:4])

    def parquet(self):
        paths = [str(self.dir / f"{i}.parquet") for i in range(2)]
        with contextlib.redirect_stderr(io.StringIO()):
            for i, path in enumerate(paths):
                datasets.Dataset.from_list(list(rows([2 * i, 2 * i + 1]))).to_parquet(path, batch_size=7)
        return datasets.IterableDataset.from_parquet(paths)

    def test_pipelines_resume_exactly(self):
        sources = {"generated": generated(), "table": table(), "parquet": self.parquet()}
        draw = random.Random(1)
        cases = [[source, stage] for source in (sources if LONG else ["parquet"]) for stage in STAGES]
        cases += [[draw.choice([*sources]), *draw.choices([*STAGES], k=draw.randint(2, 4))] for _ in range(DRAWS)]
        tested = set()
        for source, *stages in cases:
            with self.subTest([source, *stages]):
                dataset = sources[source]
                for stage in stages:
                    dataset = STAGES[stage](dataset)
                self.assertEqual(why_not_resumable(dataset), "")
                tested.update(type(stage).__name__ for stage in _stages(dataset._ex_iterable))
                self.check_every_position(dataset)
                self.check(lambda: dataset, every=1)
                self.check(lambda: dataset, every=3, epochs=1 if {"skip", "take"} & {*stages} else 2)
        self.assertEqual(tested, EXACT_STAGES)

    def test_random_function_resumes_exactly(self):
        self.check(noisy, every=1)

    def test_ranks_of_one_process_have_their_own_places(self):
        dataset = STAGES["batched"](generated())
        ahead = iter(Stream(dataset, SIZE, len, 0, RANKS))

        def disturbed():
            for batch in moving_batches(lambda: dataset, every=3):
                yield batch
                next(ahead, None)

        with self.assertNoLogs("tributary"):
            self.assertEqual(seeded(disturbed()), seeded(plain_batches(dataset)))

    def test_other_streams_are_read_again(self):
        self.check(lambda: generated().shuffle(seed=1, buffer_size=6), 2, "shuffle buffer", epochs=2)
        self.check(lambda: generated().repeat(2), 5, "RepeatExamplesIterable")
        self.check(lambda: table().with_format("arrow").map(lambda t: t).with_format(None), 2, "whole tables")
        self.check(without_duplicates, 2, "variables that change")
        self.check(Own, 2, "Own is not")

    def test_old_and_wrong_states_are_read_again(self):
        self.check(generated, 2, "earlier release", stored=lambda s: {"epoch": s["epoch"], "position": s["position"]})
        for state in generated().state_dict(), {"epoch": 0, "examples_iterable": {"unknown": 1}}:
            self.check(generated, 2, "other examples", stored=lambda s: {**s, "bookmarks": [{**b, "state": state} for b in s["bookmarks"]]})

    def test_loader_process_keeps_the_order(self):
        self.check(lambda: STAGES["packed"](table()), 5, epochs=2, options=WORKER)
        self.check(lambda: generated().shuffle(seed=1, buffer_size=6), None, epochs=2, options=WORKER)
        self.check(generated, None, "several would change its order", options={"num_workers": 3})
        pids = generated().map(lambda _: {"n": os.getpid()})
        self.assertNotIn(os.getpid(), next(moving_batches(lambda: pids, None, options=WORKER))[0])

    def test_loader_process_gives_way_where_it_would_change_examples(self):
        self.check(noisy, None, "draws random numbers", options=WORKER)
        self.check(without_duplicates, None, "variables that change", epochs=2, options=WORKER)
        self.check(Own, None, "Own may yield other examples", options=WORKER)
        self.check(lambda: generated().map(lambda _: {"lock": threading.Lock()}), None, "pickle", options=WORKER)

    def test_restarted_trainer_reads_only_one_row_again(self):
        cluster = self.stack.enter_context(contextlib.closing(Cluster()))
        self.stack.enter_context(contextlib.redirect_stdout(io.StringIO()))
        reads = self.dir / "reads"

        def tokenize(x):
            with reads.open("a") as file:
                print(x["n"], os.getpid(), file=file)
            return {"input_ids": (torch.arange(5) * 3 + x["n"]) % 32}

        class Crash(transformers.TrainerCallback):
            def on_step_begin(self, args, state, control, **_):
                if state.global_step == 4:
                    raise MemoryError

        class OwnLoader(Trainer):
            def get_train_dataloader(self):
                return torch.utils.data.DataLoader(self.train_dataset, llama.BATCH, collate_fn=llama.collate, num_workers=1)

        def train(job, workers, callbacks=None, cls=Trainer):
            reads.write_text("")
            data = datasets.Dataset.from_dict({"n": range(100)}).to_iterable_dataset(4).map(tokenize)
            args = llama.arguments(self.dir / job, max_steps=6, save_strategy="no", dataloader_num_workers=workers)
            trainer = cls(llama.llama(), args, llama.collate, data, callbacks=callbacks, job=job, ranks=2, job_options={"nats": cluster.nats})
            trainer.train()
            return [p.tolist() for p in trainer.model.parameters()]

        calm = train("calm", workers=0)
        with self.assertRaises(MemoryError):
            train("crashed", workers=0, callbacks=[Crash()])
        self.assertEqual(train("crashed", workers=1), calm)
        self.assertEqual(min(map(int, reads.read_text().split()[::2])), (4 * llama.ACCUMULATED - 1) * 2 * llama.BATCH)
        self.assertNotIn(str(os.getpid()), reads.read_text().split()[1::2])
        self.assertEqual(train("own", workers=0, cls=OwnLoader), calm)
        self.assertNotIn(str(os.getpid()), reads.read_text().split()[1::2])
