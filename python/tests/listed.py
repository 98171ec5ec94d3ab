"""Real launchers of `tributary run --machines LIST`, each with its own loopback address."""

import contextlib
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
import unittest

from test_run import PROGRAMS, Launch

PATIENCE = 240  # seconds

# The ways to lose three of six machines, of which five have a broker.
THREE_BROKERS = list(itertools.combinations(range(5), 3))
TWO_BROKERS_AND_ANOTHER = [(*pair, 5) for pair in itertools.combinations(range(5), 2)]

# The script waits before the step in the file `gate`, so tests decide at which step an event meets the job.
SCRIPT = """
import hashlib, os, pathlib, time
import numpy as np
import tributary

ROOT, ME = pathlib.Path(__file__).parent, os.environ.get("MACHINE")
s = tributary.join(None, {"w": np.ones(4096)}, rule="adamw", lr=0.01, steps=STEPS, settings=SETTINGS if ME else PLAIN)
try:
    while work := s.pull():
        if ME:
            with open(ROOT / "steps", "a") as f:
                f.write(f"{ME} {work.step}\\n")
            time.sleep(PACE)
            while work.step >= int((ROOT / "gate").read_text()):
                time.sleep(0.05)
            assert not (ROOT / f"fail-{ME}").exists()
        for rank in work.ranks:
            s.push(rank, {"w": work.params["w"] - np.random.default_rng([rank, work.step]).random(4096)})
except tributary.Done:
    while (ROOT / f"slow-{ME}").exists():
        time.sleep(0.05)
    print("result", hashlib.sha256(s.final()["w"].tobytes()).hexdigest())
"""


class Launcher:
    def __init__(self, command, cwd, env, log):
        self.log = log
        with open(log, "w") as out:
            self.process = subprocess.Popen(command, cwd=cwd, env=env, stdout=out, stderr=out, start_new_session=True)

    @property
    def output(self):
        return self.log.read_text()

    @property
    def runs(self):
        return self.process.poll() is None

    def signal_all(self, number):
        """Signals the launcher and all that it has started."""
        parents = {}
        for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                parents[int(stat.parent.name)] = int(stat.read_text().rsplit(")", 1)[1].split()[1])
        family = [self.process.pid] if self.runs else []
        for pid in family:
            family += [child for child, parent in parents.items() if parent == pid]
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def lose_power(self):
        """The machine falls silent, and closes no connection."""
        self.signal_all(signal.SIGSTOP)

    def kill(self):
        self.signal_all(signal.SIGKILL)
        self.process.wait()

    def terminate(self):
        self.process.terminate()


