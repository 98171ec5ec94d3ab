"""Writes small training scripts from a table of idioms, each once for plain torch and once for a job."""

import random

from habits import HABITS, RATE, Idiom

EPOCHS, SIZE, RANKS = 3, 4, 2

EMA = "model.ema = copy.deepcopy(model.head).requires_grad_(False)"
EMA_UPDATE = "for e, p in zip(model.ema.parameters(), model.head.parameters()): e.data.mul_(0.8).add_(p.data, alpha=0.2)"
CLAMP = "for p in trained: p.data.clamp_(-0.25, 0.25)"

TABLE = {
    "loop": {name: Idiom() for name in ("epochs", "epochs, drop_last", "epochs, in order", "loader", "loader, accumulation undeclared", "own")},
    "examples": {n: Idiom() for n in (48, 49, 59)},
    "accumulate": {n: Idiom() for n in (1, 2, 3)},
    "optimizer": {
        "sgd": Idiom(optimizer="inner = [optim.SGD(trained, lr=0.05, momentum=0.8, nesterov=True, weight_decay=0.01)]"),
        "adamw with groups": Idiom(optimizer="inner = [optim.AdamW([{'params': trained[:1], 'lr': 0.003}, {'params': trained[1:]}], lr=0.01, eps=1e-4)]"),
        "rmsprop": Idiom(optimizer="inner = [optim.RMSprop(trained, lr=0.003, eps=1e-4)]"),
        "two optimizers": Idiom(optimizer="inner = [optim.Adam(trained[:1], lr=0.01, eps=1e-4), optim.SGD(trained[1:], lr=0.05)]"),
        "two jobs": Idiom(model="model.critic = nn.Linear(6, 1); model.extra = lambda h: model.critic(h).pow(2).mean()",
                          optimizer="critic = optim.SGD(model.critic.parameters(), lr=0.1); trained = trained[:-2]; inner = [optim.SGD(trained, lr=0.05)]",
                          setup="job: critic = tributary.wrap(model.critic, critic, job + '-critic', recompute=False, **common)",
                          after_backward="job: critic.record(examples=sum(sizes[-ACCUMULATE:]))",
                          after_step="critic.step(); critic.zero_grad()"),
    },
    "scheduler": {
        "none": Idiom(),
        "per step": Idiom(setup="by_step = lr.CosineAnnealingLR(inner[0], steps)", after_step="by_step.step()"),
        "warm-up": Idiom(setup="by_step = lr.LambdaLR(inner[0], lambda i: min(1, (i + 1) / 4))", after_step="by_step.step()"),
        "per epoch": Idiom(setup="by_epoch = lr.StepLR(inner[0], 1, 0.5)", epoch_end="by_epoch.step()"),
        "before each epoch": Idiom(setup="by_epoch = lr.ExponentialLR(inner[0], 0.7)", epoch_start="by_epoch.step()"),
        "per step and per epoch": Idiom(setup="by_step, by_epoch = lr.ExponentialLR(inner[0], 0.95), lr.MultiStepLR(inner[0], [1, 2], 0.5)",
                                        after_step="by_step.step()", epoch_end="by_epoch.step()"),
        "plateau": Idiom(setup="plateau = lr.ReduceLROnPlateau(inner[0], factor=0.5, patience=0, threshold=0.9)", epoch_end="plateau.step(validate(model))"),
        "by hand": Idiom(epoch_start="inner[0].param_groups[0]['lr'] = 0.01 / (1 + epoch)"),
    },
    "clipping": {
        "none": Idiom(),
        "of the mean": Idiom(optimizer="options['clip'] = 0.3", before_step="torch: nn.utils.clip_grad_norm_(trained, 0.3)"),
        "in the loop": Idiom(before_step="nn.utils.clip_grad_norm_(trained, 0.3)"),
        "of values": Idiom(before_step="nn.utils.clip_grad_value_(trained, 0.1)"),
        "of weights": Idiom(optimizer="options['settings'] = {'optimizer': {'project': 'box -0.25 0.25'}}", after_step=CLAMP),
        "of weights, undeclared": Idiom(after_step=CLAMP),
    },
    "autocast": {"none": Idiom(), "off": Idiom(), "forward": Idiom(), "whole loop": Idiom()},
    "buffers": {
        "none": Idiom(),
        "batch norm": Idiom(model="model.norm = nn.BatchNorm1d(6)"),
        "assigned anew": Idiom(model="model.norm = Centre(torch.zeros(6))"),
        "dropout": Idiom(model="model.norm = nn.Dropout(0.3)"),
        "set for each epoch": Idiom(epoch_start="model.temperature.fill_(1 + epoch / 4)"),
        "shaped by the first pass": Idiom(model="model.norm = Centre(None)", refused="buffer-changes"),
    },
    "freezing": {
        "none": Idiom(),
        "a layer": Idiom(model="model.body.requires_grad_(False)"),
        "average, stored": Idiom(model=EMA, optimizer="options['store'] = model.ema", after_step=EMA_UPDATE),
        "teacher, stored": Idiom(model=EMA + "; model.teaches = True", optimizer="options['store'] = model.ema", after_step=EMA_UPDATE),
        "average": Idiom(model=EMA, after_step=EMA_UPDATE, refused="frozen-changes"),
    },
    "saving": {
        "none": Idiom(),
        "whole model": Idiom(after_step="torch.save(model.head, io.BytesIO())"),
        "checkpoint": Idiom(epoch_end="if leads(): torch.save([model.state_dict(), opt.state_dict()], io.BytesIO())"),
        "reloaded": Idiom(epoch_end="model.load_state_dict(copy.deepcopy(model.state_dict()))"),
    },
    "stopping": {
        "none": Idiom(),
        "never": Idiom(epoch_end="if leads() and validate(model) < 0: stop()"),
        "by the leader": Idiom(epoch_end="if leads() and epoch >= 1: stop()"),
        "at a step": Idiom(after_step="if version() >= 4: stop()"),
    },
    "zero_grad": {"none": Idiom(after_step="opt.zero_grad(set_to_none=True)"), "zeros": Idiom(after_step="opt.zero_grad(set_to_none=False)")},
}

