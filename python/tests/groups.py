"""Process groups on gloo and a tiny Llama, for the tests of fully_shard. The processes are forked, so they share the slow imports."""

import atexit
import datetime
import functools
import importlib.util
import multiprocessing
import multiprocessing.connection
import os
import socket
import unittest
import uuid

import torch
import torch.distributed as dist

from cluster import Cluster

AVAILABLE = importlib.util.find_spec("transformers") is not None
PROCESSES = multiprocessing.get_context("fork")
TOKENS = torch.randint(37, (96, 8), generator=torch.Generator().manual_seed(1))
torch.set_num_threads(1)


def llama(seed=0, **config):
    """No size is divisible by 3."""
    import transformers

    torch.manual_seed(seed)
    return transformers.LlamaForCausalLM(transformers.LlamaConfig(
        vocab_size=37, hidden_size=16, intermediate_size=22, num_hidden_layers=2, num_attention_heads=2, use_cache=False, **config))


class LoRA(torch.nn.Module):
    """An adapter of rank 1, so that all shards of `a` but the first are empty."""

    def __init__(self, base):
        super().__init__()
        self.base, self.a, self.b = base, torch.nn.Linear(16, 1, bias=False), torch.nn.Linear(1, 16, bias=False)

    def forward(self, x):
        return self.base(x) + self.b(self.a(x))


def lora(seed=0):
    model = llama(seed).requires_grad_(False)
    for layer in model.model.layers:
        layer.self_attn.v_proj = LoRA(layer.self_attn.v_proj)
    return model


def shard(model, **options):
    from torch.distributed.fsdp import fully_shard

    for layer in model.model.layers:
        fully_shard(layer, **options)
    return fully_shard(model, **options)


def adamw(model):
    return torch.optim.AdamW([p for p in model.parameters() if p.requires_grad], lr=1e-3)


def loss_of(model, x):
    return model(x, labels=x).loss


def descend(model, optimizer, x):
    optimizer.zero_grad()
    loss_of(model, x).backward()
    optimizer.step()


def train(model, optimizer, batches):
    """Returns the model's values after one step for each batch."""
    for x in batches:
        descend(model, optimizer, x)
    return vector(model)


def vector(model):
    """Returns all values of a model, as torch gathers them."""
    return torch.cat([(t.full_tensor() if hasattr(t, "full_tensor") else t).flatten() for t in model.state_dict().values()])


def in_group(size):
    """Makes a test run in all processes of a new group. It must not use subTest, whose failures would stay in these processes."""
    def decorate(test):
        @functools.wraps(test)
        def run(self):
            self.finish(self.start(size, test, self))
        return run
    return decorate


def _member(me, size, file, function, args):
    atexit._clear()
    os.environ["GLOO_SOCKET_IFNAME"] = socket.if_indextoname(1)
    dist.init_process_group("gloo", f"file://{file}", datetime.timedelta(seconds=300), world_size=size, rank=me)
    result = function(*args)
    if result is not None:
        torch.save(result, f"{file}-{me}")


@unittest.skipUnless(AVAILABLE, "NOT RUN: fully_shard needs current torch, and the model needs transformers")
class Groups(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)
        cls.nats = cls.cluster.nats
        importlib.import_module("torch.distributed.fsdp")
        adamw(llama())

    def start(self, size, function, *args):
        """Calls the function in the processes of a new group."""
        file = self.cluster.path(uuid.uuid4().hex)
        processes = [PROCESSES.Process(target=_member, args=(me, size, file, function, args), name=f"{file}-{me}") for me in range(size)]
        for p in processes:
            p.start()
            self.addCleanup(p.kill)
        return processes

    def finish(self, processes, code=0):
        """Waits for processes, and returns what their functions returned. With code=None they may end in any way."""
        running = list(processes)
        while running:
            ended = multiprocessing.connection.wait([p.sentinel for p in running], 400)
            self.assertTrue(ended, "the group hangs")
            for p in [p for p in running if p.sentinel in ended]:
                p.join()
                running.remove(p)
                self.assertIn(code, (None, p.exitcode))
        return [torch.load(p.name) for p in processes if os.path.exists(p.name)]

    def assert_same(self, a, b, within=0.0):
        self.assertLessEqual(float((a - b).abs().max()), within)

    def assert_refused(self, pattern, function, *args, **options):
        """All processes must raise the same line."""
        with self.assertRaisesRegex(ValueError, pattern) as caught:
            function(*args, **options)
        texts = [None] * dist.get_world_size()
        dist.all_gather_object(texts, str(caught.exception))
        self.assertEqual(set(texts), {str(caught.exception).splitlines()[0]})
