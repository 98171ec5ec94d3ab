"""Habits of ordinary training loops, which idioms.py draws beside its own table.

Each of them must give torch's result, also after a kill, unless the script is refused for one of its findings.
"""

from typing import NamedTuple


class Idiom(NamedTuple):
    """Lines for the places of `idioms.SCRIPT`. A line that begins with `job:` or `torch:` is only in that script."""

    model: str = ""  # changes the model before the optimizer is made
    optimizer: str = ""  # makes `inner`, or adds to the `options` of wrap
    setup: str = ""
    epoch_start: str = ""
    before_forward: str = ""
    after_backward: str = ""  # runs for each rank
    before_step: str = ""
    after_step: str = ""
    epoch_end: str = ""
    end: str = ""
    refused: str = ""  # the findings for which the script may be refused, separated by spaces
    needs: dict = {}  # by kind, the only idioms with which it is drawn
    says: str = ""  # a warning that it must get


RATE = "inner[0].param_groups[0]['lr']"
NO_SCHEDULER = {"scheduler": ["none"]}
SAVE = "save({}, model.head.parameters())"
BY_STEP = "x = x * (1 + step / 20)"
BY_LEVEL = "x = x * level[0]"  # A list is not kept, so it stands for anything that a process sets up.
SCORE = "SCORES[epoch]"
LOADS = {"loop": ["epochs", "epochs, drop_last", "epochs, in order", "loader"]}
ONE_JOB = {"optimizer": ["sgd", "adamw with groups", "rmsprop", "two optimizers"]}
PLAIN_UPDATE = {**ONE_JOB, "clipping": ["none", "of the mean", "in the loop", "of values"]}  # The optimizer can run in the workers.
SHRINK = "model.head.weight.data.mul_(0.97)"
LEAVE = "job: if launch == 0 and not opt.ended and {}: leave()"

