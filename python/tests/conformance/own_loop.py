"""The part of `script.py` with a loop of its own for Accelerate or Fabric. Only its `is_job` lines differ from DDP's."""

import math
import os

import torch
from torch.optim import lr_scheduler as schedulers
from torch.utils.data import DataLoader


def scheduler_for(kind, optimizer, length):
    """Returns a scheduler for `length` calls of its own step()."""
    if kind == "warm-up":
        parts = [schedulers.LinearLR(optimizer, 0.2, total_iters=3), schedulers.CosineAnnealingLR(optimizer, length)]
        return schedulers.SequentialLR(optimizer, parts, [3])
    return {
        "linear": lambda: schedulers.LambdaLR(optimizer, lambda i: 1 - i / (length + 1)),
        "cycle": lambda: schedulers.OneCycleLR(optimizer, 0.05, total_steps=length + 4),
        "short cycle": lambda: schedulers.OneCycleLR(optimizer, 0.05, total_steps=max(5, length - 3)),
        "epoch": lambda: schedulers.StepLR(optimizer, 1, 0.8),
        "plateau": lambda: schedulers.ReduceLROnPlateau(optimizer, patience=1, factor=0.5),
    }[kind]()


def train(c, net, loss_of, record, is_job, job_options):
    import accelerate
    import lightning_fabric

    if is_job:
        import tributary

    is_fabric = c["library"] == "fabric"
    accumulate = c["accumulate"]
    rows = torch.randn(8 * c["batches"] * accumulate, 4, generator=torch.Generator().manual_seed(1))
    loader = DataLoader(rows if c["data"] == "ordered" else rows[:1].repeat(len(rows), 1), 4, shuffle=c["data"] == "same")
    if is_fabric:
        framework = lightning_fabric.Fabric(accelerator="cpu", strategy="auto" if is_job else "ddp", devices=1 if is_job else 2)
        framework.launch()
        size = framework.world_size
    else:
        framework = accelerate.Accelerator(cpu=True, gradient_accumulation_steps=accumulate,
                                           step_scheduler_with_optimizer=c["prepared"] != "untied")
        size = framework.num_processes
    steps = c["epochs"] * math.ceil(len(loader) / size / accumulate)
    steps = steps if c["max_steps"] < 0 else min(steps, c["max_steps"])
    rate = 0.02 * (size if c["scaled"] else 1)
    optimizer = torch.optim.SGD(net.parameters(), rate, 0.5) if c["optimizer"] == "sgd" else torch.optim.AdamW(net.parameters(), rate)
    is_prepared = not is_fabric and c["prepared"] != "no"
    length = steps * (size if is_prepared and c["prepared"] == "tied" else 1)
    kind = "cycle" if c["scheduler"] == "short cycle" and length == steps else c["scheduler"]  # Only Accelerate ends a short one.
    scheduler = scheduler_for(kind, optimizer, length) if kind else None
    if is_job:
        optimizer = opt = tributary.wrap(net, optimizer, steps=steps, rule=c["rule"], **job_options)
        if c["lead"]:
            tributary.lead(opt, framework, "out")
    if is_fabric:
        model, optimizer = framework.setup(net, optimizer)
    else:
        model, optimizer, scheduler = framework.prepare(net, optimizer, scheduler) if is_prepared else (*framework.prepare(net, optimizer), scheduler)
    if is_job:
        epochs = opt.epochs(loader, accumulate=accumulate)
    else:
        loader = framework.setup_dataloaders(loader) if is_fabric else framework.prepare(loader)
        epochs = ((epoch, loader) for epoch in range(c["epochs"]))

    def is_main():
        return framework.is_global_zero if is_fabric else framework.is_main_process

    def see(hook, step, **reads):
        record(hook, step, is_main(), size=framework.world_size if is_fabric else framework.num_processes, **reads)

    def update():
        if c["clip"]:
            (torch.nn.utils if is_fabric else framework).clip_grad_norm_(net.parameters(), c["clip"])
        optimizer.step()
        optimizer.zero_grad()

    os.makedirs("out", exist_ok=True)
    per_step = scheduler and c["scheduler"] not in ("epoch", "plateau")
    step = 0
    best = math.inf
    for epoch, batches in epochs:
        for i, x in enumerate(batches):
            if i % accumulate == 0:
                see("batch", step, epoch=epoch)
            if is_fabric:
                framework.backward((model(x)[:, 0] - 3 * x[:, 0] - 1).square().mean() / accumulate)
                stepped = i % accumulate == accumulate - 1
                if stepped:
                    update()
            else:
                with framework.accumulate(model):
                    framework.backward((model(x)[:, 0] - 3 * x[:, 0] - 1).square().mean())
                    stepped = framework.sync_gradients
                    if stepped:
                        update()
            if per_step and (stepped or (is_prepared and c["prepared"] == "tied")):
                scheduler.step()
            if stepped:
                step += 1
                see("stepped", step, rate=optimizer.param_groups[0]["lr"])
            if step >= steps:
                break
        score = c["curve"][step]
        if scheduler and not per_step:
            scheduler.step(*[score] * (c["scheduler"] == "plateau"))
        if is_main() and score < best:
            best = score
            torch.save({"step": step, "loss": float(loss_of(rows).detach()), **net.state_dict()}, "out/best.pt")
        if c["barrier"]:
            framework.barrier() if is_fabric else framework.wait_for_everyone()
        see("epoch_end", step, epoch=epoch, rate=optimizer.param_groups[0]["lr"], saved=not c["barrier"] or os.path.exists("out/best.pt"))
        if step >= steps:
            break
    if is_fabric:
        framework.save("out/model.pt", net.state_dict())
    else:
        framework.save(net.state_dict(), "out/model.pt")
    see("result", steps)
