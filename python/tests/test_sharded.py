"""A process group under fully_shard as one worker of a synchronous job."""

import copy
import logging
import os
import re
import signal
import subprocess
import sys
import unittest

import torch
import torch.distributed as dist

import tributary
from cluster import PYTHONPATH, long
from groups import TOKENS, Groups, adamw, descend, in_group, llama, lora, loss_of, shard, train, vector
from test_ddp import ROOT
from test_epochs import warnings
from tributary._core.model import digest
from tributary._loop.sharded import site_of
from tributary._worker import program


def mesh_of(*shape):
    return dist.device_mesh.init_device_mesh("cpu", shape, mesh_dim_names=("replicate", "shard")[-len(shape):])


class Workers(Groups):
    def wrap(self, model, job, optimizer=None, **options):
        return tributary.wrap(model, optimizer or adamw(model), job, **{"steps": 4, "ranks": 1, "nats": self.nats, **options})

    def run_job(self, model, job, **options):
        opt = self.wrap(model, job, **options)
        return train(model, opt, opt.loader(TOKENS, 2, seed=0))


class Results(Workers):
    def against_fsdp(self, job, make, within=1e-6, clip=None, accumulate=1):
        """Trains 8 steps in a job, and then the same batches with torch's AdamW."""
        def run(model, opt, batches, clips):
            seen = []
            for x in batches:
                seen.append(x)
                model.set_requires_gradient_sync(len(seen) % accumulate == 0)
                loss_of(model, x).backward()
                if len(seen) % accumulate == 0:
                    if clips:
                        self.assertGreater(float(torch.nn.utils.clip_grad_norm_(model.parameters(), clip).full_tensor()), clip)
                    opt.step()
                    opt.zero_grad()
            return seen

        model, plain = make(), make()
        start, opt = vector(model), self.wrap(model, job, steps=8, clip=clip)
        with self.assertNoLogs("tributary"):
            batches = run(model, opt, opt.loader(TOKENS, 2, seed=0, accumulate=accumulate), False)
        run(plain, adamw(plain), batches, clip is not None)
        self.assertEqual(len(batches), 8 * accumulate)
        self.assertGreater(float((vector(model) - start).abs().max()), 5e-3)
        self.assert_same(vector(model), vector(plain), within)

    @in_group(3)
    def test_uneven_shards_with_ties_clipping_and_accumulation(self):
        self.against_fsdp("three", lambda: shard(llama(tie_word_embeddings=True)), clip=0.1, accumulate=2)

    @long
    @in_group(2)
    def test_two_processes_and_bfloat16(self):
        self.against_fsdp("two", lambda: shard(llama()))
        policy = dist.fsdp.MixedPrecisionPolicy(param_dtype=torch.bfloat16, reduce_dtype=torch.float32)
        self.against_fsdp("bfloat16", lambda: shard(llama(), mp_policy=policy), within=2e-4)

    @long
    @in_group(4)
    def test_hsdp(self):
        mesh = mesh_of(2, 2)
        self.against_fsdp("hsdp", lambda: shard(llama(), mesh=mesh))

    @long
    @in_group(4)
    def test_meshes_within_the_world(self):
        """Two groups of one world are two workers, and the second does not begin at torch's rank 0."""
        meshes = dist.device_mesh.init_device_mesh("cpu", (2, 1, 2), mesh_dim_names=("worker", "replicate", "shard"))
        plain = self.run_job(shard(llama(), mesh=meshes["shard"]), f"alone-{dist.get_rank() // 2}", ranks=2)
        for job, mesh in ("rows", meshes["shard"]), ("planes", meshes["replicate", "shard"]):
            self.assert_same(self.run_job(shard(llama(), mesh=mesh), job, ranks=2, settings={"workers": 2}), plain)

    @in_group(2)
    def test_equals_ddp_and_evaluation_changes_nothing(self):
        want = self.run_job(torch.nn.parallel.DistributedDataParallel(llama()), "ddp", ranks=2)
        model = shard(llama())
        inner = adamw(model)
        loss_of(model, TOKENS[:2])  # the model has gathered parameters when it is wrapped
        opt = self.wrap(model, "evaluates", inner, ranks=2)
        for x in opt.loader(TOKENS, 2, seed=0):
            opt.zero_grad()
            loss_of(model, x).backward()
            with torch.no_grad():
                loss_of(model, TOKENS[:2])
            opt.step()
        self.assert_same(vector(model), want)
        finished, loaded = shard(llama(seed=5)), shard(llama(seed=5))
        with self.assertLogs("tributary"):
            self.assertTrue(self.wrap(finished, "ddp", ranks=2).leads)
        self.assertEqual(tributary.load("ddp", loaded, nats=self.nats), 4)
        self.assert_same(torch.stack([vector(finished), vector(loaded)]), want)

    @long
    @in_group(2)
    def test_evaluated_weights_shadow_store_and_epochs_equal_ddp(self):
        def run(job, parallel, **options):
            model, average = llama(), llama().requires_grad_(False)
            runs = parallel(model)
            if runs is model:
                shard(average)
            both, seen = torch.nn.ModuleList([model, average]), []
            opt = tributary.Optimizer(both, job, lr=1e-2, steps=9, ranks=2, nats=self.nats, store=average, group=dist.group.WORLD, **options)
            for epoch, batches in opt.epochs(TOKENS[:24], 2, seed=0):
                for x in batches:
                    opt.zero_grad()
                    loss = loss_of(runs, x)
                    with opt.shadow() if "settings" in options else torch.no_grad():
                        seen.append(loss_of(model, x))
                    loss.backward()
                    opt.step()
                    with torch.no_grad():
                        for a, p in zip(average.parameters(), model.parameters()):
                            a.mul_(0.5).add_(p * 0.5)
                opt.eval()
                with torch.no_grad():
                    seen.append(loss_of(model, TOKENS[:2]))
                opt.train()
                self.assertEqual(opt.leads, runs is model or dist.get_rank() == 0)
                if epoch == 1 and dist.get_rank() == 1:
                    opt.stop()
            self.assertEqual((opt.ended, opt.version), (True, 6))
            return torch.cat([vector(both), torch.stack(seen)])

        for job, options in ("shadow", {"settings": {"optimizer": {"shadow": {"rate": 0.25}}}}), ("averaged", {"rule": "schedule_free_adamw"}):
            with warnings() as lines:
                self.assert_same(run(f"{job}-fsdp", shard, **options), run(f"{job}-ddp", torch.nn.parallel.DistributedDataParallel, **options))
            # The check of the world size rightly names the collectives with which groups.py compares results.
            self.assertEqual([line for line in lines if not re.search(r"4 batches.*: \S*groups.py:\d+$", line)], [])

    @in_group(3)
    def test_meta_device_and_loaded_state(self):
        batches = TOKENS[dist.get_rank()::3].split(2)[:6]
        plain = shard(llama())
        inner = adamw(plain)
        train(plain, inner, batches[:3])
        weights, state = copy.deepcopy((plain.state_dict(), inner.state_dict()))
        want = train(plain, inner, batches[3:])
        for job in "wrapped", "given":
            with torch.device("meta"):
                model = shard(llama())
            self.assert_refused("embed_tokens.weight is still on the meta device: call model.to_empty", self.wrap, model, job)
            model.to_empty(device="cpu").load_state_dict(weights)
            model.model.rotary_emb = plain.model.rotary_emb
            if job == "wrapped":
                loaded = adamw(model)
                loaded.load_state_dict(copy.deepcopy(state))
                opt = self.wrap(model, job, loaded, steps=3, recompute=False)
            else:
                opt = tributary.Optimizer(model, job, lr=1e-3, weight_decay=0.01, state=state, steps=3, ranks=1, recompute=False, nats=self.nats)
            self.assert_same(train(model, opt, batches[3:]), want, 1e-6)
            moment = inner.state_dict()["state"][1]["exp_avg"].full_tensor()
            if dist.get_rank() == 0:
                self.assert_same(opt.state_dict()["state"][1]["exp_avg"], moment, 1e-6)

    @in_group(3)
    def test_frozen_layers_stay_sharded(self):
        self.against_fsdp("lora", lambda: shard(lora()))
        model, whole = shard(lora()), lora()
        for m in model, whole:
            m.register_parameter("long", torch.nn.Parameter(-torch.arange(7000.0).view(100, 70), requires_grad=False))
        model.long = torch.nn.Parameter(dist.tensor.distribute_tensor(whole.long, model.lm_head.weight.device_mesh, [dist.tensor.Shard(0)]), False)
        self.assertEqual(digest(dict(model.named_parameters()), site_of(model)), digest(dict(whole.named_parameters())))
        del model.long
        with torch.no_grad():
            model(TOKENS[:2])
        tributary.load("lora", model, nats=self.nats)
        del whole.long
        tributary.load("lora", whole, nats=self.nats)
        with torch.no_grad():
            self.assert_same(model(TOKENS[:2]).logits, whole(TOKENS[:2]).logits)

    @in_group(2)
    def test_unused_layer_keeps_its_values(self):
        """Zeros that zero_grad() has left are no gradient, so weight decay and momentum do not act."""
        model = shard(llama())
        opt, seen = self.wrap(model, "unused"), []
        for step, x in enumerate(opt.loader(TOKENS, 2, seed=0)):
            model.config.num_hidden_layers = 1 if step == 2 else 2
            opt.zero_grad(set_to_none=False)
            loss_of(model, x).backward()
            opt.step()
            seen.append(vector(model.model.layers[1]))
        self.assertEqual([torch.equal(a, b) for a, b in zip(seen, seen[1:])], [False, True, False])