# Loops whose state a restart loses. Where the state is called `kept`, store=kept mends the loop.
HIDDEN = {
    "annealed input": Idiom(model="kept = State(n=0)", before_forward="kept.n += 1; x = x * (1 + kept.n / 20)"),
    "every other step": Idiom(model="kept = State(n=0)", before_forward="x = -x if kept.n % 2 else x", after_step="kept.n += 1"),
    "switch at an epoch": Idiom(model="kept = State(gain=1)", epoch_start="if epoch == 1: kept.gain = 2", before_forward="x = x * kept.gain"),
    "decay per epoch": Idiom(model="kept = State(gain=1.0)", epoch_end="kept.gain *= 0.8", before_forward="x = x * kept.gain"),
    "weight from validation": Idiom(model="kept = State(loss=1.0)", epoch_end="kept.loss = validate(model)", before_forward="x = x * kept.loss"),
    "counted warm-up": Idiom(model="kept = State(n=0)", before_forward=f"kept.n += 1; {RATE} = 0.002 * kept.n"),
    "scheduler out of sight": Idiom(optimizer="kept = lr.MultiStepLR(inner[0], [3, 14], 0.5); gc.freeze()", after_step="kept.step()"),
    "plateau and decay": Idiom(optimizer="kept = [lr.ExponentialLR(inner[0], 0.95), lr.ReduceLROnPlateau(inner[0], patience=0, threshold=0.9)]",
                               after_step="kept[0].step()", epoch_end="kept[1].step(validate(model))"),
    "memory bank": Idiom(model="kept = torch.zeros(3, 4)", before_forward="kept.copy_(kept.roll(1, 0)); kept[0] = x[0]; x = x - kept.mean(0)"),
    "running scale": Idiom(model="kept = torch.ones(())", before_forward="x = x / kept.lerp_(x.abs().max(), 0.1)"),
    "teacher beside the model": Idiom(model="kept = copy.deepcopy(model.head); model.extra = lambda h: (model.head(h) - kept(h).detach()).pow(2).mean()",
                                      after_step="kept.weight.data.lerp_(model.head.weight.data, 0.2)"),
    "anchor per epoch": Idiom(model="kept = torch.zeros(2, 6); model.extra = lambda h: (model.head.weight - kept).pow(2).sum()",
                              epoch_end="kept.copy_(model.head.weight.data)"),
    "normalizer beside the model": Idiom(model="kept = Centre(torch.zeros(4))", before_forward="x = kept(x)"),
    "rate from the position": Idiom(before_forward=f"{RATE} = 0.05 / (epoch + i / len(batches))"),
    "own generator": Idiom(setup="own = torch.Generator().manual_seed(1)", before_forward="x = x + torch.randn(4, generator=own)"),
    "unseeded split": Idiom(setup="data = torch.utils.data.Subset(data, random.Random().sample(range(48), 48))",
                            optimizer="options['allow'] = ['other-data']"),
    "second loader": Idiom(setup="other = itertools.cycle(data.tensors[0])", before_forward="x = x + next(other)"),
    "carried hidden state": Idiom(setup="hidden = 0", before_forward="x = hidden = x + hidden / 2"),
    "left in eval mode": Idiom(model="model.norm = nn.BatchNorm1d(6)", epoch_end="model.eval()"),
    "switch that comes later": Idiom(setup="n = 0", before_forward="n += 1; x = x * (1 + (n > 16))"),
}
PLAIN = {kind: next(iter(of)) for kind, of in TABLE.items()}  # the script to which they are added

