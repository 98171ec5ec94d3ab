"""Follows the advice in the package's messages, and checks that it helps. internal/test/e2e/advice/testdata/listed.txt says which test has which."""

import os
import pathlib
import re
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import numpy as np
import torch

import test_embeddings
import test_run
import tributary
from cluster import PS, Cluster, long, until
from sites import Regression
from test_embeddings import Case, exported
from test_epochs import flat, loss_of, network, warnings
from test_exports import click, rows_of
from tributary._tables.exported import map_tensors

setUpModule = test_embeddings.setUpModule
SMALL = {"shards": 1}


def ps(*args):
    return test_embeddings.cluster.ps(*args)


def descend(model, opt, *_):
    opt.zero_grad()
    loss_of(model, torch.ones(2, 4)).backward()
    opt.step()


def join(job=None, **options):
    return tributary.join(job, {"w": np.ones(2)}, **{"rule": "sgd", "lr": 0.1, "steps": 4, "settings": SMALL, **options})


def push(session, steps):
    """Makes steps and leaves. Returns the first of them."""
    with session:
        first = session.pull().step
        for _ in range(steps):
            session.pull()
            session.push(0, {"w": np.ones(2)})
        session.flush()
    return first


class Jobs(Case):
    def test_names_and_settings_of_jobs(self):
        with self.refused('has no name: pass job="my-model"'):
            join()
        with self.refused("the optimizer feddyn is for federated rounds.*tributary rules lists the others"):
            tributary.join("named", {"w": np.ones(2)}, rule="feddyn", steps=4)
        self.assertIn("adamw", subprocess.check_output([PS, "rules"], text=True))
        push(join("named", rule="adamw"), 2)
        with self.assertRaisesRegex(tributary.JobDiffers, r"choose another name or the same settings, or start over with tributary.delete\("):
            join("named", ranks=3)
        with self.assertLogs("tributary") as logs:
            self.assertEqual(push(join("named", rule="adamw"), 0), 2)
        self.assertIn("to start over, call tributary.delete('named') first", logs.output[0])
        tributary.delete("named")
        with join("named", settings={"checkpoint": {"every": 1}, **SMALL}) as s:
            self.assertEqual(s.pull().step, 0)
            s.push(0, {"w": np.ones(2)})
            until(lambda: "at step 1" in ps("status", "named"))
            with self.assertRaises(tributary.TributaryError):
                s.pull()
                s.push(0, {"w": np.full(2, np.nan)})
                s.flush()
        until(lambda: "halted" in ps("status", "named"))
        with self.refused("tributary resume continues the job from its latest checkpoint", tributary.Halted):
            push(join("named"), 1)
        ps("resume", "named")
        with self.assertLogs("tributary"):
            self.assertEqual(push(join("named"), 1), 1)

    def test_jobs_that_have_ended(self):
        def come():
            self.join(torch.nn.ParameterDict({"w": torch.nn.Parameter(torch.ones(2))}), "over", settings=SMALL)

        push(join("over"), 1)
        ps("stop", "over")
        with self.refused("ended before this process came .* tributary model over; to continue it tributary resume over", tributary.Stopped):
            come()
        self.assertIn("at step 1 saved", ps("model", "over", "-o", test_embeddings.cluster.path("over.safetensors")))
        ps("resume", "over")
        with self.assertLogs("tributary"):
            self.assertEqual(push(join("over"), 3), 1)
        until(lambda: "finished" in ps("status", "over"))
        with self.refused(r"to train again another name or tributary.delete\('over'\)", tributary.Done):
            come()
        tributary.delete("over")
        self.assertEqual(push(join("over"), 1), 0)

    @long
    def test_absent_server(self):
        cluster = Cluster(0)
        self.addCleanup(cluster.close)
        impatient = mock.patch.dict(os.environ, TRIBUTARY_WAIT="1s")
        with warnings():
            with impatient, self.refused("no parameter server within 1s: start one with tributary serve", tributary.TributaryError):
                join("j", nats=cluster.nats)
            cluster.serve("ps-1")
            push(join("j", nats=cluster.nats), 1)
            cluster.ps("stop", "j")
            cluster.kill("ps-1")
            with impatient, self.refused("was not ready for this script's settings within 1s: see tributary status j", tributary.TributaryError):
                join("j", nats=cluster.nats, steps=6)
            self.assertIn("ps-1", cluster.ps("status", "j"))
            cluster.serve("ps-1")
            self.assertEqual(push(join("j", nats=cluster.nats, steps=6), 5), 1)

    def test_federated_jobs(self):
        fields = {"federated": {"clients": 1, "min_available_nodes": 1, "rounds": 2}, "checkpoint": {"every": 1}}
        table, schema = test_embeddings.ROOT / "internal/test/e2e/advice/testdata/files/t.csv", test_embeddings.cluster.path("schema.json")
        subprocess.run([PS, "data", table, "-o", schema], check=True, capture_output=True)
        self.assertIn("submitted", ps("submit", str(table.with_name("local.yaml")), "--set", "name=built-in", "--set", f"data.schema={schema}"))
        with self.refused("do not run their own code: .* create a job with tributary.submit", tributary.TributaryError):
            tributary.run_client("built-in", Regression(0), name="site")
        self.assertTrue(tributary.submit("sites", Regression(0), **fields))
        trained = tributary.run_client("sites", Regression(0), name="site")
        with self.assertLogs("tributary") as logs:
            self.assertFalse(tributary.submit("sites", Regression(0), **fields))
        self.assertIn("to start over, call tributary.delete('sites') first", logs.output[0])
        tributary.delete("sites")
        self.assertTrue(tributary.submit("sites", Regression(0), **fields))

        class Failing(Regression):
            def fit(self, parameters, config):
                if config["server_round"] == 2:
                    raise ZeroDivisionError
                return super().fit(parameters, config)

        with tempfile.TemporaryDirectory() as folder:
            with self.assertRaises(ZeroDivisionError):
                tributary.simulate(Failing, dir=folder + "/run", **fields)
            refusal = subprocess.run([PS, "simulate", "--resume", folder + "/run"], capture_output=True, text=True).stderr
            self.assertIn("call tributary.simulate in Python, with dir= and resume=True", refusal)
            np.testing.assert_equal(list(tributary.simulate(Regression, dir=folder + "/run", resume=True, **fields).arrays), trained)