@unittest.skipUnless(sys.platform == "linux", "only Linux has many loopback addresses")
class Machines(Launch):
    program = [PROGRAMS["TRIBUTARY_PS"]]
    side_by_side = True  # run.py gives each test a process.
    arguments = ()  # of the script

    def prepare(self, count, shared=False, steps=40, gate=13, pace=0, **settings):
        self.shared, self.steps, self.latest, self.all = shared, steps, {}, []
        self.disks = {}  # the folder of each place whose first machine has gone
        # An earlier run of the same test may have left the disks of its new machines.
        self.spare_numbers = (n for n in itertools.count(100) if not (self.dir / f"m{n}").exists())
        self.new_hosts(count)
        plain = {"chunk": 256}
        settings = {**plain, "checkpoint": {"every": 10}, **settings}
        self.script(SCRIPT, start=f"STEPS, PACE, PLAIN, SETTINGS = {steps}, {pace}, {plain}, {settings}")
        self.gate(gate)
        self.forget_steps()

    def new_hosts(self, count):
        draw = random.SystemRandom().randrange
        network = f"127.{draw(1, 255)}.{draw(256)}"
        self.hosts = [f"{network}.{i + 1}" for i in range(count)]

    def disk(self, i):
        return self.disks.get(i, f"m{i}")

    def replace(self, i):
        """Gives a place to a machine with a new address, which has only the keys unless the folder is shared."""
        keys, number = self.folder(i) / "keys", next(self.spare_numbers)
        self.hosts[i] = f"{self.hosts[i].rsplit('.', 1)[0]}.{number}"
        self.disks[i] = f"m{number}"
        if not self.shared:
            shutil.copytree(keys, self.folder(i) / "keys")

    def strike(self, i):
        """Strikes a machine from the list, so that the later ones move up, and appends a new one."""
        self.replace(i)
        order = [place for place in range(len(self.hosts)) if place != i] + [i]
        self.disks = dict(enumerate(map(self.disk, order)))
        self.hosts = [self.hosts[place] for place in order]

    def home(self, i):
        path = self.dir / ("shared" if self.shared else self.disk(i))
        path.mkdir(exist_ok=True)
        return path

    def folder(self, i):
        return self.home(i) / "runs/fit"

    def launch(self, i, *flags):
        if i > 0 and not self.shared and not (self.folder(i) / "keys").exists():
            self.copy_keys(i)
        return self._start(i, self.home(i), "--machines", ",".join(self.hosts), "--host", self.hosts[i], *flags)

    def unlisted(self, *flags):
        """Starts a launcher without the list, in the first machine's folder. Its scripts count as machine 9."""
        return self._start(9, self.home(0), *flags)

    def free_ports(self):
        """The first of four free ports of 127.0.0.1, below those that the system assigns."""
        for port in random.SystemRandom().sample(range(20000, 24000, 5), 800):
            with contextlib.suppress(OSError):
                self.addCleanup(socket.create_server(("127.0.0.1", port + 4)).close)  # It keeps other tests away.
                for offset in range(4):
                    socket.create_server(("127.0.0.1", port + offset)).close()
                return port

    def network(self):
        """Returns the start of a command that runs in a new network namespace."""
        holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; read _"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.addCleanup(holder.communicate)
        holder.stdout.readline()
        return ["nsenter", f"--target={holder.pid}", "--net"]

    def ip(self, side, line):
        subprocess.run([*side, "ip", *line.split()], check=True)

    def connect(self, near, far):
        """Links two namespaces by the device `wire`. Each comes with the last numbers of its addresses in 10.9.0.0/24."""
        self.ip(near[0], f"link add wire type veth peer name wire netns {far[0][1].split('=')[1]}")
        for side, numbers in near, far:
            for line in *(f"address add 10.9.0.{n}/24 dev wire" for n in numbers), "link set lo up", "link set wire up":
                self.ip(side, line)

    def _start(self, i, home, *flags):
        command = [*self.program, "run", "--python", sys.executable, *flags, str(self.dir / "fit.py"), *self.arguments]
        log = self.dir / f"launch-{len(self.all)}-machine-{i}.log"
        launcher = self.latest[i] = Launcher(command, home, {**self.env, "MACHINE": str(i)}, log)
        self.all.append(launcher)
        self.addCleanup(launcher.kill)
        return launcher

    def launch_all(self, *flags):
        return [self.launch(i, *flags) for i in range(len(self.hosts))]

    def preempt(self, launchers):
        """Sends SIGTERM to all processes, as a scheduler does, and waits for their end."""
        for launcher in launchers:
            launcher.terminate()
        for launcher in launchers:
            launcher.signal_all(signal.SIGTERM)
        self.ends(launchers, 128 + signal.SIGTERM)

    def copy_keys(self, to, source=0):
        self.wait_for("the keys", (self.folder(source) / "keys/workers.creds").exists)
        shutil.copytree(self.folder(source) / "keys", self.folder(to) / "keys", ignore=shutil.ignore_patterns(".*"))

    def lose_disk(self, i):
        shutil.rmtree(self.folder(i))
        self.copy_keys(i, (i + 1) % len(self.hosts))

    def command(self, i, *args):
        """Runs a command without flags for the connection on a machine, and returns its standard output."""
        command = [PROGRAMS["TRIBUTARY_PS"], *args]
        return subprocess.run(command, cwd=self.home(i), env=self.env, text=True, capture_output=True).stdout

    def gate(self, step):
        (self.dir / "gate.new").write_text(str(step))
        (self.dir / "gate.new").rename(self.dir / "gate")

    def forget_steps(self):
        (self.dir / "steps").write_text("")

    def pulled(self, machine=None):
        """The steps that scripts have begun since `forget_steps`."""
        lines = re.findall(r"(\d+) (\d+)\n", (self.dir / "steps").read_text())
        return [int(step) for who, step in lines if machine in (None, int(who))]

    def outputs(self):
        return "".join(f"\n== {launcher.log.name}\n{launcher.output[-3000:]}" for launcher in self.all)

    def wait_for(self, what, condition, every=0.05):
        end = time.monotonic() + int(os.environ.get("PATIENCE", PATIENCE))
        while not condition():
            if time.monotonic() > end:
                self.fail(f"waited in vain for {what}{self.outputs()}\n{self.command(0, 'status', 'fit')}")
            time.sleep(every)

    def wait_for_status(self, i, what, condition):
        def holds():
            status = json.loads(self.command(i, "status", "fit", "--json") or "null")
            return status and status["state"] != "unknown" and condition(status)

        self.wait_for(what, holds, every=0.5)

    def wait_for_placement(self, i, what, condition):
        """Waits for a status in which shards or ranks have moved.

        A move that the launchers have begun waits for the step at the gate, and new workers get their ranks only after
        that move. So do new replicas and handovers. An operator's command therefore hastens them.
        """
        def placed(status):
            at_gate = status["step"] >= int((self.dir / "gate").read_text())
            awaits_replicas = status.get("failovers") and at_gate and not condition(status)
            if status.get("moving") == "a further server takes shards" or awaits_replicas:
                self.command(i, "rebalance", "fit")
            return condition(status)

        self.wait_for_status(i, what, placed)

    def wait_for_shards(self, i, places):
        want = {f"ps-{place + 1}" for place in places}
        self.wait_for_placement(i, f"shards on {want}", lambda s: {x["node"] for x in s["shards"] or ()} == want)

    def wait_for_health(self):
        """Waits until all machines have shards, and the run could survive the next loss."""
        self.wait_for_shards(0, range(len(self.hosts)))
        self.wait_for_status(0, "copies", lambda s: all(len(x.get("holders", ())) > 1 for x in s["shards"]))

    def holders(self, step):
        """Returns the machines that have each part of a checkpoint."""
        holders = {}
        for i in range(len(self.hosts)):
            for path in self.folder(i).glob(f"cluster/ps-{i + 1}/fit/gen-*-{step}.shard-*.db"):
                holders.setdefault(path.name, []).append(i)
        return list(holders.values())

    def wait_for_holders(self, step, count):
        self.wait_for(f"{count} copies of step {step}", lambda: min(map(len, self.holders(step)), default=0) >= count)

    def sole_holders(self, step, groups):
        """Returns the first of the groups of machines that alone has some part of a checkpoint."""
        groups = list(groups)
        self.wait_for_holders(step, len(groups[0]))
        holders = self.holders(step)
        return next(group for group in groups if list(group) in holders)

    def digest(self, home):
        said = subprocess.check_output([*self.program, "model", "fit"], cwd=home, env=self.env, text=True)
        return re.search(r"digest (\w+)", said)[1]

    def wait_for_local_backups(self):
        paths = [self.folder(i) / "whole/fit.tar" for i in range(len(self.hosts))]
        self.wait_for("local backups", lambda: all(path.exists() for path in paths))

    def reach(self, step, checkpoint=10, on=0):
        """Lets the job train up to a step, and waits until it has recorded the checkpoint."""
        self.gate(step)
        self.wait_for(f"step {step}", lambda: step in self.pulled())
        self.wait_for_status(on, "the checkpoint", lambda s: s["checkpoint"] >= checkpoint and s["step"] == step)

    def says(self, launcher, pattern):
        self.wait_for(repr(pattern), lambda: not launcher.runs or re.search(pattern, launcher.output))
        self.assertTrue(re.search(pattern, launcher.output), f"no {pattern!r} in {launcher.log.name}{self.outputs()}")

    def ends(self, launchers, *codes):
        for launcher in launchers:
            self.wait_for(f"the end of {launcher.log.name}", lambda: not launcher.runs)
            self.assertIn(launcher.process.returncode, codes, launcher.log.name + self.outputs())

    def completes(self, launchers, ranks, bundle=1):
        """Lets the job finish, and compares its model with that of one undisturbed process."""
        self.gate(self.steps)
        self.ends(launchers, 0)
        alone = self.run_to_end("--ranks", str(ranks), "--bundle", str(bundle), "--fresh", "fit.py")
        self.assertEqual(self.result("".join(launcher.output for launcher in launchers)), self.result(alone))
        if os.environ.get("SHOW"):
            print(self.outputs())