DECAY = "inner[0].param_groups[0]['weight_decay']"
ONE_CYCLE = "lr.OneCycleLR(inner[0], 0.02, total_steps=steps + 1)"

# Loops that change more than the rate. They are not drawn: test_overrides.py adds each to the plain script, with each optimizer.
SCHEDULES = {
    "one cycle": Idiom(setup=f"cycle = {ONE_CYCLE}", after_step="cycle.step()"),
    "one cycle, stored": Idiom(optimizer=f"options['store'] = cycle = {ONE_CYCLE}", after_step="cycle.step()"),
    "cyclic per epoch": Idiom(setup="cycle = lr.CyclicLR(inner[0], 0.002, 0.02, 2)", epoch_end="cycle.step()"),
    "rising decay": Idiom(before_forward=f"{DECAY} = 0.04 + version() / 20"),
    "decay per epoch beside a scheduler": Idiom(setup="by_epoch = lr.StepLR(inner[0], 1, 0.5)", epoch_start=f"{DECAY} = epoch / 4",
                                                epoch_end="by_epoch.step()"),
}
SCHEDULED_OPTIMIZERS = {
    "sgd": TABLE["optimizer"]["sgd"].optimizer,
    "adam": "inner = [optim.Adam(trained, lr=0.01, eps=1e-4)]",
    "adamw": TABLE["optimizer"]["adamw with groups"].optimizer,
    "rmsprop": "inner = [optim.RMSprop(trained, lr=0.003, eps=1e-2, momentum=0.5)]",
}
OF_TIMM = {
    "lion": Idiom(optimizer="from timm_optimizers import Lion; inner = [Lion(trained, lr=0.003, weight_decay=0.1)]"),
    "lamb": Idiom(optimizer="from timm_optimizers import Lamb; inner = [Lamb([{'params': trained[:2]}, {'params': trained[2:], 'weight_decay': 0}], lr=0.01)]"),
}
LATE_LAYER = Idiom(optimizer=SCHEDULED_OPTIMIZERS["adam"], after_backward="if version() < 10: model.head.weight.grad = None")

# Loops that set rates by hand beside a scheduler. Like the tables below, they are not drawn, so that seeds keep their scripts.
WARM_UP = f"if version() < 10: {RATE} = 0.005 * (version() + 1)"
BY_HAND = {
    "warm-up": Idiom(setup="by_epoch = lr.LambdaLR(inner[0], lambda epoch: 0.5**epoch)", before_forward=WARM_UP, epoch_end="by_epoch.step()"),
    "warm-up, then a decay of its rate": Idiom(setup="by_step = lr.ExponentialLR(inner[0], 0.9)", before_forward=WARM_UP, after_step="by_step.step()"),
    "one epoch by hand": Idiom(setup="by_epoch = lr.StepLR(inner[0], 1, 0.5)", epoch_start=f"if epoch == 1: {RATE} = 0.04", epoch_end="by_epoch.step()"),
    "momentum beside a cycle": SCHEDULES["one cycle"]._replace(before_forward="if version() < 10: inner[0].param_groups[0]['momentum'] = version() / 20 + 0.1"),
}

# Loops that are sound in a process that stays, to which test_differential.py adds a leader that dies in its validation.
AT_EPOCH_END = {
    **TABLE["scheduler"],
    "decay by hand": Idiom(epoch_end=f"{RATE} *= 0.5"),
    "stop by the leader": TABLE["stopping"]["by the leader"],
    "stop by all": Idiom(epoch_end="if epoch == 2: stop()"),
    "teacher": TABLE["freezing"]["teacher, stored"],
    "batch norm": TABLE["buffers"]["batch norm"],
    "stored decay": HIDDEN["decay per epoch"]._replace(optimizer="options['store'] = kept"),
    "stored anchor": HIDDEN["anchor per epoch"]._replace(optimizer="options['store'] = kept"),
}

