"""Federated fine-tuning with Hugging Face's Trainer, TRL and PEFT, on a tiny model. The long test runs the guide."""

import copy
import importlib.util
import json
import os
import pathlib
import re
import runpy
import socket
import subprocess
import sys
import tempfile
import unittest
import warnings
from unittest import mock

import torch

import tributary
from cluster import HANG_SECONDS, PYTHONPATH, long
from site_processes import PS, SitesCase
from test_creds import SecureCluster
from tributary._federated.round_seeds import SecretSeed

if not all(map(importlib.util.find_spec, ("trl", "peft"))):
    raise unittest.SkipTest("NOT RUN: it needs trl and peft")
os.environ["HF_HUB_DISABLE_TELEMETRY"] = "1"

import datasets  # noqa: E402
import peft  # noqa: E402
import tokenizers  # noqa: E402
import transformers  # noqa: E402
import trl  # noqa: E402
from safetensors.torch import load_file  # noqa: E402

import tributary.hf  # noqa: E402

ROOT = pathlib.Path(__file__).resolve().parents[2]
QUIET = dict(use_cpu=True, report_to="none", disable_tqdm=True, logging_strategy="no")
ALONE = {"clients": 1, "min_available_nodes": 1}
X = torch.randn(22, 4, generator=torch.Generator().manual_seed(1))


class Line(torch.nn.Module):
    def __init__(self, seen=None):
        super().__init__()
        torch.manual_seed(0)
        self.line = torch.nn.Linear(4, 1)
        self.seen = [] if seen is None else seen

    def forward(self, input_ids, labels):
        self.seen.append(labels.tolist())
        return {"loss": (self.line(X[labels])[:, 0] - 1).square().mean()}


def line_trainer(model, optimizers=(None, None), **options):
    rows = [{"input_ids": [0], "labels": row} for row in range(len(X))]
    args = transformers.TrainingArguments(**{"per_device_train_batch_size": 4, "learning_rate": 0.05, **QUIET, **options})
    trainer = transformers.Trainer(model, args, train_dataset=rows, eval_dataset={"a": rows[:2], "b": rows[2:]}, optimizers=optimizers)
    trainer.remove_callback(transformers.PrinterCallback)
    return trainer


def trained(model):
    return [p.detach().numpy() for p in model.parameters() if p.requires_grad]


class Case(SitesCase):
    def setUp(self):
        super().setUp()
        datasets.disable_progress_bars()
        transformers.logging.disable_progress_bar()
        self.enterContext(warnings.catch_warnings())
        warnings.simplefilter("ignore")


class OwnTrainer(Case):
    """A TorchClient whose train builds a Trainer."""

    def call(self, seed, /, before=lambda: None, **options):
        def train(model, config):
            before()
            line_trainer(model, max_steps=2, save_strategy="no", **options).train()
            return {"examples": 1, "noise": torch.rand(1).item()}

        client = tributary.TorchClient(Line(), train)
        noise = client.fit(client.get_parameters(), {"seed": seed})[2]["noise"]
        return str(client.model.seen), noise

    def test_the_rounds_seed_is_mixed_into_the_trainers(self):
        for options in {}, {"data_seed": 5}:
            calls = [self.call(seed, **options) for seed in (1, 1, 2, SecretSeed(1), SecretSeed(1))]
            self.assertEqual(calls[0], calls[1])
            self.assertEqual([len(set(values)) for values in zip(*calls)], [4, 4])
        self.assertNotEqual(self.call(1, seed=43), self.call(1))
        line_trainer(Line())
        self.assertEqual(torch.initial_seed(), 42)

    def test_the_users_own_call_keeps_its_meaning(self):
        def seed():
            transformers.set_seed(7)
            self.assertEqual(torch.initial_seed(), 7)

        self.call(1, seed)
        with self.assertRaisesRegex(tributary.Invalid, "replaced this site's secret seed of torch"):
            self.call(SecretSeed(), seed)


