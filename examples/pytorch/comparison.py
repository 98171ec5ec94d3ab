"""What the scripts share that compare a paper's method with baselines: one job for each training, and three seeds."""

import pathlib
import statistics
from typing import Any, Callable, Sequence, Union

import numpy as np
import torch

import tributary

torch.set_num_threads(1)


def digits() -> tuple[torch.Tensor, torch.Tensor]:
    """Returns the 1,797 handwritten digits, as rows of 64 pixels from 0 to 1, and their labels."""
    table = torch.from_numpy(np.loadtxt(pathlib.Path(__file__).parents[1] / "data/digits.csv.gz", np.float32, delimiter=","))
    return table[:, :-1] / 16, table[:, -1].long()


def train(job: str, model: torch.nn.Module, optimizer: Union[torch.optim.Optimizer, Sequence[torch.optim.Optimizer]], steps: int,
          loss: Callable[[], torch.Tensor], **options: Any) -> None:
    """Minimises a loss in a job. The model ends with the job's last parameters, also if the job had finished before."""
    seed = torch.initial_seed()
    opt = tributary.wrap(model, optimizer, job, steps=steps, **options)
    while not opt.ended:
        rank, step = opt.unit
        torch.manual_seed(hash((seed, rank, step)))
        value = loss()
        opt.zero_grad()
        value.backward()
        opt.step(loss=value)
    opt.close()
    torch.manual_seed(seed + 1000)  # What follows must not depend on the steps that this process computed.


def over_seeds(experiment: Callable[[int], dict[str, float]]) -> None:
    """Runs an experiment with the seeds 1 to 3, and prints the mean, standard deviation and values of each result."""
    runs = []
    for seed in (1, 2, 3):
        print(f"seed {seed} of 3", flush=True)
        runs.append(experiment(seed))
    for name in runs[0]:
        values = [run[name] for run in runs]
        print(f"{statistics.mean(values):7.3f} ± {statistics.stdev(values):.3f}  {name}  ({', '.join(f'{x:.3f}' for x in values)})")
