"""A program of another release than the package."""

import os
import pathlib
import sys
import tempfile
import unittest
import unittest.mock

import tributary
from tributary._worker import Worker

# It answers the greeting as the program of release 0.10.0 does.
OLD = f"""#!{sys.executable}
import socket, sys
fd = next(int(a.partition("=")[2]) for a in sys.argv if a.startswith("--socket="))
with socket.socket(fileno=fd) as s:
    for line in s.makefile():
        s.sendall(b'{{"protocol": 14}}\\n')
"""


class Versions(unittest.TestCase):
    def test_older_program(self):
        with tempfile.TemporaryDirectory() as d:
            program = pathlib.Path(d) / "worker"
            program.write_text(OLD)
            program.chmod(0o755)
            with unittest.mock.patch.dict(os.environ, TRIBUTARY_WORKER=str(program)):
                with self.assertRaisesRegex(tributary.TributaryError, f"{program} and this package are of different releases"):
                    tributary.join("x", {"w": [0.0]})

    def test_older_package(self):
        worker = Worker(["--simulate"])
        self.addCleanup(worker.close)
        with self.assertRaisesRegex(tributary.TributaryError, "are of different releases") as caught:
            worker.ask("version")
        self.assertNotIsInstance(caught.exception, tributary.Invalid)  # An older package would go on after that.


if __name__ == "__main__":
    unittest.main()
