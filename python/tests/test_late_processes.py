"""A process that comes after the leader of its launch has left does not wait for it, and says once that it does not lead."""

import math
import os
import tempfile
import unittest
from unittest import mock

from tributary._base.once import WarnOnce
from tributary._launch import barrier, last_leader


class Waits(Exception):
    pass


class LateProcess(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="tributary-")
        self.addCleanup(folder.cleanup)
        self.folder = folder.name
        for patch in (mock.patch.dict(os.environ, TRIBUTARY_RUN_FOLDER=self.folder, TRIBUTARY_LOCAL_RANK="0"),
                      mock.patch.object(barrier, "say_waiting", side_effect=Waits),
                      mock.patch.object(last_leader, "_warn", WarnOnce())):
            patch.start()
            self.addCleanup(patch.stop)

    def barrier(self, leads, key="setup"):
        made = barrier.Barrier(self.folder, "job", key, grace=math.inf)
        made.move(0, leads)
        return made

    def test_a_barrier_waits_only_until_the_leader_has_left(self):
        self.assertRaises(Waits, self.barrier(leads=False).wait)
        leader = self.barrier(leads=True)
        self.assertRaises(Waits, self.barrier(leads=False).wait)
        del leader
        self.barrier(leads=False).wait()
        self.assertRaises(Waits, self.barrier(leads=False, key="other").wait)

    def test_it_says_once_that_another_has_led(self):
        with mock.patch.dict(os.environ, TRIBUTARY_LOCAL_RANK="1"):
            last_leader.LastLead("job").keep(self.folder)
        with self.assertLogs("tributary") as logs:
            self.assertEqual([last_leader.LastLead("job").take(self.folder) for _ in range(2)], [False, False])
        self.assertEqual(["has led to the end" in line for line in logs.output], [True])
