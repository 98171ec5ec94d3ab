"""The scripts for language models and for PPO, with real servers, a tiny Llama and made data."""

import contextlib
import gzip
import importlib.util
import io
import json
import os
import pathlib
import random
import runpy
import subprocess
import sys
import unittest
from unittest import mock

from cluster import PYTHONPATH, Cluster, long

EXAMPLES = pathlib.Path(__file__).parents[2] / "examples" / "pytorch"
LLAMA = {"model_type": "llama", "vocab_size": 259, "hidden_size": 32, "intermediate_size": 64, "num_hidden_layers": 1, "num_attention_heads": 2}
with_transformers = unittest.skipUnless(importlib.util.find_spec("transformers"), "NOT RUN: transformers is not installed")

# The process that finds the file `kill` removes it and kills itself at its CALLS-th call of `maybe_die`.
KILL = """
import itertools, os, signal
calls = itertools.count()
def maybe_die():
    if next(calls) == CALLS and os.path.exists("kill"):
        os.remove("kill")
        os.kill(os.getpid(), signal.SIGKILL)
"""
REWARD = KILL.replace("CALLS", "1000") + """
def letters(record, answer):
    maybe_die()
    return sum("a" <= c <= "z" for c in answer) / record["length"]
"""
ENVIRONMENT = KILL.replace("CALLS", "300") + """
import random, types
class Signs:
    '''Each of an episode's 8 steps pays 1 if the action tells the sign of the observation.'''
    action_space = types.SimpleNamespace(n=2)
    def reset(self, seed=None):
        if seed is not None:
            self.random = random.Random(seed)
        self.t, self.x = 0, self.random.choice([-1, 1])
        return [self.x], {}
    def step(self, action):
        maybe_die()
        reward, self.t, self.x = action == (self.x > 0), self.t + 1, self.random.choice([-1, 1])
        return [self.x], reward, self.t == 8, False, {}
"""


