"""A warning that all scripts of a launcher repeat is printed once."""

import logging
import os
import pathlib
import tempfile
import unittest
from unittest import mock

from test_run import Launch
from tributary._base import machine_log

SCRIPT = """
import logging, os
import tributary
log = logging.getLogger("tributary")
log.warning("all scripts say this")
log.warning("only script %s says this", os.environ["TRIBUTARY_LOCAL_RANK"])
print("a line of the user")
"""


class UnderTheLauncher(Launch):
    def test_only_repeated_warnings_are_left_out(self):
        self.script(SCRIPT, start="")
        output = self.start("-n", "3", "fit.py").communicate()[0]
        counts = [output.count(text) for text in ("all scripts say this", "says this", "a line of the user")]
        self.assertEqual(counts, [1, 3, 3], output)


class Filter(unittest.TestCase):
    def test_old_warnings_and_log_files_are_not_affected(self):
        log = logging.getLogger("machine-log-test")
        log.propagate = False
        record = log.makeRecord(log.name, logging.WARNING, "", 0, "a warning", (), None)

        def prints(script):
            with mock.patch.dict(os.environ, TRIBUTARY_RUN_FOLDER=folder, TRIBUTARY_LOCAL_RANK=script):
                return machine_log.is_first_on_machine(record)

        with tempfile.TemporaryDirectory() as folder:
            self.assertEqual([prints(script) for script in "010"], [True, False, True])
            os.utime(next(pathlib.Path(folder).iterdir()), (0, 0), follow_symlinks=False)
            self.assertEqual([prints(script) for script in "10"], [True, False])
            log.addHandler(logging.FileHandler(os.path.join(folder, "log"), delay=True))
            self.assertTrue(prints("0"))
