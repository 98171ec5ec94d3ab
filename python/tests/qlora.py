"""Trains LoRA on a quantized Llama under `tributary run`: qlora.py LIBRARY BASE FOLDER [STEP_OF_KILL]."""

import importlib
import pathlib
import sys

import peft
import torch
import transformers

import llama
from tributary.hf import Trainer


def quantization(library):
    if library == "bitsandbytes":
        return transformers.BitsAndBytesConfig(
            load_in_4bit=True, bnb_4bit_quant_type="nf4", bnb_4bit_use_double_quant=True, bnb_4bit_compute_dtype=torch.bfloat16)
    return transformers.TorchAoConfig(importlib.import_module("torchao.quantization").Int8WeightOnlyConfig())


def main(library, base, folder, kill_at=llama.STEPS):
    args = llama.arguments(folder, bf16=True, eval_strategy="steps", eval_steps=6)
    model = transformers.AutoModelForCausalLM.from_pretrained(base, quantization_config=quantization(library), device_map="cpu")
    print("base:", type(model.model.layers[0].self_attn.q_proj.weight).__module__.partition(".")[0])
    torch.manual_seed(0)
    model = peft.get_peft_model(model, peft.LoraConfig(r=4, lora_dropout=0.1, target_modules="all-linear", task_type="CAUSAL_LM"))
    trainer = Trainer(model, args, train_dataset=llama.examples(), eval_dataset=llama.examples(), data_collator=llama.collate,
                      callbacks=[llama.KillOnce(pathlib.Path(folder), int(kill_at))], divide_evaluation=True)
    trainer.train()
    trainer.save_model()


if __name__ == "__main__":
    main(*sys.argv[1:])