class Kills(Workers):
    def work(self, job, victim=None, workers=1):
        """The victim dies at step 2, when a part of its gradient has reached the first process."""
        model = shard(llama(attention_dropout=0.1))
        opt, moved = self.wrap(model, job, ranks=2, settings={"workers": workers}), []
        gather = opt._loop.member.site.gather

        def dies(*args):
            moved.append(opt._due.step)
            if moved.count(2) == 5 and dist.get_rank() == victim:
                os.kill(os.getpid(), signal.SIGKILL)
            gather(*args)

        opt._loop.member.site.gather = dies
        try:
            return train(model, opt, opt.loader(TOKENS, 2, seed=0))
        except RuntimeError:  # the victim is gone
            if victim is None:
                raise

    def kill(self, *cases):
        want, _ = self.finish(self.start(2, self.work, f"undisturbed-{len(cases)}"))
        for victim, workers in cases:
            with self.subTest(victim=victim, workers=workers):
                job = f"killed-{victim}-{workers}"
                other = self.start(2, self.work, job, None, workers) if workers == 2 else None
                killed = self.start(2, self.work, job, victim, workers)
                self.assertEqual(self.finish(killed, None), [])
                self.assertEqual(killed[victim].exitcode, -signal.SIGKILL)
                self.assert_same(torch.stack(self.finish(other or self.start(2, self.work, job))), want)

    def test_restart_after_the_second_process_died(self):
        self.kill((1, 1))

    @long
    def test_first_process_and_takeovers(self):
        self.kill((0, 1), (0, 2), (1, 2))


