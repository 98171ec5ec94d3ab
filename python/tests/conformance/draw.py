"""Draws configurations and failures from a seed. Each option has its own generator, so a new one changes no other."""

import random
from typing import NamedTuple

COMMON = {
    "data": ["ordered", "same"],
    "batches": [4, 3, 5],
    "accumulate": [1, 2, 3],
    "epochs": [3, 2],
    "max_steps": [-1, -1, 5, 8],
    "clip": [0, 0.3],
    "log_every": [1, 2, 3],
    "patience": [0, 1, 2],
    "bar": [False, True],
    "ask_at": [2, 3, 4],
    "stateful": [False, True],
}
OPTIONS = {
    "accelerate": {
        **COMMON,
        "library": ["accelerate", "accelerate", "accelerate", "fabric"],
        "optimizer": ["sgd", "adamw"],
        "scaled": [False, True],
        "scheduler": [None, "linear", "cycle", "short cycle", "warm-up", "epoch", "plateau"],
        "prepared": ["tied", "tied", "tied", "untied", "no"],
        "lead": [False, False, True],
        "barrier": [False, True],
        "rule": [None, None, "external"],
    },
    "hf": {
        **COMMON,
        "log": ["steps", "epoch", "no"],
        "eval": ["epoch", "steps", "no"],
        "save": ["epoch", "steps", "no", "best"],
        "every": [2, 3],
        "limit": [None, 1, 2],
        "best": [False, True],
        "eval_on_start": [False, True],
        "scheduler": ["linear", "cosine", "constant"],
        "ask": [None, "should_training_stop", "should_save", "should_evaluate", "should_log", None],
        "ask_in": ["on_step_end", "on_epoch_end", "on_evaluate", "on_log"],
        "watch_gradients": [False, True],
        "subclass": [None, "penalty", "logging", "seq2seq", None],
        "steer": [False, False, True],
        "steer_in": ["on_evaluate", "on_save", "on_log"],
        "steer_by": ["exported", "attribute", "model"],
        "count_in": [None, None, "on_step_begin", "on_substep_end", "on_optimizer_step", "on_step_end"],
        "guarded": [False, True],
        "distinct": [False, True, True],
        "drop_last": [False, False, True],
        "loss": ["mean", "mean", "tokens", "ignores"],
        "held_out": [11, 12],
        "disks": ["shared", "local"],
        "gradients": [None, None, None, "logged", "edited"],
        "remembers": [None, None, "own", "stored"],
    },
    "lightning": {
        **COMMON,
        "val_interval": [1.0, 0.5, 2],
        "val_epochs": [1, 1, 2],
        "limit_batches": [1.0, 1.0, 2],
        "sanity": [0, 2],
        "min_epochs": [None, None, 2],
        "save": ["default", "best", "steps", "no"],
        "top": [1, 2, -1],
        "last": [False, True],
        "scheduler": [None, "step", "epoch", "plateau"],
        "logger": ["csv", "csv", "own", None],
        "datamodule": [False, True],
        "ask": [None, "stop", "save"],
        "ask_in": ["on_train_batch_end", "on_train_epoch_end", "on_validation_end"],  # Tests also fix on_train_batch_start.
        "test": [False, True],
        "subclass": [None, "module", "checkpoint", "trainer"],
        "own_monitors": [False, True],
        "loader": ["unshuffled", "shuffled", "sampler"],
        "seed": [None, 7],
        "disks": ["shared", "shared", "local"],
        "sync_dist": [True, True, False],
        "metrics": [None, "logged", "computed"],
        "monitor": ["score", "score", "loss"],
        "steers_in": [None, "on_train_batch_end", "on_train_epoch_end", "on_validation_end"],
        "unsynced": [False, True],
        "carries": [False, True],
    },
}
FAILURES = [
    ("kill", True), ("kill", True), ("kill", False), ("stay away", True), ("stay away", True), ("stay away", False),
    ("SIGINT", True), ("SIGTERM", True), ("rollback", True),
]


class Failure(NamedTuple):
    """What happens once, at the first call of a hook in a step.

    After "kill" the launcher restarts the process at once, and after "stay away" the new process waits until another
    has finished the script. The signals go to the launcher, and "stop" is `tributary stop`; the launcher's command then
    runs again. "rollback" kills the server.
    """

    how: str
    hook: str
    step: int
    leads: bool

    @property
    def ends_launch(self):
        return self.how in ("SIGINT", "SIGTERM", "stop")


def configuration(name, **fixed):
    """Returns the options for a name such as hf:7. A test may fix some, and add the source code of a `prelude`."""
    framework = name.partition(":")[0]
    c = {option: random.Random(f"{name} {option}").choice(values) for option, values in OPTIONS[framework].items()}
    c.update(fixed)
    r = random.Random(name)
    c["framework"] = framework
    c["examples"] = 8 * c["batches"] - (r.choice([0, 1, 5]) if c["data"] == "same" else 0)
    c["curve"] = [round(r.random(), 3) for _ in range(40)]  # the metric by step, so that no decision depends on rounding
    if framework == "hf":
        c["examples"] = 8 * c["batches"] + random.Random(f"{name} examples").choice([0, 1, 5]) * (1 if c["drop_last"] else -1)
    # Transformers refuses the other combinations.
    if framework == "hf" and c["eval"] == "no":
        c.update(best=False, patience=0, eval_on_start=False, save=c["save"].replace("best", "no"))
    if framework == "hf" and c["best"] and c["save"] != "best":
        c["save"] = c["eval"]
    if framework == "lightning":
        batches = c["batches"] if c["limit_batches"] == 1.0 else c["limit_batches"]
        every = c["val_interval"] if isinstance(c["val_interval"], int) else max(1, int(batches * c["val_interval"]))
        if every % c["accumulate"] and every != batches:  # A job refuses a validation within a step.
            c["val_interval"] = c["accumulate"] if c["accumulate"] <= batches else 1.0
        if c["unsynced"]:  # With a further checkpoint, DDP's processes would disagree about the best one.
            c.update(monitor=c["monitor"].replace("score", "share"), top=1)
        elif not c["sync_dist"]:
            c["monitor"] = "score"
    return c


def failure(name, number, undisturbed):
    """Draws a hook of the run without failures and then one of its calls, so that rare hooks are hit as often as others."""
    r = random.Random(f"{name} failure {number}")
    how, leads = r.choice(FAILURES)
    events = [event for event in undisturbed.trace_of(leads) if "stands_in" not in event.reads]
    hook = r.choice(sorted({event.hook for event in events}))
    event = r.choice([event for event in events if event.hook == hook])
    return Failure(how, hook, event.step, event.leads)
