"""Drawn sequences of losses, signals, returns and replacements. Each must end with the undisturbed model."""

import random
import signal

from cluster import SOAK, long
from listed import Machines

SEEDS = 30 if SOAK else 3
EVENTS = 3
STRIDE = 45  # steps for each event


class Drawn(Machines):
    def play(self, seed):
        self.draw = draw = random.Random(seed)
        count, self.each = draw.choice([3, 4]), draw.choice(["1", "1", "2"])
        settings = draw.choice([{}, {}, {"replicas": 1}])
        self.prepare(count, shared=draw.random() < 0.5, steps=STRIDE * EVENTS + 5, pace=0.05, **settings)
        self.away = set(range(count))
        events = [self.one_dies, self.one_leaves, self.all_leave, self.all_die]
        events += [self.one_is_replaced, self.replaced_one_wakes_up, self.list_moves_up, self.two_die]
        random.Random(seed // 3).shuffle(events)  # Three seeds in a row draw every event.
        for turn in range(EVENTS):
            self.bring_back()
            self.gate(STRIDE * (turn + 1))
            step = STRIDE * turn + draw.randrange(2, 15)
            self.wait_for(f"step {step}", lambda: max(self.pulled(), default=0) >= step)
            event = events[(seed * EVENTS + turn) % len(events)]
            event(draw.sample(range(len(self.hosts)), len(self.hosts)))
        if len(self.away) > 1 or draw.random() < 0.5:
            self.bring_back()
        present = [self.latest[i] for i in range(len(self.hosts)) if i not in self.away]
        self.completes(present, ranks=count * int(self.each), bundle=int(self.each))

    def bring_back(self):
        """Starts the absent machines, and waits until the run could survive the next loss."""
        for i in sorted(self.away):
            self.launch(i, "-n", self.each)
        for i in self.away:
            self.says(self.latest[i], "is ready")
        self.away = set()
        self.wait_for_health()

    def one_dies(self, order):
        victim, *others = order
        self.latest[victim].lose_power()
        if self.draw.random() < 0.6:  # Otherwise it returns before the others have replaced it.
            self.wait_for_shards(others[0], others)
        self.latest[victim].kill()
        if not self.shared and self.draw.random() < 0.5:
            self.lose_disk(victim)
        self.away = {victim}

    def one_is_replaced(self, order):
        self.draw.choice([self.one_dies, self.one_leaves])(order)
        self.replace(order[0])

    def replaced_one_wakes_up(self, order):
        place = order[0]
        sleeper, host = self.latest[place], self.hosts[place]
        sleeper.lose_power()
        self.replace(place)
        newcomer = self.launch(place, "-n", self.each)
        self.says(newcomer, "waiting for the lock" if self.shared else "is ready")
        sleeper.signal_all(signal.SIGCONT)
        self.ends([newcomer if self.shared else sleeper], 1)
        if self.shared:  # The sleeper has kept its locks, and so its place.
            self.latest[place], self.hosts[place] = sleeper, host

    def list_moves_up(self, order):
        self.preempt([self.latest[i] for i in order])
        self.strike(order[0])
        self.away = set(order)

    def two_die(self, order):
        """One machine is replaced. The other returns with its disk, or is replaced too if the folder is shared."""
        self.all_die(order[:2])
        for i in order[: 2 if self.shared else 1]:
            self.replace(i)

    def one_leaves(self, order):
        self.latest[order[0]].terminate()
        self.ends([self.latest[order[0]]], 128 + signal.SIGTERM)
        self.away = {order[0]}

    def all_leave(self, order):
        reached = self.pulled()[-1]
        for i in order:
            self.latest[i].terminate()
            if self.draw.random() < 0.5:  # The earlier signals may already have stopped the job.
                self.says(self.latest[i], "moving this machine's work|the job at a checkpoint|stopped at step")
        self.ends([self.latest[i] for i in order], 0, 128 + signal.SIGTERM)
        if self.shared:
            self.new_hosts(self.draw.choice([3, 4]))
        self.away = set(range(len(self.hosts)))
        self.forget_steps()
        self.bring_back()
        self.wait_for("a step", self.pulled)
        self.assertGreaterEqual(min(self.pulled()), reached, self.outputs())

    def all_die(self, order):
        for i in order:
            self.latest[i].kill()
        self.away = set(order)


for number in range(SEEDS):
    setattr(Drawn, f"test_seed_{number:02}", long(lambda self, seed=number: self.play(seed)))
