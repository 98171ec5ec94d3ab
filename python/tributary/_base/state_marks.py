"""What a job's optimizer adds to its `state_dict()`.

The result has only torch's keys, because libraries pass all but `param_groups` to tools that accept only tensors. The
marks are one text in the first group, so that their form is the same in every state. Releases up to 0.10.0 saved them
beside `state`.
"""

import json
from typing import Any, Iterable

KEY = "tributary"
NAMES = (
    "job",  # its name
    "job_step",  # its version
    "saved_by",  # the optimizer object
    "missing",  # why the state is empty
)


def with_marks(state_dict: dict, **marks: Any) -> dict:
    """Returns a state that has these marks beside its earlier ones."""
    first, *others = state_dict["param_groups"]
    text = json.dumps({**marks_of(state_dict), **marks})
    return {**state_dict, "param_groups": [{**first, KEY: text}, *others]}


def marks_of(state_dict: dict) -> dict[str, Any]:
    """Returns the marks of a state that any release has saved."""
    marks = {name: state_dict[name] for name in NAMES if name in state_dict}
    for group in state_dict.get("param_groups", ()):
        marks.update(json.loads(group.get(KEY, "{}")))
    if state_dict.get("state"):  # A torch optimizer keeps the marks that it has loaded, and may have trained since.
        marks.pop("missing", None)
    return marks


def is_missing(state_dict: dict) -> bool:
    """Reports whether a state was saved without the optimizer's tensors."""
    return "missing" in marks_of(state_dict)


def remove_marks(groups: Iterable[dict]) -> None:
    """Removes the marks that a torch optimizer has loaded as if they were options."""
    for group in groups:
        group.pop(KEY, None)
