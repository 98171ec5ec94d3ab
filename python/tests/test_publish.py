"""Followers of a job with publish get every version in bfloat16, bit for bit."""

import copy
import importlib.util
import logging
import os
import pathlib
import re
import socket
import subprocess
import sys
import threading
import time
import unittest
import urllib.request
from unittest import mock

import torch

import tributary
from cluster import PS, Cluster, long, until
from proxy import Proxy

torch.set_num_threads(1)
EXAMPLE = pathlib.Path(__file__).parents[2] / "examples" / "pytorch" / "lm_samplers.py"
needs_transformers = unittest.skipUnless(importlib.util.find_spec("transformers"), "SKIPPED: needs current torch with transformers")


def network(seed=1):
    """A language model whose output layer is tied to its embedding, with a buffer that bfloat16 cannot hold."""
    torch.manual_seed(seed)
    model = torch.nn.Sequential(torch.nn.Embedding(300, 96), torch.nn.Linear(96, 96), torch.nn.Tanh(), torch.nn.Linear(96, 300, bias=False))
    model[3].weight = model[0].weight
    model.register_buffer("positions", torch.arange(1000))
    return model


def bits(tensors):
    return torch.cat([t.detach().to(torch.bfloat16).flatten() for t in tensors]).view(torch.int16).numpy().tobytes()


def step(opt, model):
    opt.seed_unit(0)
    tokens = torch.randint(32, (2, 9))

    def closure():
        opt.zero_grad()
        output = model(tokens[:, :-1])
        loss = torch.nn.functional.cross_entropy(getattr(output, "logits", output).flatten(0, 1), tokens[:, 1:].flatten())
        loss.backward()
        return loss

    opt.step(closure)


class Case(unittest.TestCase):
    servers = 3

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(cls.servers)
        cls.addClassCleanup(cls.cluster.close)

    def train(self, model, job, steps=25, lr=1e-5, rule=None, **settings):
        opt = tributary.wrap(model, torch.optim.AdamW(model.parameters(), lr=lr), job, steps=steps, nats=self.cluster.nats,
                             settings={"publish": True, **settings}, **({"rule": rule} if rule else {}))
        self.addCleanup(opt.close)
        return opt

    def follow(self, model, job, **options):
        follower = tributary.follow(model, job, **{"nats": self.cluster.nats, **options})
        self.addCleanup(follower.close)
        return follower


