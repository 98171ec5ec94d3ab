"""The state of objects travels as a tree and bytes, from one set of objects to another."""

import collections
import dataclasses
import enum
import json
import random
import subprocess
import threading
import unittest

import numpy as np
import torch

from tributary._wrap.group_options import GroupOptions
from tributary._wrap.object_loader import Loader
from tributary._wrap.object_state import Description, Surroundings

Pair = collections.namedtuple("Pair", "first second")


class Mode(enum.Enum):
    COLD = 1
    WARM = 2


@dataclasses.dataclass
class Helper:
    value: object

    def __post_init__(self):
        made.append(self)


class Slotted:
    __slots__ = ("value", "unset")


class Dropped:
    def __del__(self):
        pass


class Stepper:
    """Stands for an optimizer. `state` is whatever step() has made."""

    def __init__(self):
        self.model = torch.nn.Linear(3, 2)
        self.shared = self.alias = {"buffer": torch.zeros(4)}
        self.rules = [torch.sign, torch.tanh]
        self.param_groups = []
        self.state = None

    def step(self):
        pass


made = []


class Process:
    def __init__(self):
        self.root = Stepper()
        self.around = Surroundings(self.root.model, [])
        self.describe()

    def describe(self):
        return Description(self.root, self.around)

    def take(self, description, ranks=3, change=lambda tree: None):
        tree = json.loads(json.dumps(description.tree))
        change(tree)
        loader = Loader(tree, self.around, 1 << 20)
        for rank in range(ranks):
            lo, hi = description.memory.bounds(rank, ranks)
            share = torch.empty(hi - lo, dtype=torch.uint8)
            description.memory.read(rank, ranks, share)
            loader.memory.write(rank, ranks, share)
        assert loader.load(self.root) is self.root
        return self.root.state


class SteadyState(unittest.TestCase):
    """A description that is reused equals a new one, whatever has happened to the state."""

    CHANGES = {
        "values": lambda root: root.state[3]["m"].add_(1),
        "number": lambda root: root.state[3].update(step=True),
        "tensor": lambda root: root.state[3].update(m=torch.ones(2, 3)),
        "memory": lambda root: setattr(root.state[3]["m"], "data", torch.ones(2, 3)),
        "type": lambda root: setattr(root.state[3]["m"], "data", root.state[3]["m"].view(torch.int32)),
        "strides": lambda root: root.state[3]["m"].t_(),
        "size": lambda root: root.state[3]["m"].resize_(50).zero_(),
        "attribute": lambda root: setattr(root.state[3]["m"], "note", 1),
        "gradient": lambda root: root.state[3]["m"].requires_grad_(),
        "list": lambda root: root.state[3]["history"].append(1),
        "key": lambda root: root.state[3].update(other=root.state[3].pop("history")),
        "entry": lambda root: root.state.pop(3),
        "earlier tensor": lambda root: root.shared.update(more=torch.ones(1)),
        "earlier alias": lambda root: root.shared.update(buffer=root.state[3]["m"]),
        "earlier view": lambda root: root.shared.update(buffer=root.state[3]["m"][0]),
        "later alias": lambda root: setattr(root, "last", root.state[3]["m"]),
        "parameter": lambda root: setattr(root.model.bias, "data", root.state[3]["m"][0, :2]),
    }

    def contents(self, description):
        data = torch.empty(description.memory.bounds(0, 1)[1], dtype=torch.uint8)
        description.memory.read(0, 1, data)
        self.assertEqual(json.loads(description.text()), json.loads(json.dumps(description.tree)))
        return description.text(), data.tolist(), list(map(id, description.values))

    def test_changes(self):
        for name, change in self.CHANGES.items():
            with self.subTest(name):
                process = Process()
                process.root.state = {i: {"m": torch.randn(2, 3), "step": 1, "history": []} for i in range(20)}
                nodes = [process.describe().tree["root"]["fields"]["state"] for _ in range(3)]
                self.assertIs(nodes[2], nodes[1])
                change(process.root)
                reused = self.contents(process.describe())
                process.around.kept = {}
                self.assertEqual(reused, self.contents(process.describe()))

    def test_a_state_that_is_replaced_in_each_step_is_not_kept_alive(self):
        process = Process()
        process.root.state = {i: torch.zeros(2) for i in range(20)}
        for _ in range(4):
            process.root.state[0] = process.root.state[0] + 1
            process.describe()
            self.assertEqual(process.around.kept, {})