# Lines of scripts for DDP that depend on the number of processes. test_world.py has the script around them.
WORLD = "(dist.get_world_size() if dist.is_initialized() else 1)"
SIZED = {
    "global batch": Idiom(model=f"batch = 8 // {WORLD}", says="use tributary.world_size() where"),
    "scaled rate": Idiom(model=f"rate *= {WORLD}", says="use tributary.world_size() where"),
    "collective": Idiom(model="from centring import centre", before_forward="x = centre(x)", says="collectives reach"),
    "len(loader)": Idiom(setup="by_step = lr.CosineAnnealingLR(opt, 2 * len(loader))", after_step="by_step.step()", says="len(loader) is"),
    "warm-up": BY_HAND["warm-up"],
}
CENTRING = """import torch.distributed as dist
def centre(x):
    total = x.sum(0)
    if dist.is_initialized():
        dist.all_reduce(total)
    return x - total / 8
"""

SCRIPT = """
torch.manual_seed(0)
model, options = Net(), {{}}
{model}
trained = [p for p in model.parameters() if p.requires_grad]
{optimizer}
job: opt = tributary.wrap(model, inner, job, **{{**common, **options, 'settings': {{**common['settings'], **options.get('settings', {{}})}}}})
job: leads, version, stop = lambda: opt.leads, lambda: opt.version, opt.stop
torch: opt = Together(inner)
torch: leads, version, stop = lambda: True, lambda: opt.version, opt.stop
{setup}
job: with torch.autocast('cpu', enabled={whole}):
torch: with torch.autocast('cpu', enabled={whole}, cache_enabled=False):
    job: for epoch, batches in {epochs}:
    torch: for epoch, batches in replay(opt):
        {epoch_start}
        job: for i, (x, y) in enumerate(watched(opt, batches), 1):
        torch: for ranks in batches:
            torch: for i, (x, y) in data_parallel(model, ranks):
                {before_forward}
                with torch.autocast('cpu', enabled={forward}, cache_enabled=torch.is_autocast_cache_enabled()):
                    loss = model(x, y) / {accumulate}
                loss.backward()
                if i % {accumulate}: continue
                {after_backward}
            {before_step}
            job: may_die(opt, 'before')
            opt.step()
            job: may_die(opt, 'after')
            {after_step}
        {epoch_end}
{end}
"""

TENTH = "if leads() and version() in (10, 12, 18): save(version(), {})"  # Step 12 begins an epoch.
BEST = "if leads() and SCORES[epoch] > {0}: {0} = SCORES[epoch]; save('best', [epoch, *model.parameters()])"
SCHEDULERS = "by_step, by_epoch = lr.ExponentialLR(inner[0], 0.95), lr.StepLR(inner[0], 1, 0.5)"
SCHEDULED = Idiom(after_step="by_step.step()\n" + TENTH.format(f"[by_step.last_epoch, by_epoch.last_epoch, {RATE}]"), epoch_end="by_epoch.step()")


def averaged(form):
    return Idiom(optimizer=f"kept = options['store'] = keepers.{form}(model)", after_step="kept.update()\n" + TENTH.format("kept.values()"))


# The forms of state in store=. What these scripts save() must depend on neither processes nor kills.
STATES = {
    "large object": averaged("Average"),
    "object whose state_dict has copies": averaged("CopiedAverage"),
    "object without state_dict": averaged("PlainAverage"),
    "object that replaces its tensors": averaged("ReplacedAverage"),
    "object around a module": averaged("AverageWithModule"),
    "module with counters": averaged("CountingModule"),
    "dictionary": Idiom(optimizer="kept = options['store'] = {'best': 0.0, 'n': 0, 'led': 0, 'mean': torch.zeros(2)}", epoch_end=BEST.format("kept['best']"),
                        after_step="kept['n'] += 1; kept['mean'] = (kept['mean'] + model.head.bias.data) / 2\n"
                                   "if leads(): kept['led'] += 1\n" + TENTH.format("kept.values()")),
    "small object": Idiom(optimizer="kept = options['store'] = State(best=0.0, n=0)", epoch_end=BEST.format("kept.best"),
                          after_step="kept.n += 1\n" + TENTH.format("[kept.best, kept.n]")),
    "saver": Idiom(optimizer="kept = options['store'] = keepers.Saver(model, inner[0])", after_step=TENTH.format("[len(kept.files)]"),
                   epoch_end="if leads() and kept.is_best(epoch): save('best', [epoch, *model.parameters()])"),
    "stored schedulers": SCHEDULED._replace(optimizer=f"options['store'] = {SCHEDULERS}"),
    "schedulers that the job finds": SCHEDULED._replace(setup=SCHEDULERS),
}

