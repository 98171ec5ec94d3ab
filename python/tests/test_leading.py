"""The lock file through which processes learn which of them leads."""

import contextlib
import errno
import multiprocessing
import os
import signal
import tempfile
import unittest
from unittest import mock

from tributary._launch.leading import LeadFile, claim_folder


@contextlib.contextmanager
def other_process(action):
    """Calls action() in a forked process, which lives during the block and is then killed. Yields the result."""
    context = multiprocessing.get_context("fork")
    ours, theirs = context.Pipe()

    def run():
        theirs.send(action())
        signal.pause()

    process = context.Process(target=run)
    process.start()
    theirs.close()
    try:
        yield ours.recv()
    finally:
        process.kill()
        process.join()
        ours.close()


class Leading(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="tributary-")
        self.addCleanup(folder.cleanup)
        self.dir = folder.name
        self.file = LeadFile(os.path.join(self.dir, "lead"), temporary=True)

    def lead(self):
        self.file.hold()
        self.file.write({"step": 1000})
        self.file.write({"step": 7})

    def test_the_notice_outlives_a_killed_leader(self):
        self.assertEqual(self.file.read(), (False, {}))
        with other_process(self.lead):
            self.assertEqual(self.file.read(), (True, {"step": 7}))
        self.assertEqual(self.file.read(), (False, {"step": 7}))

    def test_a_forked_loader_does_not_keep_the_lead(self):
        self.lead()
        with other_process(self.file.read) as before:
            self.file.release()
            with other_process(self.file.read) as after:
                self.assertEqual((before.held, after.held), (True, False))

    def test_each_key_has_one_leader(self):
        with other_process(lambda: self.file.claim(1)) as first:
            self.assertEqual((first, self.file.claim(1), self.file.claim(2)), (True, False, True))
        self.assertTrue(self.file.claim(1))

    def test_one_process_claims_a_folder(self):
        out = os.path.join(self.dir, "out")
        with other_process(lambda: claim_folder(out)):
            self.assertFalse(claim_folder(out))
        self.assertTrue(claim_folder(out) and claim_folder(out))
        self.assertEqual(os.listdir(out), [])

    def test_a_temporary_file_is_removed(self):
        self.lead()
        del self.file
        self.assertEqual(os.listdir(self.dir), [])

    def test_nobody_waits_on_a_file_system_without_locks(self):
        with other_process(self.lead), mock.patch("fcntl.lockf", side_effect=OSError(errno.ENOLCK, "no locks")):
            self.assertEqual(self.file.read(), (False, {"step": 7}))
            self.assertTrue(self.file.claim())