class Travels(unittest.TestCase):
    def setUp(self):
        self.source, self.target = Process(), Process()

    def send(self, state):
        self.source.root.state = state
        description = self.source.describe()
        self.assertEqual(description.omitted, [])
        return self.target.take(description)

    def test_values_keep_their_types(self):
        values = [None, True, 2**70, -0.0, float("inf"), "é", b"\xff", 1j, np.float32(0.1), torch.bfloat16, torch.Size([2]), Mode.WARM,
                  (1, [2]), Pair(1, 2), {1, 2}, frozenset([3]), {(1, 2): 3}, collections.OrderedDict(b=1, a=2), collections.Counter("aab"),
                  collections.deque([1], 4), collections.defaultdict(list, a=[1]), torch.device("cpu"), np.arange(6.0).reshape(2, 3).T]
        self.assertEqual(repr(self.send(values)), repr(values))

    def test_tensors_keep_their_bits_and_strides(self):
        x = torch.randn(5, 4)
        tensors = [x.T, x[1:, ::2], x.bfloat16(), x > 0, x.to(torch.int8), torch.tensor(3), torch.empty(0, 2), torch.ones(1).expand(3),
                   torch.complex(x, x).conj(), torch.nn.Parameter(x.double()), x.relu().to_sparse()]
        for want, got in zip(tensors, self.send(tensors)):
            torch.testing.assert_close(got, want, rtol=0, atol=0, check_stride=not want.is_sparse)
            self.assertEqual((type(got), got.requires_grad), (type(want), want.requires_grad))

    def test_what_was_shared_is_shared(self):
        flat = torch.zeros(6)
        cycle = []
        cycle.append(cycle)
        weight = self.source.root.model.weight
        got = self.send([flat, flat[2:4], cycle, weight, weight.data[1], {id(weight): 1}])
        got[0] += 1
        got[4] += 1
        own = self.target.root.model.weight
        self.assertEqual((got[1].tolist(), got[4].tolist(), got[5]), ([1, 1], own[1].tolist(), {id(own): 1}))
        self.assertIs(got[2][0], got[2])
        self.assertIs(got[3], own)

    def test_containers_and_tensors_are_filled_in_place(self):
        shared = self.target.root.shared
        buffer = shared["buffer"]
        shared["later"] = self.target.root.later = 1
        self.source.root.shared["buffer"] += 2
        self.send(None)
        self.assertIs(self.target.root.alias, shared)
        self.assertIs(shared["buffer"], buffer)
        self.assertEqual((list(shared), buffer.tolist(), hasattr(self.target.root, "later")), (["buffer"], [2] * 4, False))

    def test_what_is_no_longer_shared_is_separate(self):
        self.target.root.state = [torch.zeros(2)] * 2 + [self.target.root.model.bias.data]
        bias = self.target.root.model.bias.tolist()
        self.source.root.alias = {}
        got = self.send([torch.full((2,), float(i)) for i in range(3)])
        self.assertEqual([x.tolist() for x in got], [[0, 0], [1, 1], [2, 2]])
        self.assertEqual((self.target.root.model.bias.tolist(), self.target.root.alias, len(self.target.root.shared)), (bias, {}, 1))

    def test_generators(self):
        generators = [torch.Generator().manual_seed(1), random.Random(2), np.random.RandomState(3), np.random.default_rng(4)]

        def draw(of):
            return [float(torch.rand((), generator=of[0])), of[1].gauss(0, 1), of[2].randn(), of[3].random()]

        draw(generators)
        self.assertEqual(draw(self.send(generators)), draw(generators))

    def test_helpers_are_created_without_their_code(self):
        slotted = Slotted()
        slotted.value = 5
        helper = Helper(slotted)
        made.clear()
        got = self.send(helper)
        self.assertEqual((type(got), got.value.value, hasattr(got.value, "unset"), made), (Helper, 5, False, []))

    def test_code_that_the_object_began_with(self):
        self.assertIs(self.send(self.source.root.rules[1]), torch.tanh)

    def test_what_cannot_travel_is_named(self):
        self.source.root.state = {"lock": threading.Lock(), "code": lambda: 0, "foreign": json.JSONDecoder(), "dropped": Dropped(), "n": 1}
        description = self.source.describe()
        self.assertEqual(description.omitted, [f"Stepper.state (a {kind})" for kind in ("lock", "function", "JSONDecoder", "Dropped")])
        self.assertEqual(self.target.take(description), {"n": 1})

    def test_other_classes_are_not_created(self):
        self.source.root.state = Helper(1)
        for name in (f"{subprocess.__name__}:Popen", f"{__name__}:subprocess.CompletedProcess", f"{__name__}:Dropped", f"{__name__}:made",
                     "not_imported:Helper", "torch.hub:tqdm", "builtins:bytearray"):
            with self.subTest(name), self.assertRaisesRegex(ValueError, "cannot have"):
                self.target.take(self.source.describe(), change=lambda tree: tree["root"]["fields"]["state"].update({"class": name}))

    def test_sizes_are_checked(self):
        self.source.root.state = torch.zeros(4)
        with self.assertRaisesRegex(ValueError, "fewer bytes"):
            self.target.take(self.source.describe(), change=lambda tree: tree["storages"].append([1 << 40, None]))
        with self.assertRaises(RuntimeError):
            self.target.take(self.source.describe(), change=lambda tree: tree["root"]["fields"]["state"].update(view=[[5], [1], 0]))


class Groups(unittest.TestCase):
    def test_keys_that_step_changes_are_state(self):
        cpu = torch.device("cpu")
        group = {"params": [], "lr": 1.0, "d": 0.5}
        options = GroupOptions([group])
        early = options.state()
        with options.stepping([{**options.texts()[0], "lr": "2.0"}], cpu):
            self.assertEqual(group["lr"], 2.0)
            group.update(d=3.0, k=1)
        self.assertEqual(group, {"params": [], "lr": 1.0, "d": 3.0, "k": 1})

        other = {"params": [], "lr": 7.0, "d": 0.5}
        GroupOptions([other]).load(options.state(), cpu)
        self.assertEqual(other, {"params": [], "lr": 7.0, "d": 3.0, "k": 1})
        options.load(early, cpu)
        self.assertEqual(group, {"params": [], "lr": 1.0, "d": 0.5})


if __name__ == "__main__":
    unittest.main()
