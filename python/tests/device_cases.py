"""Small trainings with the main features. Each takes a device, and returns numbers that test_device.py compares with the CPU's."""

import contextlib
import itertools
import tempfile

import torch
from torch import nn
from torch.nn import functional

import tributary
from evaluating import comparing_first, meet
from tensor_kinds import KINDS, Adapted, Flattened, codes

X = torch.randn(64, 8, generator=torch.Generator().manual_seed(0))
Y = (X[:, :3].sum(1) > 0).long()
DATA = torch.utils.data.TensorDataset(X, Y)
JOBS = (f"device-{i}" for i in itertools.count())
CASES = {}
NATIVE = {"encoding": "native", "chunk": 16}


def case(function):
    CASES[function.__name__] = function
    return function


def network(device, *middle):
    torch.manual_seed(0)
    return nn.Sequential(nn.Linear(8, 16, bias=False), *middle, nn.Tanh(), nn.Linear(16, 2)).to(device)


def values(model):
    return [x for t in model.state_dict().values() for x in t.cpu().float().flatten().tolist()]


def loss_of(model, x, y):
    weight = next(model.parameters())
    return functional.cross_entropy(model(x.to(weight.device, weight.dtype)), y.to(weight.device))


def adam(model, lr=0.05):
    return torch.optim.AdamW(model.parameters(), lr=lr, eps=1e-2, foreach=False)  # A small eps would amplify rounding errors.


def wrap(model, lr=0.05, **options):
    return tributary.wrap(model, adam(model, lr), next(JOBS), **{"steps": 4, "ranks": 2, **options})


def train(model, opt, batches=None, after=lambda: None):
    for x, y in opt.loader(DATA, 8, seed=0) if batches is None else batches:
        opt.zero_grad()
        loss_of(model, x, y).backward()
        opt.step()
        after()
    return values(model)


def draw(device):
    return tuple(torch.rand_like(torch.ones(2).to(device)).cpu().tolist())


@case
def three_jobs_that_are_never_closed(device):
    def run(lr):
        model = network(device)
        return train(model, wrap(model, lr))

    return [run(lr) for lr in (0.003, 0.02, 0.1)]


@case
def overlap_after_a_move(device):
    model = network("cpu")
    opt = wrap(model, overlap=True, settings={"chunk": 16})
    return train(model.to(device), opt)


@case
def epochs_with_batch_norm_and_a_loader_process(device):
    model = network(device, nn.BatchNorm1d(16))
    opt = wrap(model, clip=0.1)
    return [train(model, opt, batches) for _, batches in opt.epochs(DATA, 16, seed=0, num_workers=1, multiprocessing_context="fork")]


@case
def half_precision_weights(device):
    model = network(device).bfloat16()
    return train(model, wrap(model))


@case
def half_precision_in_its_own_type(device):
    model = network(device).bfloat16()
    return train(model, wrap(model, overlap=True, settings=NATIVE))


@case
def half_precision_in_bundles(device):
    model = network(device).bfloat16()
    return train(model, wrap(model, ranks=4, settings={**NATIVE, "bundle": 4, "bundle_parts": 2}))


@case
def half_precision_with_the_optimizer_in_the_worker(device):
    model = network(device).bfloat16()
    return train(model, wrap(model, rule="external", settings={**NATIVE, "bundle": 2}))


@case
def half_precision_with_a_scaler(device):
    model, kind = network(device), torch.device(device).type
    opt, scaler = wrap(model), torch.amp.GradScaler(kind, init_scale=256.0)
    for x, y in opt.loader(DATA, 8, seed=0):
        with torch.autocast(kind, torch.float16):
            loss = loss_of(model, x, y)
        opt.zero_grad()
        scaler.scale(loss).backward()
        scaler.step(opt)
        scaler.update()
    return values(model)


@case
def quantized_base(device):
    """One base is a tensor subclass, as those of torchao are. The other has integer buffers, as those of GPTQ do."""
    scale = torch.full((8, 1), 0.125).to(device)
    model = nn.Sequential(Adapted(KINDS["wrapper"]), Adapted((torch.clone, lambda t: t.float() / 8), as_buffer=True))
    model[0].adapter.to(device)
    model[0].base.weight = nn.Parameter(Flattened(codes(0).to(device), scale), requires_grad=False)
    model[1].to(device)
    opt = wrap(model)
    for x, y in opt.loader(DATA, 8, seed=0):
        opt.zero_grad()
        functional.cross_entropy(model(x.to(device)), y.to(device)).backward()
        opt.step()
    return [x for layer in model for x in values(layer.adapter)]


@case
def stored_average(device):
    model, average = network(device), network(device)
    train(model, wrap(model, store=average), after=lambda: average[0].weight.data.lerp_(model[0].weight.data, 0.5))
    return values(average)


@case
def saved_state_and_loaded_model(device):
    model, loaded = network(device), network(device)
    opt, plain = wrap(model), adam(loaded)
    train(model, opt)
    tributary.load(opt.job, loaded)
    plain.load_state_dict(opt.state_dict())
    return train(loaded, plain, [(X, Y)])