class Mistakes(Workers):
    def diloco(self, model, inner=None, **options):
        return tributary.DiLoCo(model, inner or adamw(model), options.pop("job", "refused"), every=2, steps=2, nats=self.nats, **options)

    @in_group(2)
    def test_refused_models(self):
        fsdp, Shard = dist.fsdp, dist.tensor.Shard
        model = shard(llama())
        late = llama()
        early = adamw(late)
        with torch.device("meta"):
            meta = shard(llama())
        mixed = llama()
        fsdp.fully_shard(mixed.model.layers[0], mesh=mesh_of(2, 1))
        table = fsdp.fully_shard(torch.nn.Sequential(torch.nn.Linear(2, 2))).append(tributary.Embedding(4))
        cases = (
            (r"embed_tokens.weight has the placements \(Shard\(dim=1\),\): want Shard\(0\) or Replicate",
             shard(llama(), shard_placement_fn=lambda p: Shard(p.dim() - 1)), None, {}),
            (r"layers.0.self_attn.q_proj.weight has the placements .* on the mesh \[\[0\], \[1\]\].* on one mesh", fsdp.fully_shard(mixed), None, {}),
            (r"group= has the processes \[0\], and the model's mesh has \[0, 1\]", model, None, {"group": dist.new_group([0])}),
            ("call fully_shard first, then make the optimizer", shard(late), early, {}),
            ("on the meta device: call model.to_empty.* initialize", meta, None, {}),
            ("outside of the modules under fully_shard", model.model, None, {}),
            ("FSDP1", fsdp.FullyShardedDataParallel(llama(), device_id=torch.device("cpu")), None, {}),
            ("cannot train the embedding table '1'", table, None, {}),
        )
        for pattern, bad, inner, options in cases:
            self.assert_refused(pattern, self.wrap, bad, "refused", inner, **options)
            self.assert_refused(pattern, self.diloco, bad, inner, **options)
            self.assert_refused(pattern, self.diloco, bad, inner, fragments=2, **options)
            if inner is None:
                self.assert_refused(pattern, tributary.Optimizer, bad, "refused", nats=self.nats, **options)
        self.assert_refused("ZerothOrder does not support", tributary.ZerothOrder, model, "refused", nats=self.nats)
        self.assert_refused("TorchClient does not support", tributary.TorchClient, model, print)
        self.assert_refused("follow does not support", tributary.follow, model, "refused", nats=self.nats)
        self.assert_refused("sam needs the loss of a batch more than once.* not under fully_shard", self.wrap, model, "refused", rule="sam")
        self.assertNotIn("refused", self.cluster.ps("jobs"))

    @in_group(2)
    def test_refused_loops(self):
        me = dist.get_rank()
        for form, join in enumerate((lambda m, inner, job: self.wrap(m, job, inner, recompute=False), lambda m, inner, job: self.diloco(m, inner, job=job),
                                     lambda m, inner, job: self.diloco(m, inner, job=job, fragments=1))):
            model = llama()
            inner = adamw(model)
            joined = join(model, inner, f"late-{form}-{me}")
            self.assert_refused("call fully_shard first", descend, shard(model), inner if form else joined, TOKENS[:2])
            joined.close()

            inner = adamw(model)
            joined = join(model, inner, f"scaled-{form}")
            loss_of(model, TOKENS[:2]).backward()
            torch.amp.GradScaler("cpu", enabled=False).step(inner if form else joined)
            scaler = torch.amp.GradScaler("cpu")
            scaler.scale(loss_of(model, TOKENS[:2])).backward()
            self.assert_refused("GradScaler is not supported under fully_shard", scaler.step, inner if form else joined)
            joined.close()

    @in_group(2)
    def test_changes_in_one_shard_are_noticed_by_all(self):
        def second(change):
            return lambda model: dist.get_rank() == 1 and change(model.lm_head.weight.to_local().data)

        def average(model):
            twin.lm_head.weight.data.add_(1), twin.model.embed_tokens.weight.data.add_(1)

        twin = shard(llama())
        for job, change, pattern in (("writes", second(lambda w: w.mul_(2)), "writes to the parameter lm_head.weight"),
                                     ("copies", average, "changes a copy of the model")):
            model = shard(llama())
            opt = self.wrap(model, job, steps=10 if job == "copies" else 2)
            with self.assertLogs("tributary") if job == "copies" else self.assertRaises(tributary.Refused) as found:
                for x in opt.loader(TOKENS, 2, seed=0):
                    descend(model, opt, x)
                    with torch.no_grad():
                        change(model)
            self.assertRegex("\n".join(found.output) if job == "copies" else str(found.exception), pattern)

        opt = self.wrap(model, "loads", recompute=False)
        model.load_state_dict(shard(llama(seed=3)).state_dict())
        with self.assertRaisesRegex(tributary.TributaryError, "load weights first"):
            descend(model, opt, TOKENS[:2])
        opt.close()
        dist.fsdp.fully_shard((partly := llama(seed=3)).model.layers[0])
        self.assertRaisesRegex(tributary.Refused, "embed_tokens.weight is not sharded", self.wrap, partly, "loads", recompute=False)
        with self.assertLogs("tributary", "WARNING") as logs:
            logging.getLogger("tributary").warning("")  # assertLogs needs one record.
            self.wrap(partly, "loads", recompute=False, allow="unsharded").close()
        self.assertEqual("was made before" in logs.output[-1], dist.get_rank() == 0)

    def test_groups_compare_themselves_with_other_workers(self):
        def work(job, parallel, seed, size, workers=2, steps=3):
            model = parallel(lora(seed))
            with self.assertLogs("tributary") as logs:
                logging.getLogger("tributary").info("Not every process warns.")
                try:
                    opt = self.wrap(model, job, ranks=2, steps=steps, settings={"workers": workers})
                    train(model, opt, opt.loader(TOKENS, size, seed=seed))
                except (tributary.Refused, tributary.Stopped) as e:
                    logs.output.append(repr(e))
            return "\n".join(logs.output)

        ddp = torch.nn.parallel.DistributedDataParallel
        said = "".join(self.finish(self.start(2, work, "sizes", shard, 0, 2) + self.start(1, work, "sizes", shard, 0, 2)))
        self.assertRegex(said, "rank 0: the size of the process group, on which a rank's batch depends, is [12] here and [12] there; want")
        said = "".join(self.finish(self.start(2, work, "others", ddp, 0, 2) + self.start(2, work, "others", ddp, 1, 3)))
        self.assertRegex(said, "Refused.*the digest of frozen layers is .* the batch size is .* seed is . here and . there")
        self.finish(self.start(2, work, "later", ddp, 0, 2, 1))
        said = "".join(self.finish(self.start(1, work, "later", shard, 0, 2, 1, 4)))
        self.assertRegex(said, "Refused.*a group of 1 processes would continue rank 0 from one of 2")


class Example(Groups):
    @long
    def test_llama(self):
        env = {**os.environ, "TRIBUTARY_NATS": self.nats, "TRIBUTARY_WORKER": os.path.abspath(program()), "PYTHONPATH": PYTHONPATH,
               "GLOO_SOCKET_IFNAME": "lo", "OMP_NUM_THREADS": "1"}
        for options in [], ["--diloco"]:
            run = subprocess.run([sys.executable, "-m", "torch.distributed.run", "--rdzv-backend=c10d", "--rdzv-endpoint=127.0.0.1:0",
                                  "--local-addr=127.0.0.1", "--nproc_per_node=2", ROOT / "examples/pytorch/llama_fsdp.py", *options],
                                 env=env, capture_output=True, text=True, timeout=300)
            self.assertEqual(run.returncode, 0, run.stderr)
            self.assertLess(float(run.stdout.split()[-1]), 1)


if __name__ == "__main__":
    unittest.main()
