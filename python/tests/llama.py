"""A tiny Llama with data, for the tests of tributary.hf. As a script it trains under `tributary run`: llama.py FOLDER [STEP_OF_KILL]."""

import os
import pathlib
import signal
import sys

import torch
import transformers

from tributary.hf import Trainer

STEPS, BATCH, ACCUMULATED, SEED = 12, 2, 2, 42
torch.set_num_threads(1)


def llama(**config):
    torch.manual_seed(0)
    return transformers.LlamaForCausalLM(transformers.LlamaConfig(
        vocab_size=32, hidden_size=16, intermediate_size=32, num_hidden_layers=1, num_attention_heads=2, max_position_embeddings=16, **config))


def examples():
    """Sequences of different lengths, so that the ranks of a step have different numbers of tokens."""
    return [{"input_ids": (torch.arange(4 + i % 11) * (1 + i % 3) + i) % 32} for i in range(64)]


def collate(batch):
    labels = torch.nn.utils.rnn.pad_sequence([x["input_ids"] for x in batch], batch_first=True, padding_value=-100)
    return {"input_ids": labels.clamp(min=0), "labels": labels}


def arguments(folder, **changes):
    return transformers.TrainingArguments(str(folder), **{
        "max_steps": STEPS, "per_device_train_batch_size": BATCH, "gradient_accumulation_steps": ACCUMULATED, "learning_rate": 3e-3, "weight_decay": 0.1,
        "warmup_steps": 3, "lr_scheduler_type": "cosine", "max_grad_norm": 0.3, "logging_steps": 1, "save_steps": 6, "seed": SEED,
        "disable_tqdm": True, "use_cpu": True, "report_to": [], **changes})


def in_job_order(steps, ranks):
    """The examples of a job's first steps, in the order of step, accumulated batch and rank."""
    data, count = examples(), steps * ACCUMULATED * ranks * BATCH
    orders = (torch.randperm(len(data), generator=torch.Generator().manual_seed(SEED + epoch)) for epoch in range(count // len(data) + 1))
    return [data[i] for order in orders for i in order][:count]


def plain_trainer(folder, data, ranks, **changes):
    """A plain Trainer that reads data in its order, in the global batches of a job."""
    args = arguments(folder, per_device_train_batch_size=BATCH * ranks, **changes)
    trainer = transformers.Trainer(llama(), args, train_dataset=data, data_collator=collate)
    trainer._get_train_sampler = lambda *_: torch.utils.data.SequentialSampler(data)  # transformers 5.0 has no option for it
    return trainer


class KillOnce(transformers.TrainerCallback):
    """Kills the process with rank 0 between two batches of a step."""

    def __init__(self, folder, kill_at):
        self.folder, self.kill_at = folder, kill_at

    def on_substep_end(self, args, state, control, **_):
        if state.global_step >= self.kill_at and state.is_world_process_zero and not (self.folder / "killed").exists():
            (self.folder / "killed").touch()
            os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    folder = pathlib.Path(sys.argv[1])
    callback = KillOnce(folder, int(sys.argv[2]) if sys.argv[2:] else STEPS)
    trainer = Trainer(llama(), arguments(folder), train_dataset=examples(), data_collator=collate, callbacks=[callback])
    trainer.train()
    trainer.save_model()
    print("saved:", (folder / "model.safetensors").exists(), trainer.accelerator.is_main_process)