# The arguments of a DataLoader that the script passes in place of its data set. `d` is torch.utils.data.
LOADERS = {
    name: Idiom(setup=f"d = torch.utils.data; data = d.DataLoader(data, {arguments})") for name, arguments in {
        "weighted": "4, sampler=d.WeightedRandomSampler(range(1, 49), 48)",
        "plain": "4",
        "shuffled, with a worker": "4, shuffle=True, num_workers=1",
        "distributed": "4, sampler=d.DistributedSampler(data, 2, 1)",
        "distributed in batches": "batch_sampler=d.BatchSampler(d.DistributedSampler(data, 2, 1), 4, True)",
        "sampler with a generator": "4, sampler=d.SubsetRandomSampler(range(48), torch.Generator().manual_seed(3))",
        "list of batches": "batch_sampler=[list(range(i, 48, 12)) for i in range(12)]",
    }.items()
}

LOOPS = {
    "epochs": "opt.epochs(data, {size}, seed=5, accumulate={accumulate})",
    "epochs, drop_last": "opt.epochs(data, {size}, seed=5, accumulate={accumulate}, drop_last=True)",
    "epochs, in order": "opt.epochs(data, {size}, seed=5, accumulate={accumulate}, shuffle=False)",
    "loader": "[(0, opt.loader(data, {size}, seed=5, accumulate={accumulate}))]",
    "loader, accumulation undeclared": "[(0, opt.loader(data, {size}, seed=5))]",
    "own": "[(0, own_batches(opt, data, {accumulate}))]",
}


def idiom_of(kind, name):
    return {**TABLE, **HABITS}[kind][name]


def fits(names):
    """Reports whether some idioms make a script."""
    idioms = [idiom_of(kind, name) for kind, name in names.items()]
    if not names["loop"].startswith("epochs") and any(idiom.epoch_start or idiom.epoch_end for idiom in idioms):
        return False
    return all(names[kind] in allowed for idiom in idioms for kind, allowed in idiom.needs.items())


def draw(seed):
    """Returns the name of one idiom of each kind. Idioms that may be refused are drawn less often."""
    rng = random.Random(seed)
    loop = rng.choice(list(LOOPS))

    def choose(of):
        return rng.choices(list(of), [0.07 if idiom.refused else 1 for idiom in of.values()])[0]

    while not fits(names := {**{kind: choose(of) for kind, of in TABLE.items()}, "loop": loop}):
        pass
    for kind, of in HABITS.items():
        while not fits(names := {**names, kind: choose(of)}):
            pass
    return names


def script(names, side, more=Idiom()):
    """Returns the source of a script. `side` is `job` or `torch`."""
    idioms, accumulate = [idiom_of(kind, name) for kind, name in names.items()] + [more], names["accumulate"]
    epochs = LOOPS[names["loop"]].format(size=SIZE, accumulate=accumulate)
    fields = {"accumulate": accumulate, "epochs": epochs.replace(", seed=5", "") if names.get("seeding") == "loader without a seed" else epochs,
              "whole": names["autocast"] == "whole loop", "forward": names["autocast"] in ("forward", "whole loop")}
    lines = []
    for template in SCRIPT.splitlines():
        indent, place = template[:-len(template.lstrip())], template.strip().strip("{}")
        if side == "job" and len(indent) > 12:  # a job's loop has no loop over ranks
            indent = indent[4:]
        is_place = place in Idiom._fields
        texts = [line for idiom in idioms for line in getattr(idiom, place).splitlines()] if is_place else [template.strip().format(**fields)]
        for text in texts:
            only, _, rest = text.partition(": ")
            if only not in ("job", "torch") or only == side:
                lines.append(indent + (rest if only == side else text))
    if names.get("scope") == "function":
        lines = ["def main():", "    global data, epoch, model, opt", *(f"    {line}" for line in lines), "main()"]
    return "\n".join(line for line in lines if line.strip())
