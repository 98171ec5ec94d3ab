"""Hugging Face's Trainer on a job. Only the import of Trainer differs from a plain script.

    tributary run -n 2 examples/pytorch/trainer.py

job= and ranks= are for processes that are started by hand; tributary run has defaults for both.
"""

import torch
import transformers

from tributary.hf import Trainer

# A tiny model that learns to count in a circle.
torch.manual_seed(1)
data = [{"input_ids": x, "labels": x} for x in (torch.arange(16) + torch.arange(64)[:, None]) % 32]
config = transformers.GPT2Config(vocab_size=32, n_positions=16, n_embd=32, n_layer=1, n_head=2, bos_token_id=0, eos_token_id=0)
model = transformers.GPT2LMHeadModel(config)

args = transformers.TrainingArguments("counting", max_steps=100, learning_rate=1e-2, warmup_steps=5, per_device_train_batch_size=8,
                                      gradient_accumulation_steps=2, logging_steps=20, save_steps=50, disable_tqdm=True, use_cpu=True)
trainer = Trainer(model, args, train_dataset=data, job="trainer", ranks=2)
trainer.train()
print(f"loss {trainer.evaluate(data)['eval_loss']:.3f}")
