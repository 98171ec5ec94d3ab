"""Timed checkpoints and --trusted-network, with real launchers."""

import json
import re
import unittest

from cluster import long
from listed import Machines


class Timed(Machines):
    def loses_a_machine_after_a_checkpoint(self, launchers):
        self.wait_for_status(0, "a checkpoint", lambda s: s["checkpoint"] > 0)
        self.assertEqual(json.loads(self.command(0, "status", "fit", "--json"))["timeline"], 1)
        self.assertRegex(self.command(0, "status", "fit"), r"checkpoint +at step \d+, \w+s ago")
        launchers.pop().kill()
        self.says(launchers[0], r"back to the checkpoint at step [1-9]")
        self.completes(launchers, ranks=3)

    def test_after_on_a_network_that_two_machines_trust(self):
        self.prepare(3, gate=39, pace=0.1, checkpoint={"every": 0, "after": "1s"}, timeouts={"replace": "5s"}, replicas=1)
        self.env["TRIBUTARY_DIRECT"] = "tcp"
        launchers = [self.launch(0, "--trusted-network"), self.launch(1, "--trusted-network"), self.launch(2)]
        self.loses_a_machine_after_a_checkpoint(launchers[:])
        self.assertEqual([launcher.output.count("can read and alter") for launcher in launchers], [1, 1, 0])
        for machine, plain in enumerate([{"m1", "m2"}, {"m1", "m2"}, set()]):
            logs = "".join(log.read_text() for log in self.folder(machine).rglob("*log*") if log.is_file())
            self.assertEqual(set(re.findall(r'without TLS","worker":"(m\d)', logs)), plain)

    @long
    def test_extra(self):
        self.prepare(3, steps=45, gate=44, pace=1, checkpoint={"extra": True}, replicas=1)
        self.loses_a_machine_after_a_checkpoint(self.launch_all())


if __name__ == "__main__":
    unittest.main()