class Examples(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close)
        self.folder = pathlib.Path(self.cluster.dir.name)
        (self.folder / "config.json").write_text(json.dumps(LLAMA))

    def run_script(self, script, arguments, code=0):
        paths = {name: os.path.abspath(os.environ[name]) for name in ("TRIBUTARY_WORKER",) if name in os.environ}
        env = {**os.environ, **paths, "PYTHONPATH": PYTHONPATH, "TRIBUTARY_NATS": self.cluster.nats, "HF_HUB_OFFLINE": "1",
               "OMP_NUM_THREADS": "1"}
        run = subprocess.run([sys.executable, EXAMPLES / script, *arguments.split()], env=env, cwd=self.folder, capture_output=True, text=True)
        self.assertEqual(run.returncode, code, run.stderr)
        return run.stdout.splitlines()

    def run_with_and_without_kill(self, script, arguments):
        """Returns the output of an undisturbed job, after checking that a job with a killed process ends with the same line."""
        lines = self.run_script(script, arguments + " --job calm")
        (self.folder / "kill").touch()
        self.run_script(script, arguments + " --job killed", code=-9)
        resumed = self.run_script(script, arguments + " --job killed")
        self.assertLess(len(resumed), len(lines))
        self.assertEqual(resumed[-1], lines[-1])
        return lines

    def write_lines(self, name, records):
        (self.folder / name).write_text("".join(json.dumps(r) + "\n" for r in records))

    @long
    @with_transformers
    def test_preferences(self):
        """The last word of a prompt says whether digits or letters are preferred, so a model that ignores the prompt gets half of the pairs right."""
        draw = random.Random(0)

        def pair():
            answers = {kind: "".join(draw.choices(alphabet, k=draw.randint(2, 5))) for kind, alphabet in (("number", "0123456789"), ("word", "abcdefghij"))}
            wanted, other = draw.sample(sorted(answers), 2)
            return {"prompt": f"{draw.randrange(10**4)} {wanted}", "chosen": answers[wanted], "rejected": answers[other]}

        self.write_lines("pairs.jsonl", [pair() for _ in range(1000)])
        common = "--data pairs.jsonl --ranks 2 --lr 3e-3"
        lines = self.run_script("lm_preferences.py", f"{common} --model config.json --steps 80 --output tuned")
        self.assertEqual(lines[0], "step 0: loss 0.6931")  # The policy equals its reference.
        self.assertGreaterEqual(float(lines[-1].split()[-1]), 0.9, lines)
        # The saved model is a Hugging Face folder, and another loss continues from it.
        lines = self.run_script("lm_preferences.py", f"{common} --model tuned --steps 20 --loss simpo --job simpo")
        self.assertGreaterEqual(float(lines[-1].split()[-1]), 0.9, lines)

    @long
    @with_transformers
    def test_conversations(self):
        """Whole conversations without a prompt, as a compressed JSON list."""
        import transformers
        tokenizer = transformers.ByT5Tokenizer(extra_ids=0)
        tokenizer.chat_template = "{% for m in messages %}{{ m.role[0] }}:{{ m.content }}</s>{% endfor %}{% if add_generation_prompt %}a:{% endif %}"
        tokenizer.save_pretrained(self.folder / "chat")
        pairs = [{side: [{"role": "user", "content": str(i)}, {"role": "assistant", "content": text}] for side, text in (("chosen", "yes"), ("rejected", "no"))}
                 for i in range(100)]
        (self.folder / "pairs.json.gz").write_bytes(gzip.compress(json.dumps(pairs).encode()))
        lines = self.run_script("lm_preferences.py", "--data pairs.json.gz --model config.json --tokenizer chat --steps 5 --lr 3e-3")
        self.assertEqual(float(lines[-1].split()[-1]), 1, lines)

    @long
    @with_transformers
    def test_grpo(self):
        (self.folder / "reward.py").write_text(REWARD)
        self.write_lines("prompts.jsonl", [{"prompt": f"Write {7**i}:", "length": 4} for i in range(8)])
        lines = self.run_with_and_without_kill("lm_grpo.py", "--model config.json --data prompts.jsonl --reward reward.py:letters --ranks 2 --batch 4 "
                                               '--max-answer 4 --steps 41 --lr 1e-2 --hyper {"kl":0.01}')
        self.assertLess(float(lines[0].split()[-1]), 0.3, lines)
        self.assertGreater(float(lines[-2].split()[-1]), 0.7, lines)

    @long
    @with_transformers
    def test_losses_by_name(self):
        """Each loss makes two steps. The scripts run in this process, so transformers is imported once."""
        self.write_lines("pairs.jsonl", [{"prompt": "p" * i, "chosen": "yes", "rejected": "n" * i, "length": 4} for i in range(4)])
        (self.folder / "reward.py").write_text(REWARD)
        pairwise = "asft discopop dmpo dno dpo f_dpo gamma_po inpo irpo orpo p3o ra_dpo rpo sft simpo sppo vpo wpo".split()
        runs = [("lm_preferences.py", name, f"--held-out={self.folder}/pairs.jsonl") for name in pairwise]
        runs += [("lm_grpo.py", name, f"--reward={self.folder}/reward.py:letters") for name in ("dr_grpo", "grpo", "mpo", "rpg")]
        digests = {}
        for script, name, more in runs:
            argv = [script, f"--model={self.folder}/config.json", f"--data={self.folder}/pairs.jsonl", f"--loss={name}", f"--job={name}", more,
                    "--steps=2", "--batch=2", "--max-answer=4", "--lr=1e-3"]
            with self.subTest(name), mock.patch.dict(os.environ, TRIBUTARY_NATS=self.cluster.nats), mock.patch.object(sys, "argv", argv), \
                    mock.patch.object(sys, "path", [str(EXAMPLES), *sys.path]), contextlib.redirect_stdout(io.StringIO()) as output:
                runpy.run_path(str(EXAMPLES / script))["opt"].close()
                digests[name] = next(line for line in output.getvalue().splitlines() if line.startswith("digest"))
        self.assertEqual(digests.pop("dmpo"), digests["dpo"])  # With one turn, dmpo is dpo. All other losses train differently.
        self.assertEqual(len(set(digests.values())), len(runs) - 1)

    @long
    def test_ppo(self):
        (self.folder / "signs.py").write_text(ENVIRONMENT)
        lines = self.run_with_and_without_kill("ppo.py", "--env signs.py:Signs --rollouts 10 --rollout-steps 64 --epochs 4 --minibatches 2 --lr 3e-3")
        self.assertGreater(float(lines[-1].split()[-1]), 7, lines)


if __name__ == "__main__":
    unittest.main()