class AgainstTorch(Case):
    def test_every_version(self):
        for job, options in {"one": dict(servers=1), "three": dict(servers=3), "stale": dict(staleness=2, pinned=True), "sam": dict(rule="sam")}.items():
            with self.subTest(job):
                model, sampler = network(), network(2).to(torch.bfloat16 if job == "one" else torch.float32)
                opt = self.train(model, job, **options)
                follower = self.follow(sampler, job)
                whole, trained, followed = follower.bytes, {}, {0: bits(sampler.parameters())}
                self.assertEqual(whole, len(followed[0]) + 2 * 1000)
                while not opt.ended:
                    trained[opt.version] = bits(model.parameters())
                    step(opt, model)
                    if follower.update():
                        followed[follower.version] = bits(sampler.parameters())
                        self.assertLess(follower.bytes, whole / 8)
                until(lambda: not follower.update() and follower.ended)
                trained[25], followed[follower.version] = bits(model.parameters()), bits(sampler.parameters())
                self.assertEqual(len(set(trained.values())), len(trained))
                self.assertGreaterEqual(len(trained.keys() & followed.keys()), 8 if job == "stale" else 26)
                self.assertEqual([v for v in trained.keys() & followed.keys() if followed[v] != trained[v]], [])
                self.assertEqual((follower.version, follower.update(), sampler.positions.tolist()), (25, False, list(range(1000))))
                self.assertTrue(torch.equal(sampler[3].weight.float(), model[3].weight.to(torch.bfloat16).float()))

    @needs_transformers
    def test_generate(self):
        import llama
        model, sampler = llama.llama(tie_word_embeddings=True), llama.llama(tie_word_embeddings=True).to(torch.bfloat16).eval()
        opt, follower, answers = self.train(model, "llama", steps=5, lr=1e-2), self.follow(sampler, "llama"), set()
        while not opt.ended:
            step(opt, model)
            follower.update()
            tokens = []
            for m in (sampler, copy.deepcopy(model).to(torch.bfloat16).eval()):
                torch.manual_seed(0)
                tokens.append(str(m.generate(torch.arange(3, 19).view(8, 2), do_sample=True, temperature=0.1, max_new_tokens=8, pad_token_id=0).tolist()))
            self.assertEqual(tokens[0], tokens[1])
            answers.add(tokens[0])
        self.assertGreater(len(answers), 2)

    def test_tensors_and_shadow(self):
        model, reference = network(), network(2)
        opt = self.train(model, "engine", optimizer={"shadow": {"reference": True}})
        follower = self.follow(None, "engine")
        first = dict(follower.tensors())
        for _ in range(3):  # One update brings several steps.
            step(opt, model)
        self.assertEqual((follower.update(), follower.version), (True, 3))
        for tensors, want in ((first, network()), (dict(follower.tensors()), model)):
            self.assertEqual(set(tensors), {"0.weight", "1.weight", "1.bias", "positions"})
            for name, p in want.named_parameters():
                self.assertTrue(torch.equal(tensors[name], p.to(torch.bfloat16)), name)
        self.follow(reference, "engine", shadow=True)
        self.assertTrue(torch.equal(reference[1].weight, network()[1].weight))
        with self.assertRaisesRegex(tributary.JobDiffers, r"0.weight of shape \(300, 96\), and this model has \(300, 8\)"):
            other = network()
            other[0] = torch.nn.Embedding(300, 8)
            self.follow(other, "engine")

    def test_publish_is_enabled_by_resume(self):
        model = network()
        opt = self.train(model, "later", publish=False)
        step(opt, model)
        with self.assertRaisesRegex(tributary.TributaryError, "run tributary stop later, and then tributary resume later --set publish=true; ") as refused:
            self.follow(None, "later")
        trained = bits([model[1].weight])
        opt.close()
        for command in str(refused.exception).split("run ")[1].split(";")[0].split(", and then "):
            subprocess.run([PS, *command.split()[1:], "--nats", self.cluster.nats], check=True, capture_output=True, timeout=120)
        follower = self.follow(None, "later")
        self.assertEqual((follower.version, bits([dict(follower.tensors())["1.weight"]])), (1, trained))

    def test_resume_overtakes_a_worker(self):
        with tributary.join("overtaken", {"w": [0.0]}, steps=5, nats=self.cluster.nats) as session:
            session.pull()
            self.cluster.ps("stop", "overtaken")
            with self.assertRaises(tributary.Stopped):
                session.push(0, null=True)
                session.pull()
            self.cluster.ps("resume", "overtaken")
            with self.assertRaisesRegex(tributary.TributaryError, "was resumed before this process read its model.*start the script again"):
                session.final()

    def test_layers_outside_of_the_job(self):
        self.train(network(), "smaller")
        larger = network().append(torch.nn.Linear(2, 2))
        with self.assertLogs("tributary", logging.WARNING) as logs:
            self.follow(larger, "smaller")
        self.assertRegex(logs.output[0], "has no tensor 4.weight")
        larger[4].requires_grad_(False)
        with self.assertNoLogs("tributary", logging.WARNING):
            self.follow(larger, "smaller")

    def test_refusals(self):
        with self.assertRaisesRegex(tributary.Invalid, r'settings\["publish"\]: .* shards keep only one version'):
            self.train(network(), "async", staleness=-1)
        self.train(network(), "async", staleness=-1, publish=False)
        with self.assertRaisesRegex(tributary.Invalid, "has no shadow, and cannot publish its parameters: .* only one version"):
            self.follow(None, "async")

    def test_slow_link(self):
        model, sampler, proxy, done = network(), network(2), Proxy(self.cluster.nats), threading.Event()
        self.addCleanup(proxy.close)
        self.train(model, "slow", steps=10**6, lr=1e-2, chunk=256).close()
        with mock.patch.dict(os.environ, TRIBUTARY_DIRECT="off"):
            follower = self.follow(sampler, "slow", nats=proxy.nats)

        def trainer():
            opt = self.train(model, "slow", steps=10**6, lr=1e-2, chunk=256)
            while not done.wait(0.03):
                step(opt, model)
            opt.close()

        proxy.rate, thread = 30e3, threading.Thread(target=trainer)
        thread.start()
        try:
            with self.assertLogs("tributary", logging.WARNING) as logs:
                while thread.is_alive() and not any("too slow" in line for line in logs.output):
                    before = follower.version, bits(sampler.parameters())
                    changed = follower.update()
        finally:
            done.set()
            thread.join()
        self.assertRegex("\n".join(logs.output), r"they need [\d.]+ [kKM]B/s, and [\d.]+ [kK]?B/s arrived; the model keeps")
        self.assertEqual((changed, follower.version, bits(sampler.parameters())), (False, *before))
        proxy.rate = 0
        until(lambda: not follower.update() and bits(sampler.parameters()) == bits(model.parameters()))

    @needs_transformers
    @long
    def test_example(self):
        done = subprocess.run([sys.executable, EXAMPLE, "--text", __file__, "--pretrain=3", "--steps=11", "--samplers=1"], text=True, capture_output=True,
                              env={**os.environ, "TRIBUTARY_NATS": self.cluster.nats}, timeout=300)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertRegex(done.stdout, r"step 10: reward [\d.]+ of version [6-9]")