class Models(Case):
    def test_weights_of_a_new_job(self):
        other = {name: x + 1 for name, x in network().state_dict().items()}
        model = network()
        opt = self.join(model, "weights")
        model.load_state_dict(other)
        with self.refused(r"load weights first, then make the optimizer, .* after tributary.delete\(job\)", tributary.TributaryError):
            descend(model, opt)
        opt.close()
        model.load_state_dict(other)
        want = flat(model)
        with warnings() as lines:
            self.join(model, "weights").close()
            self.assertRegex(lines.pop(), r"was made before, .* call tributary.delete\(job\) first")
            tributary.delete("weights")
            model.load_state_dict(other)
            opt = self.join(model, "weights")
            self.assertTrue(torch.equal(flat(model), want))
            while not opt.ended:
                descend(model, opt, *opt.unit)
        self.assertEqual(lines, [])

    def test_weights_of_workers_without_a_launcher(self):
        def start(maker, *models):
            """Lets one process make the job, and two others join it. Returns their warnings."""
            options = {"ranks": 2, "settings": {"workers": 2, **SMALL}}
            tributary.join("by-hand", {n: p.detach().numpy() for n, p in maker.named_parameters()}, rule="sgd", lr=0.1, steps=4, **options).close()
            with warnings() as lines, ThreadPoolExecutor(2) as pool:
                for opt in list(pool.map(lambda model: self.join(model, "by-hand", **options), models)):
                    opt.close()
            return [line for line in lines if "made before" in line]

        other = network()
        torch.nn.init.ones_(other[0].weight)
        [line] = start(other, network(), network())
        self.assertRegex(line, r"call tributary.delete\(job\) first, and give every worker the same seed or weights")
        tributary.delete("by-hand", force=True)
        models = network(), network()
        self.assertEqual(start(network(), *models), [])
        self.assertTrue(all(torch.equal(flat(model), flat(network())) for model in models))

    def test_buffer_that_gets_its_shape(self):
        model = network()
        model.register_buffer("seen", torch.zeros(1))
        model.register_forward_hook(lambda m, x, y: m.seen.resize_(2).zero_() is None or None)
        with self.refused(r"run one forward pass before you make the optimizer, and start over with .* tributary.delete\(job\)"):
            self.train(descend, model, job="shaped")
        tributary.delete("shaped")
        model(torch.ones(2, 4))
        self.assertEqual(self.train(descend, model, job="shaped")[1].version, 4)

    def test_long_schedule(self):
        with mock.patch("tributary._core.schedule.MOST", 5), self.refused("5 are the most: use a schedule of the job", ValueError):
            self.join(network(), steps=9, schedule=lambda o: torch.optim.lr_scheduler.CosineAnnealingLR(o, 9))
        rates = []
        self.train(lambda model, opt, *_: (rates.append(opt.param_groups[0]["lr"]), descend(model, opt)), network(), steps=9,
                   settings={"optimizer": {"schedule": {"kind": "cosine", "warmup": 0}}})
        np.testing.assert_allclose(rates, 0.05 * (1 + np.cos(np.arange(9) * np.pi / 9)), atol=1e-6)

    def test_missing_column(self):
        loss, columns = tributary.loss("dpo"), {}
        with self.refused("the batch lacks .* rules --objective dpo lists the columns") as refusal:
            loss(chosen=torch.zeros(2))
        listed = subprocess.check_output([PS, "rules", "--objective", "dpo"], text=True)
        for name in re.search("lacks (.*?);", str(refusal.exception))[1].split(", "):
            self.assertIn(name, listed)
            columns[name] = torch.zeros(2)
        self.assertAlmostEqual(loss(chosen=torch.zeros(2), **columns).item(), np.log(2), places=6)


