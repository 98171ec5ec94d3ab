"""What the small tasks of claims.py share. They keep their files in the current folder."""

import contextlib
import io
import json
import pathlib
import runpy
import shlex
import sys
import uuid
from typing import Any, Callable, Iterable, NamedTuple, Sequence

import torch

SCRIPTS = pathlib.Path(__file__).resolve().parents[2] / "pytorch"
sys.path.append(str(SCRIPTS))

Measures = dict[str, float]


class Claim(NamedTuple):
    before: Measures  # of the pretrained model
    grid: Sequence[float]  # learning rates, unless the claim says otherwise
    variants: dict[str, Callable[[float, int], Measures]]  # functions of a value of the grid and a seed
    quality: Callable[[Measures], float] = lambda measures: next(iter(measures.values()))  # chooses from the grid


def run(script: str, arguments: str) -> dict[str, Any]:
    """Runs a script as a new job in this process, which saves importing torch again. It returns the script's variables, and its output as `printed`."""
    words = shlex.split(arguments)
    job = [] if "--job" in words else ["--job", uuid.uuid4().hex[:12]]
    own, sys.argv = sys.argv, [script, *job, *words]
    try:
        with contextlib.redirect_stdout(io.StringIO()) as output:
            variables = runpy.run_path(str(SCRIPTS / script))
    finally:
        sys.argv = own
    if "opt" in variables:
        variables["opt"].close()
    return {**variables, "printed": output.getvalue()}


def write_lines(path: str, records: Iterable[dict]) -> None:
    pathlib.Path(path).write_text("".join(json.dumps(r) + "\n" for r in records))


def pretrain(model: torch.nn.Module, loss: Callable[[], torch.Tensor], steps: int, lr: float) -> None:
    """Trains a model in plain torch, with a rate that falls to 0."""
    adam = torch.optim.Adam(model.parameters(), lr, betas=(0.9, 0.98))
    for step in range(steps):
        adam.param_groups[0]["lr"] = lr * min((step + 1) / 20, 1, 2 * (1 - step / steps))
        adam.zero_grad()
        loss().backward()
        adam.step()
