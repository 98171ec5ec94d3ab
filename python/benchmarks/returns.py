"""The row `returns` of bench_machines.py: how long a job with the defaults stands when a machine leaves and returns.

It has the setting and the script of notice.py. The last machine loses power, returns, gets a notice, and returns again.
The job stands for the time that its steps take beyond calm ones, without the batches of the absent machine.
"""

from __future__ import annotations

import collections
import json
import os
import subprocess
import time
from statistics import median
from typing import Callable, NamedTuple

import notice
import testbed
from notice import MACHINES
from switch import Switch

LAST = MACHINES - 1
PATIENCE = 20  # steps


class Cost(NamedTuple):
    stood: float  # seconds
    exposed: float  # the seconds until every shard had two replicas again, as seen when a step begins
    moves: int


class Trial:
    """Four machines whose steps are followed one by one."""

    def __init__(self, switch: Switch) -> None:
        self.switch = switch
        self.launcher = [notice.launch(switch, machine) for machine in range(MACHINES)][LAST]
        self.step = notice.LOST_IN
        self.began = notice.await_step(switch, self.step)
        self.calm = (self.began - notice.await_step(switch, notice.WARMUP)) / (self.step - notice.WARMUP)
        self.status = self.read_status()

    def read_status(self) -> dict:
        command = [*self.switch.on(0), testbed.PS, "status", "job", "--json"]
        return json.loads(subprocess.run(command, cwd=self.switch.folder, capture_output=True).stdout)

    def most_batches(self, step: int) -> int:
        """Returns the most batches that one machine has contributed to a step."""
        batches = [batch for batch in notice.batches(self.switch) if batch.step == step]
        by_rank = {batch.rank: batch.machine for batch in batches}
        return max(collections.Counter(by_rank.values()).values())

    def is_protected(self) -> bool:
        return all(shard.get("backup") for shard in self.status["shards"])

    def has_shards(self) -> bool:
        return any(shard["node"] == f"ps-{MACHINES}" for shard in self.status["shards"])

    def follow(self, since: float, has_settled: Callable[[], bool], is_loss: bool = False) -> Cost:
        """Returns the cost of the steps from the open one until one step after the job has settled."""
        stood, exposed, generation, settled = 0.0, 0.0, self.status["timeline"], False
        for _ in range(PATIENCE):
            ended = notice.await_step(self.switch, self.step + 1)
            stood += ended - self.began - self.most_batches(self.step) * self.calm
            was_exposed = not self.is_protected() or (is_loss and not settled)
            self.step, self.began, self.status = self.step + 1, ended, self.read_status()
            if was_exposed:
                exposed = time.monotonic() - since
            if settled:
                return Cost(stood, exposed, self.status["timeline"] - generation)
            settled = self.is_protected() and has_settled()
        raise TimeoutError(f"the job has not settled after {PATIENCE} steps")

    def lose(self, event: str) -> Cost:
        notice.lose(self.switch, self.launcher, event, self.began)
        return self.follow(self.began + notice.INTO_STEP, lambda: not self.has_shards(), is_loss=True)

    def bring_back(self) -> Cost:
        self.switch.boot(LAST)
        self.launcher = notice.launch(self.switch, LAST)
        return self.follow(time.monotonic(), lambda: self.has_shards() and self.most_batches(self.step - 1) == 1)


def run(turns: int) -> None:
    testbed.record_settings(machines=MACHINES, parameters=notice.PARAMETERS, mbit=notice.MBIT, notice=notice.NOTICE)
    costs: dict[str, list[Cost]] = collections.defaultdict(list)
    for turn in range(1, turns + 1):
        with Switch(MACHINES, notice.MBIT) as switch:
            trial = Trial(switch)
            for event in "power cut", "notice":
                costs[event].append(trial.lose(event))
                costs[f"return after the {event}"].append(trial.bring_back())
        print(f"medians after turn {turn} of {turns}; load average {os.getloadavg()[0]:.1f}")
        for event, measured in costs.items():
            for field, value in measured[-1]._asdict().items():
                testbed.record(f"{event} {field}", value)
            stood, exposed, moves = map(median, zip(*measured))
            print(f"returns: {event:26} stands for {stood:.1f} s, is exposed for {exposed:.0f} s; {moves} moves")