class Tables(Case):
    def test_files_of_tables(self):
        model, files = tributary.Embedding(2), {}
        opt = self.join(model, "rows", steps=9, recompute=False, settings={"checkpoint": {"every": 1}})

        def export(step, **options):
            file = test_embeddings.cluster.path(f"rows-{step}-{options.get('since')}.safetensors")
            until(lambda: tributary.export(file, "rows", **options) == step)
            return file

        for step in range(1, 4):
            click(model, opt, step)
            until(lambda: f"at step {step}" in ps("status", "rows"))
            files[step] = export(step)
        want = rows_of(tributary.Embedding.load(files[3]))
        with self.refused("cannot start from a file of changed rows: leave out --since or --state", tributary.TributaryError):
            export(3, since=2, state=True)
        with self.refused("is a whole export.* put it first, and leave out the files before it"):
            tributary.Embedding.load([files[1], files[3]])
        with self.refused("steps 1 to 2 are missing .* export with --since 1"):
            tributary.Embedding.load([files[1], export(3, since=2)])
        self.assertEqual(rows_of(tributary.Embedding.load([files[1], export(3, since=1)])), want)

        with self.refused("got an empty list: want a file of tributary model"):
            tributary.Embedding.load([])
        with self.refused("has no embedding table: export a job that has one"):
            tributary.Embedding.load(exported(self.train(descend, network())[1].job))
        pathlib.Path(files[2]).write_text("id,row")
        with self.refused("not a safetensors file: export it with tributary model"):
            tributary.Embedding.load(files[2])
        self.assertRaisesRegex(tributary.TributaryError, "overwrite=True", tributary.export, files[2], "rows")
        tributary.export(files[2], "rows", overwrite=True)
        ps("model", "rows", "-o", files[2])
        self.assertEqual(rows_of(tributary.Embedding.load([files[2]])), want)

        tensors, served = map_tensors(files[2]), torch.nn.ModuleDict({"embedding": tributary.Embedding(2)})
        with self.refused("want int64 ids and one row for each, as tributary model exports them"):
            served.load_state_dict({**tensors, "embedding.ids": tensors["embedding.ids"].int()})
        served.load_state_dict(tensors)
        self.assertEqual(rows_of(served["embedding"]), want)

        ids = torch.tensor(want[0])
        with self.refused(r"a trace cannot read .* call the module's load\(file\) first", tributary.TributaryError):
            torch.jit._trace.trace(model, ids)
        opt.close()
        model.load(exported("rows"))
        self.assertEqual(torch.jit._trace.trace(model, ids[:1])(ids).tolist(), want[1])

    def test_rows_of_a_cluster_that_has_ended(self):
        file, ids = test_embeddings.cluster.path("local.safetensors"), torch.tensor([1, 2])
        with tributary.local():
            model, _ = self.train(lambda model, opt, rank, step: click(model, opt, step), tributary.Embedding(2), job="local")
            want = model(ids)
            tributary.export(file)
        with self.refused(r"has ended: .* call tributary.export\(file\) there and read the file with Embedding.load", tributary.TributaryError):
            model(ids)
        self.assertTrue(torch.equal(tributary.Embedding.load(file)(ids), want))


@long
class Launcher(test_run.Launch):
    def test_backups_on_one_server(self):
        self.script('tributary.join("j", {"w": np.ones(8)}, rule="sgd", lr=0.1, steps=3, replicas=2)')
        self.assertIn("leave out replicas", self.run_to_end("-n", "1", "--max-restarts", "0", "fit.py", code=1))
        self.script("train(steps=3)")
        self.result(self.run_to_end("-n", "1", "fit.py"))

    def test_full_tables(self):
        script = """
            s = tributary.join("j", {"w": np.ones(8)}, rule="sgd", lr=0.1, steps=12, settings={"embeddings": {"user": {"dim": 4}}, **SETTINGS})
            while True:
                ids = np.arange(200) + 200 * s.pull().step
                s.push(0, {"w": np.ones(8)}, embeddings={"user": (ids, np.ones((200, 4), np.float32))})
        """
        self.script(script.replace("SETTINGS", "{'embedding_memory': '64KiB', 'shards': 2}"))
        out = self.run_to_end("-n", "1", "--max-restarts", "0", "fit.py", code=1)
        advised = re.search(r"with settings=(\{.*?\}) in the script, the same command resumes it", out)
        self.script(script.replace("SETTINGS", advised[1]))
        self.assertIn("finished after 12 steps", self.run_to_end("-n", "1", "fit.py"))

    def test_job_of_another_cluster_is_stopped(self):
        cluster = test_embeddings.cluster
        self.script("train(lambda step: step == 3 and print('running', flush=True), steps=10**6)")
        for _ in range(2):
            p = self.start("-n", "1", "--nats", cluster.nats, "fit.py")
            self.read_until(p, "running|resuming at step")
            cluster.ps("stop", "fit")
            self.assertIn("or with tributary resume", self.finish(p))
            cluster.ps("resume", "fit")
