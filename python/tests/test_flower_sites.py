"""`tributary flower server` and `site` with a real broker and TLS."""

import json
import shutil
import signal
import socket
import subprocess
import unittest

import numpy as np

import tributary
from cluster import PS, long, until
from flower_studies import Case, needs_flower, pairs

NAMES = "north", "south", "west"
KILLED = -signal.SIGKILL


@needs_flower
class AtSites(Case):
    side_by_side = True

    def setUp(self):
        super().setUp()
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        for flags in f"--address=127.0.0.1:{self.port}", *(f"--add={name} --job=j" for name in NAMES):
            subprocess.run([PS, "keys", "keys", *flags.split()], check=True, stdout=subprocess.DEVNULL, cwd=self.folder)
        self.broker = self.start_broker()

    def start_broker(self):
        return self.start("broker", "broker", f"--port={self.port}", "--dir=broker", "--keys=keys/broker")

    def server(self, *flags, app="new", study="study", sites=3, env={}, **config):
        flags = *flags, "--sites", ",".join(NAMES[:sites]), *(["--run-config", pairs(config)] if config else [])
        return self.start(study, "flower", "server", app, "--job=j", "--dir", study, "--creds=keys/operator.creds", *flags, **env)

    def site(self, number, *flags, app="new", study="study", **env):
        config = f"partition-id={number} num-partitions=3"
        return self.start(study, "flower", "site", app, "--job=j", f"--creds=keys/{NAMES[number]}.creds", "--node-config", config, *flags, **env)

    def reach(self, place):
        until((self.results("study") / place).exists)

    def go(self):
        (self.results("study") / "go").touch()

    def has_computed(self, count):
        return (self.results("study") / "calls").exists() and len(self.calls("study")) >= count

    def test_the_simulations_digest_despite_kills_of_the_server_a_site_and_the_broker(self):
        config = dict(parts="private loop", noise=True)
        sites = [self.site(0, "--reproducible", KILL="client 1.0"), self.site(1, "--reproducible", HOLD="client 2.1"), self.site(2, "--reproducible")]
        server = self.server("--reproducible", **config)
        self.ended(sites[0], KILLED)
        sites[0] = self.site(0, "--reproducible")
        self.reach("client 2.1")
        until(lambda: self.has_computed(8))  # The other two have answered round 2, and the server has not saved that.
        server.kill()
        self.broker.kill()
        self.broker.wait()
        self.go()
        self.broker = self.start_broker()
        self.ended(self.server("--reproducible", env={"KILL": "loop 2"}, **config), KILLED)
        server = self.server("--reproducible", **config)
        digest = self.digest(self.ended(server))
        for site in sites:
            self.ended(site)
        self.assertEqual(self.digest(self.simulate("simulation", **config)), digest)
        self.assertEqual(self.result("study"), self.result("simulation"))
        self.assertCountEqual(self.calls("study"), self.calls("simulation"), "no site computes a message twice")
        stored = [file for file in self.folder.glob("tributary/sites/j-*/node-*/*") if file.name != "lock"]
        self.assertEqual([b"reply" in file.read_bytes() for file in stored], [False] * 3)

    def test_timeouts_and_connected_sites_are_replayed(self):
        config = dict(parts="arrivals", timeout=4, rounds=3)
        sites = [self.site(0, RAISE="client 2.0"), self.site(1, HOLD="client 1.1")]
        output = self.ended(self.server(env={"KILL": "arrivals 1"}, **config), KILLED)
        self.assertIn("site 'south' has not answered train in time", output)
        first = json.loads((self.results("study") / "seen 1").read_text())[0]
        self.assertEqual(first, [[1000, 1001], [1000], []])
        self.go()
        sites.append(self.site(2))
        until(lambda: "waiting for job" in sites[2].text())
        output = self.ended(self.server(**config))
        everyone = [1000, 1001, 1002]
        self.assertEqual(self.result("study"), [[first, [everyone, [1001, 1002], ["raised ValueError"]], [everyone, everyone, []]]])
        self.assertEqual([c["outcome"] for c in self.rounds("study")[0]["clients"]], ["counted", "too late"])
        self.assertIn("patient 17", self.ended(sites[0]))
        self.assertNotIn("patient 17", output)

    def test_noise_is_secret_but_the_same_after_a_resume(self):
        def run(study, kills):
            sites = [self.site(n, study=study) for n in range(2)]
            for kill in kills:
                self.ended(self.server(study=study, sites=2, env={"KILL": kill}, **config), KILLED)
            self.ended(self.server(study=study, sites=2, **config))
            for site in sites:
                self.ended(site)
            return self.result(study)[0]

        config = dict(parts="Halving loop", noise=True, rounds=2)
        one, other = run("one", ["Halving 2", "loop 1"]), run("other", [])
        self.assertNotEqual(one[0], other[0], "the sites' noise")
        self.assertNotEqual(one[2][0][1], other[2][0][1], "the server's random numbers")
        drawn = [json.loads(line) for line in (self.results("one") / "drawn").read_text().splitlines()]
        self.assertEqual(drawn[:2], drawn[2:4])
        self.assertEqual(self.result("one")[1], self.result("other")[1], "replies that the app has polled for")
        self.assertEqual(len(self.calls("one")), len(self.calls("other")))

    def test_secagg_survives_a_kill_between_its_stages(self):
        sites = [self.site(n, app="masked", HOLD="collect_masked_vectors 2.2") for n in range(3)]
        server = self.server(app="masked", least=3, rounds=2)
        self.reach("collect_masked_vectors 2.2")
        until(lambda: self.has_computed(15 + 8))
        server.kill()
        server.wait()
        self.go()
        self.ended(self.server(app="masked", least=3, rounds=2))
        for site in sites:
            self.ended(site)
        self.assertEqual(len(self.calls("study")), 2 * 3 * 5, "each site has gone through each stage once")
        np.testing.assert_allclose(self.result("study"), self.plain_loop("old_", rounds=2), atol=1e-4)

    def test_a_site_never_goes_back(self):
        sites = [self.site(n, "--dir", NAMES[n]) for n in range(2)]
        self.ended(self.server(sites=2, env={"KILL": "FedAvg 1"}), KILLED)
        shutil.copytree(self.folder / "study", self.folder / "copy")
        self.ended(self.server(sites=2, env={"KILL": "FedAvg 2"}), KILLED)
        shutil.copytree(self.folder / "south", self.folder / "older")
        self.ended(self.server(sites=2, env={"KILL": "FedAvg 3"}), KILLED)
        stale = self.server(sites=2, study="copy")
        for site in sites:
            self.assertIn("as if its folder were an older copy", self.ended(site, 1))
        until(lambda: "the server has gone back" in stale.text())
        stale.kill()
        stale.wait()
        sites = [self.site(0, "--dir=north"), self.site(1, "--dir=older")]
        server = self.server(sites=2, rounds=4)
        self.assertIn("pass the earlier --dir, or --reset-lost-state", self.ended(sites[1], 1))
        self.ended(self.site(1, "--dir=older", "--reset-lost-state"))
        self.assertIn("it has lost its state", self.ended(server))

    @long
    def test_messages_to_an_absent_site_get_flowers_errors(self):
        self.site(0)
        server = self.server(sites=2, parts="expiry")
        until(lambda: (self.folder / "study/flower.json").exists() and "awaited" in self.command("status", "./study"))
        self.assertRegex(self.command("status", "./study"), r"site south +no round yet, awaited; it has not joined")
        self.assertIn("these sites do not know that the study has finished: south", self.ended(server))
        self.assertEqual(self.result("study"), [[3, 5]])
        late = self.site(1)
        until(lambda: "waiting for job" in late.text())
        self.assertIn("had already finished", self.ended(self.server(sites=2, parts="expiry")))
        self.ended(late)

    @long
    def test_mistakes_at_sites(self):
        self.assertIn("add --reproducible", self.ended(self.server("--seed=1"), 1))
        server = self.server("--max-reply=1KiB", sites=2)
        self.assertIn("pass --name, or the site's own --creds", self.command("flower", "site", "new", "--job=j", "--creds=keys/operator.creds", status=1))
        self.assertIn("the server runs the app 'new 1.0', and this site 'old 1.0'", self.ended(self.site(0, app="old"), 1))
        self.assertIn('"west" is not among the server\'s --sites', self.ended(self.site(2), 1))
        self.assertIn('a running server has the name "j"', self.ended(self.server(study="second"), 1))
        with self.assertRaisesRegex(tributary.Invalid, "join it with tributary flower site"):
            tributary.run_client("j", type("Client", (), {"fit": print})(), creds=str(self.folder / "keys/south.creds"))
        self.site(0), self.site(1, "--creds=keys/operator.creds", "--name=south")
        self.assertRegex(self.ended(server, 1), "all nodes have failed in train.*exceeds --max-reply, which is 1KiB")


if __name__ == "__main__":
    unittest.main()
