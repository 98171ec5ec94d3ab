"""Trains a Hugging Face language model by CGPO (Xu et al., 2024) on several tasks, each with its own reward, judges and optimizer.

    tributary run -n 2 examples/pytorch/lm_tasks.py --model my-model --tasks mine.py:tasks --output tuned

Your function returns the tasks by name. `data` is a JSON-lines file with the key `prompt`. The reward and the judges are functions of a line's
object and an answer's text, and an answer passes if all judges of its task return True. `judges`, `hyper` and `weight` are optional.

    def tasks():
        return {"chat": {"data": "chat.jsonl", "reward": helpful, "judges": [is_safe], "hyper": {"form": "crpg"}},
                "code": {"data": "code.jsonl", "reward": short, "judges": [compiles, passes], "hyper": {"form": "crraft"}, "weight": 2}}

Each step draws --batch prompts of every task, and descends along the weighted sum of the tasks' losses. Rewards of different tasks are never
added or compared. Only the abstract and summaries were read: the weighted sum is recalled, and the default weight of 1 is ours.
"""

import argparse
import math
import sys
from typing import Any

import torch

import lm_common
import script_common
import tributary

KEYS = ("data", "reward", "judges", "hyper", "weight")

parser = lm_common.options(__doc__, None)
parser.add_argument("--tasks", required=True, metavar="FILE.py:FUNCTION", help="function that returns the tasks by name")
parser.add_argument("--group", type=int, default=4, help="answers sampled for each prompt, besides one of the reference model (default: %(default)s)")
args = parser.parse_args()


class Task:
    def __init__(self, name: str, given: Any) -> None:
        self.name = name
        if not isinstance(given, dict) or not {"data", "reward"} <= given.keys() <= set(KEYS):
            sys.exit(f"task {name}: want a dictionary with data and reward, and no other keys than {', '.join(KEYS)}")
        self.judges, self.weight = given.get("judges", []), given.get("weight", 1)
        if not isinstance(self.judges, (list, tuple)) or not all(map(callable, [given["reward"], *self.judges])):
            sys.exit(f"task {name}: want a function as reward, and a list of functions as judges")
        if not isinstance(self.weight, (int, float)) or not 0 <= self.weight < math.inf:
            sys.exit(f"task {name}: the weight is {self.weight!r}: want a finite number of 0 or more")
        self.reward = lm_common.checked_reward(f"the reward of task {name}", given["reward"])
        self.loss = lm_common.make_loss(argparse.Namespace(loss="cgpo", hyper=given.get("hyper", {})), {"group", "reward", "judge", "base"})
        self.prompts = lm_common.read_lines(given["data"], ["prompt"])
        if not self.prompts:
            sys.exit(f"task {name}: {given['data']} has no prompts")

    def passes(self, record: dict, answer: str) -> bool:
        verdicts = [judge(record, answer) for judge in self.judges]
        if any(verdict not in (True, False) for verdict in verdicts):
            sys.exit(f"the judges of task {self.name} returned {verdicts!r} for the answer {answer!r}: want True or False")
        return all(verdicts)

    def rollout(self) -> dict[str, Any]:
        """Returns the columns of the loss for new answers. The last answer of each group is the reference model's."""
        records = [self.prompts[i] for i in torch.randint(len(self.prompts), (args.batch,)).tolist()]
        starts = [lm_common.prompt_tokens(tokenizer, r["prompt"], args.max_prompt) for r in records]
        own = lm_common.sample(args, model, tokenizer, [s for s in starts for _ in range(args.group)])
        with opt.shadow():
            base = lm_common.sample(args, model, tokenizer, starts)
        size = args.group + 1
        answers = [answer for i, last in enumerate(base) for answer in (*own[i * args.group:(i + 1) * args.group], last)]
        texts = [(records[i // size], lm_common.text_of(tokenizer, answer)) for i, answer in enumerate(answers)]
        batch = lm_common.Sequences([s for s in starts for _ in range(size)], answers, args.device)
        return tributary.columns.groups(
            mask=batch.mask, rewards=torch.tensor([self.reward(*x) for x in texts], dtype=torch.float64).view(-1, size),
            judge=torch.tensor([float(self.passes(*x)) for x in texts]), base=(torch.arange(len(answers)) % size == args.group).float(),
            **batch.columns(model, opt, self.loss.columns, reference=True))


if args.group < 2:
    sys.exit(f"--group {args.group}: want 2 or more, because an answer is compared with the others to its prompt")
described = script_common.defined("--tasks", args.tasks)()
if not isinstance(described, dict) or not described:
    sys.exit(f"{args.tasks} returned {described!r}: want a dictionary of tasks by name")
tasks = [Task(name, given) for name, given in described.items()]
model, tokenizer = lm_common.load(args)
args.job = args.job or "lm-tasks"
opt = lm_common.optimizer(args, model, tasks[0].loss.shadow)
while not opt.ended:
    opt.seed_unit(args.seed)
    rollouts = [task.rollout() for task in tasks]
    value = sum((task.weight * task.loss(columns) for task, columns in zip(tasks, rollouts)), torch.zeros(()))
    if opt.unit[0] == 0 and opt.version % 10 == 0:
        for task, columns in zip(tasks, rollouts):
            sampled = columns["base"] == 0
            print(f"step {opt.version}, {task.name}: reward {columns['reward'][sampled].mean():.3f}, {columns['judge'][sampled].mean():.0%} pass", flush=True)
    opt.zero_grad()
    value.backward()
    opt.step(loss=value)

lm_common.finish(args, model, tokenizer)
