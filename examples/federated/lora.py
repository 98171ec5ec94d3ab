"""Fine-tunes a LoRA adapter for a language model at two sites; docs/fine-tuning.md walks through it.

    python lora.py simulate       # both sites in this process
    python lora.py submit         # creates the job on a cluster
    python lora.py site NUMBER    # one site; under torchrun, all its processes
    python lora.py score FOLDER   # the loss of the base model, and of the adapter in FOLDER

It needs trl and peft. The texts come with Python: one site has its language reference, and the other has docstrings of
its library. A real site would read its own records in `load_texts`.
"""

import argparse
import importlib
import inspect
import os
import pydoc_data.topics

os.environ.setdefault("HF_HUB_DISABLE_TELEMETRY", "1")  # TRL would report each trainer that it builds.

import datasets  # noqa: E402
import peft  # noqa: E402
import torch  # noqa: E402
import transformers  # noqa: E402
import trl  # noqa: E402

import tributary  # noqa: E402
import tributary.hf  # noqa: E402

MODEL = os.environ.get("BASE_MODEL", "distilbert/distilgpt2")
MODULES = ["argparse", "asyncio", "decimal", "logging", "pathlib", "subprocess", "tarfile", "threading", "unittest"]
JOB: dict = {"strategy": "FedAvg", "federated": {"clients": 2, "rounds": 4, "fraction_evaluate": 1}}


def load_texts(number: int) -> datasets.DatasetDict:
    """Returns a site's paragraphs, of which 32 are held out."""
    if number == 0:
        documents = list(pydoc_data.topics.topics.values())
    else:
        members = [x for name in MODULES for _, x in inspect.getmembers(importlib.import_module(name), callable)]
        members += [x for owner in members for _, x in inspect.getmembers(owner, inspect.isfunction)]
        documents = [x.__doc__ or "" for x in members]
    paragraphs = {" ".join(part.split()) for document in documents for part in document.split("\n\n")}
    texts = sorted(text for text in paragraphs if len(text) > 100)
    return datasets.Dataset.from_dict({"text": texts}).train_test_split(test_size=32, seed=0)


def make_trainer(number: int) -> trl.SFTTrainer:
    texts = load_texts(number)
    args = trl.SFTConfig(
        learning_rate=2e-3,
        per_device_train_batch_size=4,
        max_length=32,
        use_cpu=not torch.cuda.is_available(),
        bf16=torch.cuda.is_available(),
        gradient_checkpointing=False,
        disable_tqdm=True,
    )
    lora = peft.LoraConfig(r=8, target_modules=["c_attn"], fan_in_fan_out=True, task_type="CAUSAL_LM")
    return trl.SFTTrainer(MODEL, args, train_dataset=texts["train"], eval_dataset=texts["test"], peft_config=lora)


def make_client(number: int) -> tributary.TorchClient:
    return tributary.hf.client(make_trainer(number), steps=10)


def score(folder: str) -> None:
    tokenizer = transformers.AutoTokenizer.from_pretrained(MODEL)
    texts = [text for number in range(2) for text in load_texts(number)["test"]["text"]]
    rows = [tokenizer(text, truncation=True, max_length=32, return_tensors="pt").input_ids for text in texts]

    @torch.no_grad()
    def loss(model: torch.nn.Module) -> float:
        return sum(model(input_ids=row, labels=row).loss.item() for row in rows) / len(rows)

    base = transformers.AutoModelForCausalLM.from_pretrained(MODEL)
    print(f"base model {loss(base):.3f}")
    model = peft.PeftModel.from_pretrained(base, folder)
    print(f"with the adapter {loss(model):.3f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("command", choices=["simulate", "submit", "site", "score"])
    parser.add_argument("argument", nargs="?", default="0")
    args = parser.parse_args()
    datasets.disable_progress_bars()
    transformers.logging.disable_progress_bar()
    if args.command == "simulate":
        result = tributary.simulate(make_client, dir="study", resume=True, keep_best="client_loss", **JOB)
        print("held-out loss", " ".join(f"{one['client_loss']:.3f}" for one in result.rounds))
        print("digest", result.digest)
    elif args.command == "submit":
        tributary.submit("lora", make_client(0), **JOB)
    elif args.command == "site":
        number = int(args.argument)
        tributary.run_client("lora", make_client(number), number=number, replace=True, reproducible=True)
    else:
        score(args.argument)


if __name__ == "__main__":
    main()
