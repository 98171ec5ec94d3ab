"""The bits of a value that lossless coding sends, for a fine-tuning of distilgpt2 and for the tensors of tensors.py.

    python python/benchmarks/bench_lossless.py [ROW ...]

One worker trains with AdamW over TCP, with coding forced on, and the server's metrics give the bytes. The pretrained model
is downloaded, and learns this manual. The first steps are not measured, because Adam's first updates are larger.
"""

from __future__ import annotations

import argparse
import os
import re
import time
import urllib.request
from pathlib import Path
from typing import Callable

import machines_script
import tensors
import testbed
import torch
import tributary

PRETRAINED = "distilbert/distilgpt2"
WARMUP, MEASURED, TOKENS = 16, 4, 128
HTTP = "127.0.0.1:9100"
ROWS = [f"{model}:{kind}" for model in ("distilgpt2", "synthetic") for kind in ("bf16:2e-5", "bf16:3e-4", "f32:3e-4")]


def pretrained(dtype: torch.dtype) -> tuple[torch.nn.Module, Callable[[], torch.Tensor]]:
    """Returns the model, and a function that computes the loss of a new batch."""
    from transformers import AutoModelForCausalLM, AutoTokenizer

    model: torch.nn.Module = AutoModelForCausalLM.from_pretrained(PRETRAINED).to(dtype).train()  # type: ignore[arg-type]
    manual = "".join(page.read_text() for page in sorted(Path("docs").glob("*.md")))
    text = torch.tensor(AutoTokenizer.from_pretrained(PRETRAINED)(manual, verbose=False).input_ids)

    def loss() -> torch.Tensor:
        batch = text[int(torch.randint(len(text) - TOKENS, ())) :][:TOKENS].view(2, -1)
        return model(batch, labels=batch).loss

    return model, loss


def counters() -> list[float]:
    """Returns the bytes that the server has received and sent."""
    text = urllib.request.urlopen(
        urllib.request.Request(f"http://{HTTP}/metrics", headers={"Authorization": "Bearer t"})
    )
    return [float(x) for x in re.findall(r"(?m)^tributary_(?:received|sent)_bytes_total (.*)", text.read().decode())]


def train(row: str) -> None:
    name, kind, rate = row.split(":")
    torch.manual_seed(0)
    if name == "synthetic":
        model = loss = machines_script.sleeping_model(4 << 20, 0, kind == "bf16")
    else:
        model, loss = pretrained(torch.bfloat16 if kind == "bf16" else torch.float32)
    settings = {"encoding": "native" if kind == "bf16" else "f32", "checkpoint": {"every": 0}}
    adamw = torch.optim.AdamW(model.parameters(), float(rate))
    optimizer = tributary.wrap(model, adamw, "job", steps=10**5, settings=settings)
    marks = []
    for steps in (WARMUP, MEASURED):
        for _ in range(steps):
            optimizer.zero_grad(set_to_none=True)
            loss().backward()
            optimizer.step()
        marks.append(counters())
    values = MEASURED * sum(p.numel() for p in model.parameters())
    gradient, weight = (8 * (after - before) / values for before, after in zip(*marks))
    print(f"{row:22} bits of a gradient {gradient:5.2f}, of a weight {weight:5.2f}", flush=True)
    os._exit(0)  # Leaving the job would write a checkpoint.


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", default=ROWS, help=f"{', '.join(ROWS)}; other benchmarks use {tensors.RATE}")
    rows = parser.parse_args().rows
    if unknown := set(rows) - set(ROWS):
        parser.error(f"there is no row {min(unknown)}; choose from {', '.join(ROWS)}")
    if not os.environ.get("TESTBED_ISOLATED") and any(row.startswith("distilgpt2") for row in rows):
        from huggingface_hub import hf_hub_download

        for name in ("config.json", "model.safetensors", "tokenizer.json", "tokenizer_config.json"):
            hf_hub_download(PRETRAINED, name)
    os.environ.update(HF_HUB_OFFLINE="1", TRIBUTARY_LOSSLESS="on", TRIBUTARY_DIRECT="tcp")
    testbed.isolate()
    for row in rows:
        with testbed.Testbed() as bed:
            bed.start(testbed.PS, "serve", "--embed", "--dir", "ps", "--http", HTTP, "--http-token", "t")
            time.sleep(1)
            worker = bed.fork(train, row)
            worker.join(600)
            if worker.exitcode != 0:
                raise RuntimeError(f"{row} has not finished")


if __name__ == "__main__":
    main()
