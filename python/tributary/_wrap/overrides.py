"""The weight decay and momentum of a wrapped optimizer, which the loop may change as it changes the rates.

SGD and RMSprop follow `weight_decay`, and `momentum` if that was above 0 when the job was created. Adam and AdamW
follow `weight_decay` and the first of `betas`. Both also hold under SAM. A step uses the values of its lowest rank, and
only those that differ from the job's are sent. A changed group keeps the job's values under the key `initial_options`,
so a restarted script can load its own checkpoint before `wrap`. Under Trainer, the values come from a scheduler in
`optimizers=`, or from a callback's `on_step_begin`.
"""

from typing import Any, NamedTuple, Sequence

from .._base.arguments import IGNORED, plain
from ..errors import Invalid

# For each rule that takes overrides, the key of a parameter group that holds its momentum.
MOMENTUM_KEYS = {"sgd": "momentum", "rmsprop": "momentum", "adam": "betas", "adamw": "betas", "amsgrad": "betas"}
NAMES = {"weight_decay": "weight decay", "momentum": "momentum"}  # in a push, and in a message
# Once its options have changed, a group keeps the job's under this key, as it keeps the first rate as initial_lr.
# So a process that has loaded the script's own checkpoint still describes the same job.
INITIAL = "initial_options"


def job_options(defaults: dict, group: dict) -> dict[str, Any]:
    """Returns the options with which a parameter group describes its job."""
    options = {**group, **group.get(INITIAL, {})}
    return {key: plain(options[key]) for key in defaults if key in options and key not in IGNORED}


def momentum_key(group: dict) -> str:
    return "betas" if "betas" in group else "momentum"


def read(group: dict, key: str) -> float:
    """Returns an option of a parameter group. Of the betas it returns the first."""
    return float(group[key][0] if key == "betas" else group[key])


def write(group: dict, key: str, value: float) -> None:
    """Sets the number that `read` returns."""
    if read(group, key) == value:
        return
    if key == "lr" and hasattr(group[key], "fill_"):  # A loop may keep its rate in a tensor.
        group[key].fill_(value)
    else:
        group[key] = (value, *group[key][1:]) if key == "betas" else value


class Variable(NamedTuple):
    """An option that the loop may change."""

    group: int  # the index in param_groups
    key: str
    name: str  # one of NAMES
    of_job: float


class Overrides:
    """Compares the options in `param_groups` with the job's. A change travels with the push, or is refused."""

    def __init__(self, job: str, options: Sequence[dict], rules: Sequence[str], has_schedule: bool) -> None:
        """`options` and `rules` have the result of `job_options` and the servers' rule for each of torch's groups."""
        self._job = job
        self._options = [{key: x for key, x in own.items() if key != "lr"} for own in options]
        self._has_schedule = has_schedule
        self.variables = [
            Variable(i, key, name, read(options[i], key))
            for i, rule in enumerate(rules)
            if rule in MOMENTUM_KEYS
            for key, name in zip(("weight_decay", MOMENTUM_KEYS[rule]), NAMES)
        ]
        self._keys = {(v.group, v.key) for v in self.variables}
        self._of_job = [v.of_job for v in self.variables]

    def changed(self, groups: Sequence[dict]) -> list[float]:
        """Returns the values of all variables, or an empty list if all have the job's values."""
        values = [read(groups[v.group], v.key) for v in self.variables]
        return [] if values == self._of_job else values

    def put(self, groups: Sequence[dict], values: list[float]) -> None:
        """Puts an earlier result of `changed` back."""
        for v, value in zip(self.variables, values or self._of_job):
            write(groups[v.group], v.key, value)

    def select(self, name: str, values: list[float]) -> list[float]:
        """Returns the weight decays or the momenta in a result of `changed`."""
        return [value for v, value in zip(self.variables, values or self._of_job) if v.name == name]

    def mark(self, groups: Sequence[dict]) -> None:
        """Notes the job's value in its group for each variable that has another."""
        for v, value in zip(self.variables, self.changed(groups)):
            group = groups[v.group]
            if value != v.of_job:
                group[INITIAL] = {**group.get(INITIAL, {}), v.key: self._options[v.group][v.key]}

    def for_push(self, values: list[float], targets: Sequence[int | None]) -> list[dict]:
        """Returns the overrides for a result of `changed`. `targets` has the job's group for each of torch's."""
        wanted: dict[tuple[int, str], float] = {}
        overrides = {}
        for v, value in zip(self.variables, values):
            target = targets[v.group]
            if target is None:
                continue
            if wanted.setdefault((target, v.name), value) != value:
                raise Invalid(
                    f"the optimizer has so many groups that equal ones share their {v.key}, "
                    "and these differ now: use fewer groups"
                )
            if value != v.of_job:
                overrides[target, v.name] = {"group": target, "name": v.name, "value": value}
        return list(overrides.values())

    def refuse_others(self, groups: Sequence[dict]) -> None:
        """Raises Invalid for a change that the servers cannot follow."""
        for i, (group, options) in enumerate(zip(groups, self._options)):
            for key, value in options.items():
                differs = group[key] is not value and plain(group[key]) != value
                if differs and (reason := self._obstacle(i, group, key)):
                    raise Invalid(
                        f"job {self._job!r}: {key} of param_groups[{i}] changed from {value} to {group[key]}, "
                        f'{reason}; a new job with wrap(…, rule="external") follows any change'
                    )

    def _obstacle(self, i: int, group: dict, key: str) -> str:
        """Returns why an option cannot have its new value, or "" if it can."""
        before = self._options[i][key]
        if key not in ("weight_decay", "momentum", "betas") or (key == "betas" and plain(group[key][1]) != before[1]):
            return "and only lr, weight_decay, momentum and the first of betas can change in a job"
        if (i, key) not in self._keys:
            hint = "keep it constant" if key == "weight_decay" else "OneCycleLR and CyclicLR need cycle_momentum=False"
            return f"which only SGD, Adam, AdamW and RMSprop can follow: {hint}"
        if self._has_schedule:
            return "but the job has a schedule of its own: leave that out of wrap(), and step a scheduler in the loop"
        if key == "momentum" and not before:
            return "but the job keeps no momentum buffer: start a new job whose optimizer has momentum=0.9"
        if key == "momentum" and not group[key] and group.get("dampening"):
            return "but with dampening the servers need a momentum in every step: keep it above 0"
        limit = float("inf") if key == "weight_decay" else 1
        return "" if 0 <= read(group, key) < limit else f"but it must be at least 0 and below {limit}"