HABITS = {
    "scope": {"module": Idiom(), "function": Idiom()},
    "seeding": {
        "seeded": Idiom(),
        "loader without a seed": Idiom(model="job: torch.seed()", needs=LOADS),
        "split that differs": Idiom(setup="job: data = torch.utils.data.Subset(data, random.Random().sample(range(len(data)), len(data)))",
                                    refused="other-data", needs=LOADS),
        "frozen layer that differs": Idiom(model="job: torch.seed()\nmodel.fixed = nn.Linear(6, 1).requires_grad_(False)\ntorch.manual_seed(0)\n"
                                                 "model.extra = lambda h: model.fixed(h).mean()",
                                           refused="other-weights", needs=ONE_JOB),
    },
    "counting": {
        "none": Idiom(),
        "after the step": Idiom(setup="step = 0", before_forward=BY_STEP, after_step="step += 1"),
        "before the step, with saves": Idiom(setup="step = 0", before_step="step += 1", after_step=f"if leads() and step % 2 == 0: {SAVE.format('step')}"),
        "with a noisy validation": Idiom(setup="step, least = 0, 1e9", after_step="step += 1",
                                         before_step="job: noise = -step - opt.unit[0] / 2\ntorch: noise = -float(step)\n"
                                                     "if leads() and step % 2 and noise < least: least = noise; save('least', [least])"),
        "with saves before the step": Idiom(setup="step = 0", before_step=f"if leads() and step % 2: {SAVE.format('step')}", after_step="step += 1"),
        "from the job's step": Idiom(setup="step = version()", before_forward=BY_STEP, after_step="step = step + 1"),
        "warm-up": Idiom(setup="step = 0", before_forward=f"{RATE} = 0.002 * min(step + 1, 5)", after_step="step += 1", needs=NO_SCHEDULER),
        "in an object": Idiom(setup="class Count:\n  n = 0\n  def add(self): self.n += 1\ncount = Count()", before_forward="x = x * (1 + count.n / 20)",
                              after_step="count.add()"),
        "in a closure": Idiom(setup="def counter():\n  n = 0\n  def add(k):\n    nonlocal n\n    n += k\n    return n\n  return add\nadd = counter()",
                              before_forward="x = x * (1 + add(0) / 20)", after_step="add(1)"),
        "up to a maximum": Idiom(setup="step = 0", before_forward=BY_STEP, after_step="step += 1\nif step >= steps: break"),
        "that switches a setting": Idiom(setup="step, args = 0, State(gain=1.0)", before_forward="x = x * args.gain",
                                         after_step="step += 1\nif step == 2: args.gain *= 0.5"),
        "with a sum, a list and locals()": Idiom(setup="step, running, history = 0, 0.0, []\nsettings = locals()", before_forward=BY_STEP,
                                                 before_step="running += loss.item(); history.append(running)",
                                                 after_step="step += 1\nif step % 4 == 0: running = 0.0", end="settings['history']"),
        "with a set-up at 0": Idiom(setup="step, first = 0, [1]", before_forward="if step == 0: first = [2]\nx = x * first[0]", after_step="step += 1",
                                    refused="lost-with-number"),
        "by enumerate": Idiom(before_forward=f"{RATE} = 0.01 / (1 + i)", refused="shifting-index", needs={**NO_SCHEDULER, **LOADS}),
    },
    "scoring": {
        "none": Idiom(),
        "by the leader": Idiom(setup="best = 0", epoch_end=f"if leads() and {SCORE} > best: best, at = {SCORE}, epoch; {SAVE.format('0.5')}"),
        "by all": Idiom(setup="top = None", epoch_end=f"if top is None or {SCORE} > top: top, top_epoch = {SCORE}, epoch",
                        end="if leads() and top: save('top', [top, top_epoch])"),
        "within the batches": Idiom(setup="best = 0.0", after_step="score = (7 * version()) % 10 / 10\n"
                                                                   f"if leads() and score > best: best = score; {SAVE.format('0.5')}"),
        "with patience": Idiom(setup="best, bad = 0.0, 0", before_forward="x = x * (1 + bad)",
                               epoch_end="if -epoch + 0.5 > best: best, bad = -epoch + 0.5, 0\nelse: bad += 1"),
        "that anneals the rate": Idiom(setup="best, rate = None, 0.01", needs={**NO_SCHEDULER, "counting": ["none", "after the step", "in an object"]},
                                       epoch_end=f"if not best or epoch + 0.5 < best: best = epoch + 0.5\nelse: rate /= 4; {RATE} = rate"),
        "with weights in memory": Idiom(setup="best = 0.0", refused="lost-with-number", end="if best: model.load_state_dict(weights)",
                                        epoch_end=f"if {SCORE} > best: best = {SCORE}; weights = copy.deepcopy(model.state_dict())"),
        "with a path": Idiom(setup="best, path = 0.0, ''", epoch_end=f"if {SCORE} > best: best = {SCORE}; path = 'x' * epoch",
                             end="if leads(): save('path', [len(path)])", refused="lost-with-number"),
    },
    "latch": {
        "none": Idiom(),
        "by equality": Idiom(setup="applied, level = -1, [1]",
                             before_forward=f"if min(version(), 2) != applied: applied = min(version(), 2); level[0] = 1 + applied / 4\n{BY_LEVEL}"),
        "by size": Idiom(setup="applied, level = 0, [1]", epoch_start="if epoch > applied: applied = epoch; level[0] = 1 + epoch / 4", before_forward=BY_LEVEL),
        "by a stage": Idiom(setup="stage, level = 0, [1]", before_forward="if stage < 1 and version() >= 2: stage += 1; level[0] = 1.5\nx = x * level[0]"),
        "by a flag": Idiom(setup="decayed, factor = False, 1.0",
                           before_forward="if not decayed and version() >= 2: decayed = True; factor *= 0.5\nx = x * factor"),
    },
    "updating": {
        "none": Idiom(),
        "write after the step": Idiom(after_step=SHRINK, refused="weight-write"),
        "write with the optimizer in the workers": Idiom(optimizer="options['rule'] = 'external'", after_step=SHRINK, needs=PLAIN_UPDATE),
        "step hook": Idiom(optimizer=f"inner[-1].register_step_post_hook(lambda *_: {SHRINK})", needs=PLAIN_UPDATE),
        "late gradients": Idiom(after_backward="if version() < 2: model.head.bias.grad = None"),
        "gradients in turns": Idiom(after_backward="(model.head.bias if version() % 2 else model.head.weight).grad = None"),
        "unfrozen": Idiom(model="model.head.bias.requires_grad_(False)", optimizer="inner[-1].param_groups[-1]['params'].append(model.head.bias)",
                          before_forward="model.head.bias.requires_grad_(version() >= 2)", refused="unfrozen", needs={"optimizer": ["sgd", "rmsprop"]}),
    },
    "evaluating": {
        "none": Idiom(),
        "with a sum": Idiom(setup="sums = State(total=0.0)\ndef add_up(batch): sums.total += float(batch.sum())",
                            epoch_end="sums.total = 0.0\njob: opt.map(add_up, list(torch.eye(4)))\ntorch: list(map(add_up, torch.eye(4)))\n"
                                      "if leads(): save(f'sum {epoch}', [sums.total])"),
        "with a generator": Idiom(setup="def noisy(batch, own=torch.Generator().manual_seed(1)): return float(torch.rand((), generator=own))",
                                  epoch_end="noisy.__defaults__[0].manual_seed(epoch)\n"
                                            "job: drawn = opt.map(noisy, list(torch.eye(4)))\ntorch: drawn = list(map(noisy, torch.eye(4)))\n"
                                            "if leads(): save(f'noise {epoch}', drawn)"),
    },
    "launches": {
        "one": Idiom(),
        "left at a step": Idiom(after_step=LEAVE.format("version() >= 3"), needs=ONE_JOB),
        "left by a budget": Idiom(setup="done = 0", optimizer="options['keep'] = []", after_step="done += 1\n" + LEAVE.format("done >= 3 and version() >= 3"),
                                  needs={**ONE_JOB, "counting": ["none"], "scoring": ["none"], "scheduler": ["none", "per step", "warm-up", "by hand"]}),
        "left, and given other data": Idiom(setup="job: data = torch.utils.data.TensorDataset(data.tensors[0] + launch, data.tensors[1])",
                                            after_step=LEAVE.format("version() >= 3"), refused="other-data", needs={**LOADS, **ONE_JOB, "seeding": ["seeded"]}),
        "extended": Idiom(optimizer="job: options['steps'] = steps if launch else steps // 3",
                          needs={"stopping": ["none", "never"], **ONE_JOB}),
    },
}
