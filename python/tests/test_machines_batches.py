"""Two of five machines go together, and the others continue without a person or a new machine."""

import itertools
import json
import signal

from cluster import long
from listed import Machines

PLACES = range(5)


class TwoOfFive(Machines):
    def test_two_notices_are_a_move(self):
        self.prepare(5)
        launchers = self.launch_all("--notice", "0s")  # The step waits at the gate.
        self.reach(13)
        for i in PLACES:
            (store,) = self.folder(i).glob("cluster/broker-*/jetstream/*/streams/KV_tributary/meta.inf")
            self.assertEqual(json.loads(store.read_text())["num_replicas"], 5)
        self.forget_steps()
        for launcher in launchers[:2]:
            launcher.terminate()
        self.ends(launchers[:2], 128 + signal.SIGTERM)
        self.completes(launchers[2:], ranks=5)
        self.assertGreaterEqual(min(self.pulled()), 13)

    def lose_power(self, pair):
        self.prepare(5, steps=25)
        self.launch_all()
        self.reach(13)
        self.wait_for_holders(10, 3)
        self.forget_steps()
        for i in pair:
            self.latest[i].lose_power()
        self.completes([self.latest[i] for i in PLACES if i not in pair], ranks=5)
        self.assertGreaterEqual(min(self.pulled()), 10)


for lost in itertools.combinations(PLACES, 2):
    setattr(TwoOfFive, "test_{}_and_{}_lose_power".format(*lost), long(lambda self, pair=lost: self.lose_power(pair)))