@case
def shadow(device):
    def look():
        with opt.shadow():
            seen.append(values(model))

    model, seen = network(device), []
    opt = wrap(model, settings={"optimizer": {"shadow": {"rate": 0.5}}})
    train(model, opt, after=look)
    return seen


@case
def closure(device):
    model = network(device)
    opt = wrap(model, rule="sam")
    for x, y in opt.loader(DATA, 8, seed=0):
        opt.step(lambda: loss_of(model, x, y))
    return values(model)


@case
def zeroth_order(device):
    model = network(device)
    opt = tributary.ZerothOrder(model, next(JOBS), lr=0.02, mu=0.05, steps=4)
    for x, y in opt.loader(DATA, 8, seed=0):
        opt.step(lambda: loss_of(model, x, y))
    return values(model)


@case
def diloco(device):
    def run(size, **options):
        model = network(device)
        sync = tributary.DiLoCo(model, adam(model), next(JOBS), every=2, steps=2, ranks=1, **options)
        result = train(model, sync.inner, sync.loader(DATA, seed=0, **{size: 8}))
        sync.close()
        return result

    return [run("batch_size", overlap=1), run("global_batch", fragments=2, overlap=0, settings={"chunk": 64})]


@case
def embedding_table(device):
    model = nn.ModuleList([network("cpu"), tributary.Embedding(dim=8)]).to(device)
    opt = wrap(model)
    for x, y in opt.loader(DATA, 8, seed=0):
        opt.zero_grad()
        loss_of(model[0], model[1]((3 * x[:, 0]).long().to(device)), y).backward()
        opt.step()
    return values(model[0])


@case
def built_in_loss(device):
    scores = X[:, :2].clone().to(device).requires_grad_()
    tributary.loss("ldr", threshold=0.2)(scores, Y.to(device)).backward()
    return (len(X) * scores.grad.cpu()).tolist()


@case
def federated_clients(device):
    def client(number):
        def fit(model, config):
            train(model.to(device), adam(model), [DATA[number::2]])
            return {"examples": 32}

        return tributary.TorchClient(network("cpu"), fit)

    with tempfile.TemporaryDirectory() as folder:
        result = tributary.simulate(client, dir=folder, federated={"clients": 2, "rounds": 2})
    return [x for array in result.arrays for x in array.flatten().tolist()]


def clients_in_processes(device, processes):
    """Returns the model of clients whose data are slices of one tensor on the device."""
    x, y = X.to(device), Y.to(device)
    parts = [(x[number::4], y[number::4]) for number in range(4)]
    kind = torch.device(device).type  # A process sees one GPU.

    def client(number):
        def fit(model, config):
            assert parts[number][0].device.type == kind
            train(model.to(kind), adam(model), [parts[number]])
            return {"examples": 16}

        return tributary.TorchClient(network("cpu"), fit)

    with tempfile.TemporaryDirectory() as folder:
        result = tributary.simulate(client, dir=folder, processes=processes, federated={"clients": 4, "rounds": 3})
    return [x for array in result.arrays for x in array.flatten().tolist()]


def divided_evaluation(device, index, job):
    """Runs in two processes. Returns the mean loss, and the indexes of the processes whose results it has.

    The second process sums a product in two halves, as another kernel would, and its losses are off by a 16-bit rounding.
    """
    def evaluate(batch):
        number, x, y = batch
        if number:  # Neither process may finish before the other has begun.
            meet(job, 2)
        halves = zip(x.to(device).chunk(1 + index, 1), model[0].weight.chunk(1 + index, 1))
        logits = model[1:](sum(functional.linear(*half) for half in halves))
        loss = functional.cross_entropy(logits, y.to(device))
        return loss * (1 + index * 2**-10), logits.argmax(1), float(index if number else 0)

    model = network(device)
    with contextlib.closing(tributary.wrap(model, adam(model), job, steps=2, ranks=2, settings={"workers": 2})) as opt:
        train(model, opt)
        with comparing_first(), torch.autocast("cpu", enabled=device == "cpu"):  # On a GPU, even float32 is allowed to differ.
            losses, _, indexes = zip(*opt.map(evaluate, [(i, X[i::8], Y[i::8]) for i in range(8)]))
    return float(sum(losses)) / 8, set(indexes[1:])


def draws_of_closures(device, **connection):
    """Returns how many different numbers the calls of a closure draw on the device, for two steps of SAM and of ZerothOrder."""
    def loss():
        drawn.add(draw(device))
        return loss_of(model, x, y)

    counts = []
    for kind, rule in (tributary.Optimizer, "sam"), (tributary.ZerothOrder, "sgd"):
        model = network(device)
        opt = kind(model, next(JOBS), rule=rule, lr=0.01, steps=2, **connection)
        for x, y in opt.loader(DATA, 8, seed=0):
            drawn = set()
            opt.step(loss)
            counts.append(len(drawn))
        opt.close()
    return counts
