"""A machine gets a notice before it is lost."""

import http.server
import os
import pathlib
import re
import shutil
import signal
import subprocess
import threading
import unittest

from cluster import HANG_SECONDS, long
from listed import Machines

TERMINATED = 128 + signal.SIGTERM
GUIDE = pathlib.Path(__file__).parents[2] / "docs/schedulers.md"

# A script for spot machines ends its training after SIGTERM. Optimizer.stop and the trainers call this function.
STOPS_ON_SIGTERM = """
import signal
from tributary._loop.ending import finish

signals = []
signal.signal(signal.SIGTERM, lambda *_: signals.append(1))
"""


class Notice(Machines):
    def leaves_after_its_step(self, reaction, *flags):
        self.prepare(2, timeouts={"worker": "10s", "failover": "1m", "replace": "2m"})
        script = self.dir / "fit.py"
        gate = '"gate").read_text()):\n'
        script.write_text(STOPS_ON_SIGTERM + script.read_text().replace(gate, gate + 16 * " " + "signals and finish(s, work.step)\n"))
        stays, leaves = self.launch_all("--notice", "1h", *flags)
        self.reach(13)
        self.wait_for("both batches", lambda: self.pulled().count(13) == 2)
        leaves.terminate()
        self.says(leaves, "waiting for this machine's last step")
        self.wait_for_status(0, "the notice", reaction)
        self.gate(14)
        self.ends([leaves], TERMINATED)
        self.says(leaves, "this process only leaves it")
        self.completes([stays], ranks=2)
        self.assertEqual(self.pulled().count(13), 2)

    def test_the_step_is_finished_and_the_job_is_not(self):
        self.leaves_after_its_step(lambda status: status.get("moving") == "ps-2 is leaving")

    @long
    def test_replicas_take_over(self):
        self.leaves_after_its_step(lambda status: status["failovers"] == 1, "--replicas", "2")


class Metadata(http.server.BaseHTTPRequestHandler):
    """A mock of the instance's metadata, which needs a token and announces the loss in its second answer."""

    def do_PUT(self):
        valid = self.path == "/latest/api/token" and self.headers["X-aws-ec2-metadata-token-ttl-seconds"]
        self.answer(200 if valid else 400, b"made-up")

    def do_GET(self):
        if self.path != "/latest/meta-data/spot/instance-action" or self.headers["X-aws-ec2-metadata-token"] != "made-up":
            return self.answer(401, b"")
        self.answer(self.server.statuses.pop(0), b'{"action": "terminate"}')

    def answer(self, status, body):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@unittest.skipUnless(shutil.which("curl"), "NOT RUN: curl is missing")
class GuideForAWS(unittest.TestCase):
    def run_guide(self, launcher, statuses):
        """Runs the guide's lines with another command in place of the launcher, and returns their exit status."""
        lines = next(block for block in re.findall(r"(?s)```bash\n(.*?)```", GUIDE.read_text()) if "$METADATA" in block)
        self.assertNotRegex(lines, r"://|METADATA=")  # Only the mock may be asked.
        with http.server.HTTPServer(("127.0.0.1", 0), Metadata) as mock:
            mock.statuses = statuses
            threading.Thread(target=mock.serve_forever).start()
            env = {"METADATA": f"http://127.0.0.1:{mock.server_port}", "PATH": os.environ["PATH"]}
            try:
                command = ["bash", "-c", f"tributary() {{ {launcher}; }}\n{lines}"]
                return subprocess.run(command, env=env, capture_output=True, timeout=HANG_SECONDS).returncode
            finally:
                mock.shutdown()

    def test_the_announcement_becomes_sigterm(self):
        statuses = [404, 200]
        self.assertEqual(self.run_guide(f"exec sleep {HANG_SECONDS}", statuses), TERMINATED)
        self.assertEqual(statuses, [])

    def test_the_lines_end_with_the_launcher(self):
        self.assertEqual(self.run_guide("exit 3", [404] * 1000), 3)