class Rounds(Case):
    def test_rounds_continue_one_training(self):
        def own(model):
            optimizer = torch.optim.Adagrad(model.parameters(), 0.1)
            return {"optimizers": (optimizer, torch.optim.lr_scheduler.StepLR(optimizer, 3, 0.5))}

        for steps, options, whole, more in (
            (4, {"warmup_steps": 3, "bf16": True}, {"max_steps": 12}, lambda _: {}),
            (None, {"max_steps": 2, "gradient_accumulation_steps": 4}, {"max_steps": 6}, own),
            (None, {"num_train_epochs": 2, "lr_scheduler_type": "cosine"}, {"num_train_epochs": 6}, lambda _: {}),
        ):
            plain = Line()
            loss = line_trainer(plain, save_strategy="no", **{**options, **whole}, **more(plain)).train().training_loss
            model = Line()
            trainer = line_trainer(model, **options, **more(model))  # It lasts, as at a site.
            before = set(os.listdir(trainer.args.output_dir))
            federated = {**ALONE, "rounds": 3, "fraction_evaluate": 0}
            result = tributary.simulate(lambda _: tributary.hf.client(trainer, steps, keep_optimizer=True), federated=federated)
            self.assertEqual(model.seen, plain.seen)
            torch.testing.assert_close(result.arrays, trained(plain), rtol=0, atol=1e-6)
            self.assertAlmostEqual(sum(one["loss"] for one in result.rounds) / 3, loss, places=5)
            summary = trainer.state.log_history[-1]
            self.assertAlmostEqual(summary["train_loss"], result.rounds[-1]["loss"], places=5)
            self.assertEqual(round(3 * summary["train_steps_per_second"] * summary["train_runtime"] / whole.get("max_steps", 36)), 1)
            self.assertEqual(("forward" in vars(model), set(os.listdir(trainer.args.output_dir))), (False, before))

    def test_batches_by_length_continue_too(self):
        def make_client(number):
            return tributary.hf.client(line_trainer(Line(seen), train_sampling_strategy="group_by_length"), 2)

        seen = []
        tributary.simulate(make_client, federated={**ALONE, "rounds": 3, "fraction_evaluate": 0})
        self.assertEqual(sorted(sum(seen, [])), list(range(len(X))))

    def test_evaluation_and_fedprox(self):
        def simulate(**job):
            return tributary.simulate(lambda _: tributary.hf.client(line_trainer(Line()), 4), **job)

        federated = {**ALONE, "rounds": 1, "fraction_evaluate": 1}
        plain, pulled = simulate(federated=federated), simulate(strategy="FedProx", federated={**federated, "local": {"mu": 50}})
        moved = [abs(result.arrays[1] - trained(Line())[1]) for result in (plain, pulled)]
        self.assertLess(moved[1], moved[0] / 2)
        (evaluation,) = plain.evaluations
        weight, bias = map(torch.from_numpy, plain.arrays)
        self.assertEqual(set(evaluation), {"round", "client", "examples", "loss", "a_loss", "b_loss"})
        self.assertAlmostEqual(evaluation["loss"], (X @ weight.T + bias - 1).square().mean().item(), places=5)

    def test_refusals(self):
        sharded, stream = line_trainer(Line()), line_trainer(Line())
        sharded.is_fsdp_enabled = True
        stream.train_dataset = iter([])
        joining = tributary.hf.Trainer(Line(), transformers.TrainingArguments(**QUIET), job="other")
        for text, trainer in ("FSDP", sharded), ("without a length", stream), ("use the plain Trainer", joining):
            with self.assertRaisesRegex(tributary.Invalid, text):
                tributary.hf.client(trainer)
        with self.assertRaisesRegex(tributary.Invalid, "in a federated client, use the plain Trainer"):
            tributary.simulate(lambda _: tributary.hf.Trainer(Line(), transformers.TrainingArguments(**QUIET)))