class Reports(Case):
    token = "a-token-for-the-metrics-of-this-test"

    @classmethod
    def setUpClass(cls):
        with socket.create_server(("127.0.0.1", 0)) as free:
            cls.address = f"127.0.0.1:{free.getsockname()[1]}"
        cls.cluster = Cluster(1, "--http", cls.address, "--http-token", cls.token)
        cls.addClassCleanup(cls.cluster.close)

    def test_logs_are_counted(self):
        """The metric shows the logs up to their limit. A sampler beside the trainer is not taken for a moving average."""
        def logged():
            request = urllib.request.Request(f"http://{self.address}/metrics", headers={"Authorization": f"Bearer {self.token}"})
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as reply:
                return float(re.search(r'delta_log_bytes{\w+="counted"} (\S+)', reply.read().decode())[1])

        model = network()
        opt, follower = self.train(model, "counted", lr=1e-3), self.follow(network(2), "counted")
        limit = follower.bytes
        self.assertEqual(logged(), 0)
        with mock.patch.object(opt._loop.member, "warn", wraps=opt._warn) as warned:
            for _ in range(20):
                step(opt, model)
                follower.update()
        self.assertNotIn("a copy of the model", str(warned.call_args_list))
        self.assertTrue(follower.bytes <= logged() <= limit, (follower.bytes, logged(), limit))
        self.assertIn("deltas", self.cluster.ps("explain", "counted"))


class Kills(Case):
    servers = 2

    def test_no_version_is_wrong(self):
        """The follower runs beside the trainer while a server, the broker and the follower itself are killed."""
        model, want = network(), {}
        opt = self.train(model, "plain", steps=40, publish=False, checkpoint={"every": 8})
        while not opt.ended:
            want[opt.version] = bits(model.parameters())
            step(opt, model)
        want[40], final = bits(model.parameters()), [p.detach().clone() for p in model.parameters()]
        seen, followers = [], []
        sampler = network(2)  # In the thread this would draw from the generator that gives the trainer its tokens.

        def sample():
            while not followers or not followers[-1].ended:
                try:
                    with tributary.follow(sampler, "killed", nats=self.cluster.nats) as follower:
                        followers.append(follower)
                        while True:
                            seen.append((follower.version, bits(sampler.parameters()) == want[follower.version]))
                            if follower.ended:
                                break
                            time.sleep(0 if follower.update() else 0.01)
                except tributary.Lost:
                    pass

        def restart_server():
            self.cluster.kill("ps-2")
            self.cluster.serve("ps-2")

        def restart_broker():
            self.cluster.kill("broker")
            self.cluster.start("broker", "broker", "--port", self.cluster.nats.rsplit(":", 1)[1], "--dir", self.cluster.path("broker"))

        model, thread = network(), threading.Thread(target=sample, daemon=True)
        opt = self.train(model, "killed", steps=40, checkpoint={"every": 8})
        kills = {6: lambda: followers[-1]._worker.process.kill(), 14: restart_server, 27: restart_broker}
        thread.start()
        while not opt.ended:
            if opt.version in kills:
                until(lambda: seen and seen[-1][0] == opt.version)
                kills.pop(opt.version)()
            step(opt, model)
        thread.join(120)
        self.assertEqual(([v for v, right in seen if not right], seen[-1][0], followers[-1].ended, len(followers), kills), ([], 40, True, 2, {}))
        self.assertTrue(all(map(torch.equal, model.parameters(), final)))