def save_tiny_model(folder):
    """Saves a GPT-2 without dropout, whose tokens are bytes."""
    vocabulary = {token: index for index, token in enumerate([*sorted(tokenizers.pre_tokenizers.ByteLevel.alphabet()), "<end>"])}
    bytewise = tokenizers.Tokenizer(tokenizers.models.BPE(vocabulary, []))
    bytewise.pre_tokenizer = tokenizers.pre_tokenizers.ByteLevel()
    transformers.PreTrainedTokenizerFast(tokenizer_object=bytewise, eos_token="<end>").save_pretrained(folder)
    torch.manual_seed(0)
    sizes = dict(vocab_size=257, n_positions=32, n_embd=16, n_layer=1, n_head=2, bos_token_id=256, eos_token_id=256, initializer_range=0.2)
    transformers.GPT2LMHeadModel(transformers.GPT2Config(**sizes, resid_pdrop=0, embd_pdrop=0, attn_pdrop=0)).save_pretrained(folder)


def plain_study(make_trainer, rounds, steps, processes):
    """FedAvg without Tributary or a Trainer's loop. `processes` has each site's number, which is its batches in a step."""
    trainers = [make_trainer(number) for number in range(len(processes))]
    weights = copy.deepcopy(trained(trainers[0].model))
    for number in range(rounds):
        results = []
        for trainer, size in zip(trainers, processes):
            parameters = [p for p in trainer.model.train().parameters() if p.requires_grad]
            for p, x in zip(parameters, weights):
                p.data.copy_(torch.from_numpy(x))
            rows, batch = trainer.train_dataset, 4 * size
            optimizer = torch.optim.AdamW(parameters, eps=trainer.args.adam_epsilon, weight_decay=0)
            for step in range(number * steps, (number + 1) * steps):
                epoch, index = divmod(step, -(-len(rows) // batch))
                order = torch.randperm(len(rows), generator=torch.Generator().manual_seed(42 + epoch)).tolist() * 2
                optimizer.zero_grad()
                starts = range(index * batch, (index + 1) * batch, 4)
                batches = [trainer.data_collator([rows[i] for i in order[start:start + 4]]) for start in starts]
                tokens = trainer._get_num_items_in_batch(batches, "cpu")  # For GPT-2 it counts the first ones too.
                for inputs in batches:
                    trainer.compute_loss(trainer.model, inputs, num_items_in_batch=tokens).backward()  # TRL rounds in its own way.
                torch.nn.utils.clip_grad_norm_(parameters, 1.0)
                optimizer.param_groups[0]["lr"] = trainer.args.learning_rate * (1 - step / (rounds * steps))
                optimizer.step()
            results.append(trained(trainer.model))
        sizes = [len(trainer.train_dataset) for trainer in trainers]
        weights = [sum(x * size for x, size in zip(arrays, sizes)) / sum(sizes) for arrays in zip(*results)]
    return weights


class Killer(transformers.TrainerCallback):
    def __init__(self, step):
        self.step = step

    def on_step_end(self, args, state, control, **_):
        if state.global_step == self.step:
            os.kill(os.getpid(), 9)


class Study(Case):
    """The study of examples/federated/lora.py, with fewer rows and steps."""

    STEPS = 3

    def base_model(self):
        save_tiny_model("base")
        self.enterContext(mock.patch.dict(os.environ, BASE_MODEL=os.path.abspath("base"), HF_HUB_OFFLINE="1"))

    def setUp(self):
        super().setUp()
        self.base_model()
        self.example = runpy.run_path(os.fspath(ROOT / "examples" / "federated" / "lora.py"))["main"].__globals__
        texts = [self.example["load_texts"](number) for number in range(2)]
        small = [{"train": part["train"].select(range(32 + 8 * n)), "test": part["test"].select(range(4))} for n, part in enumerate(texts)]
        self.example["load_texts"] = small.__getitem__
        self.job = {**self.example["JOB"], "federated": {**self.example["JOB"]["federated"], "rounds": 3}}

    def trainer(self, number, comparable=False):
        """A comparable trainer has no dropout, and its Adam does not turn the rounding of a gradient near 0 into a step."""
        trainer = self.example["make_trainer"](number)
        trainer.remove_callback(transformers.PrinterCallback)
        if comparable:
            trainer.args.adam_epsilon = 1e-4
            trl.trainer.utils.disable_dropout_in_model(trainer.model)
        return trainer

    def client(self, number, *callbacks, comparable=False):
        trainer = self.trainer(number, comparable)
        for callback in callbacks:
            trainer.add_callback(callback)
        return tributary.hf.client(trainer, steps=self.STEPS)

    def start(self):
        self.sites = self.cluster(SecureCluster)
        for name in "site-0", "site-1":
            subprocess.run([PS, "keys", self.sites.path("keys"), "--add", name, "--job", "lora"], check=True, stdout=subprocess.DEVNULL)
        tributary.submit("lora", self.client(0), creds=self.sites.creds("operator"), **self.job)

    def site(self, number, *callbacks, size=1, comparable=False):
        options = dict(number=number, creds=self.sites.creds(f"site-{number}"), replace=True, reproducible=True, state="state")
        return self.fork(lambda: tributary.run_client("lora", self.client(number, *callbacks, comparable=comparable), **options), size)

    def test_sites_with_tls_have_the_simulations_digest_although_one_is_killed(self):
        result = tributary.simulate(self.client, dir="study", **self.job)
        self.assertLess(result.rounds[-1]["client_loss"], result.rounds[0]["client_loss"])
        self.start()
        other = self.site(1)
        self.assertEqual(self.outcomes(self.site(0, Killer(self.STEPS + 1))), [None])
        self.assert_arrays(self.site(0) + other, result.arrays)
        self.assertEqual(self.model("lora", "--adapters", "--creds", self.sites.creds("operator"))["digest"], result.digest)
        self.model("./study", "--adapters", "-o", "simulated")
        for folder in "lora-adapter", "simulated":
            base = transformers.AutoModelForCausalLM.from_pretrained(self.example["MODEL"])
            torch.testing.assert_close(trained(peft.PeftModel.from_pretrained(base, folder, is_trainable=True)), result.arrays, rtol=0, atol=0)

    def test_a_site_of_two_processes_agrees_with_a_plain_loop(self):
        self.start()
        sites = self.site(0, size=2, comparable=True) + self.site(1, comparable=True)
        self.assert_arrays(sites, plain_study(lambda n: self.trainer(n, comparable=True), 3, self.STEPS, [2, 1]), atol=1e-5)

    @long
    def test_trainers_that_share_one_model(self):
        def make_client(number):
            texts = self.example["load_texts"](number)
            trainer = trl.SFTTrainer(first.model, first.args, train_dataset=texts["train"], eval_dataset=texts["test"])
            return tributary.hf.client(trainer, steps=self.STEPS)

        first = self.trainer(0)
        self.assertEqual(tributary.simulate(make_client, **self.job).digest, tributary.simulate(self.client, **self.job).digest)

    @long
    def test_processes(self):
        def make_client(number):
            return tributary.hf.client(make_trainer(number), steps=2)

        make_trainer = self.example["make_trainer"]
        self.assertEqual(tributary.simulate(make_client, processes=2, **self.job).digest, tributary.simulate(make_client, **self.job).digest)


@long
class Pretrained(Study):
    """It downloads distilbert/distilgpt2."""

    test_processes = test_trainers_that_share_one_model = None

    def base_model(self):
        pass


@long
class Guide(unittest.TestCase):
    def test_its_commands(self):
        blocks = re.findall(r"```shell\n(.*?)```", (ROOT / "docs" / "fine-tuning.md").read_text(), re.S)
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        script = "".join(block for block in blocks if "pip install" not in block and "torchrun" not in block)
        script = script.replace(":4222", f":{port}").replace("tributary broker", f"tributary broker --port {port}")
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "lora.py").symlink_to(ROOT / "examples" / "federated" / "lora.py")
        path = os.pathsep.join([os.path.dirname(PS), os.path.dirname(sys.executable), os.environ["PATH"]])
        environment = {**os.environ, "PATH": path, "PYTHONPATH": PYTHONPATH, "XDG_STATE_HOME": os.fspath(folder)}
        script = "trap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n" + script
        limited = ["timeout", str(5 * HANG_SECONDS)]  # It also ends the broker and the server, which a kill of bash would leave.
        # The commands compute for seven minutes, mostly in one process. Linux divides the processors among sessions, so a
        # new one gets enough of them beside the many processes of other tests.
        output = subprocess.check_output([*limited, "bash", "-eo", "pipefail", "-c", script], cwd=folder, env=environment, text=True,
                                         start_new_session=True)
        print(*(line for line in output.splitlines() if not line.startswith("{")), sep="\n", file=sys.stderr)
        self.assertEqual(len(set(re.findall(r"^digest (\w+)", output, re.M))), 1)
        base, adapted = (float(re.search(rf"^{label} (\S+)", output, re.M)[1]) for label in ("base model", "with the adapter"))
        self.assertLess(adapted, base - 0.1)


class Exports(Case):
    def base(self):
        torch.manual_seed(0)
        layers = dict(proj=torch.nn.Linear(4, 4), norm=torch.nn.BatchNorm1d(4), open=torch.nn.Linear(4, 4), head=torch.nn.Linear(4, 1))
        model = torch.nn.Sequential()
        for name, layer in layers.items():
            model.add_module(name, layer)
        return model

    def adapted(self, config=None, name="default"):
        model = peft.get_peft_model(self.base(), config or peft.LoraConfig(r=2, target_modules=["proj"], modules_to_save=["head"], use_dora=True), name)
        model.base_model.model.open.requires_grad_(True)
        return model

    def step(self, model, optimizer):
        optimizer.zero_grad()
        (model(X) - X[:, :1]).square().mean().backward()
        optimizer.step()
        return {"examples": 1}

    def study(self, model):
        def train(model, config):
            return self.step(model, torch.optim.SGD(model.parameters(), 0.1))

        return "./" + tributary.simulate(lambda _: tributary.TorchClient(model, train), federated={"clients": 2, "rounds": 3}).dir

    def assert_loads(self, folder, model):
        torch.testing.assert_close(peft.PeftModel.from_pretrained(self.base(), folder).eval()(X), model.eval()(X), rtol=0, atol=0)

    def test_a_folder_or_a_file_has_all_that_was_trained(self):
        for index, model in enumerate([self.adapted(name="mine"), self.adapted(peft.IA3Config(target_modules=["proj"], feedforward_modules=[]))]):
            study = self.study(model)
            for out in f"folder-{index}", f"folder-{index}", "alone.safetensors":
                self.model(study, "--adapters", "-o", out)
            self.assert_loads(f"folder-{index}", model)
            torch.testing.assert_close(load_file("alone.safetensors"), load_file(f"folder-{index}/adapter_model.safetensors"))
        self.assertIn("for its format, add --adapters", subprocess.check_output([PS, "model", study], text=True))
        model.save_pretrained("own")
        self.assertIn("so it is kept", self.refusal(study, "--adapters", "-o", "own"))

    def test_a_data_parallel_job_with_the_adapter_inside_another_module(self):
        model, nats = torch.nn.Sequential(self.adapted()), self.cluster().nats
        optimizer = tributary.wrap(model, torch.optim.SGD([p for p in model.parameters() if p.requires_grad], 0.1), "parallel", steps=3, nats=nats)
        for _ in optimizer.loader(torch.utils.data.DataLoader(range(3)), seed=0):
            self.step(model, optimizer)
        self.model("parallel", "--adapters", "--nats", nats)
        self.assert_loads("parallel-adapter", model)
        self.assertEqual(json.loads(pathlib.Path("parallel-adapter/adapter_config.json").read_text())["target_modules"], ["proj"])

    def test_an_incomplete_adapter_is_refused(self):
        model = self.adapted()
        model.base_model.model.proj.lora_A.requires_grad_(False)
        study = self.study(model)
        self.assertRegex(self.refusal(study, "--adapters"), "proj.lora_A.weight, which is frozen.*leave out --adapters")
        self.model(study, "-o", "whole.safetensors")
        self.assertEqual(self.adapted().load_state_dict(load_file("whole.safetensors"), strict=False).unexpected_keys, [])
        self.assertIn("holds only its weights", self.refusal(self.study(self.adapted()), "--adapters", "--since", "1"))


if __name__ == "__main__":
    unittest.main()
