"""A loop and a Trainer whose momentum and weight decay change in every step: cycling.py loop|trainer.

They save model.pt. The variable FAULT acts as in sharing_scripts.py.
"""

import sys

import torch

import tributary
from accumulating import BATCH, DATA, Model
from sharing_scripts import disturb_process

STEPS, RANKS = 10, 2


def optimizers(model):
    optimizer = torch.optim.AdamW(model.parameters(), eps=1e-4)
    return optimizer, torch.optim.lr_scheduler.OneCycleLR(optimizer, 0.05, total_steps=STEPS + 1)


def set_decay(optimizer, step):
    optimizer.param_groups[0]["weight_decay"] = step / 4


def plain():
    """Returns the model of plain torch on the batches of all ranks."""
    model = Model()
    optimizer, cycle = optimizers(model)
    for step, batch in zip(range(STEPS), torch.utils.data.DataLoader(DATA, BATCH * RANKS)):
        set_decay(optimizer, step)
        model(**batch)["loss"].backward()
        optimizer.step()
        optimizer.zero_grad()
        cycle.step()
    return model


def loop(model):
    """With overlap, the values travel with the first part of a gradient."""
    inner, cycle = optimizers(model)
    opt = tributary.wrap(model, inner, steps=STEPS, overlap=True, settings={"chunk": 64})
    for _, batches in opt.epochs(DATA[:STEPS * RANKS * BATCH], BATCH, shuffle=False):
        for batch in batches:
            disturb_process(opt.version)
            set_decay(opt, opt.version)
            model(**batch)["loss"].backward()
            opt.step()
            opt.zero_grad()
            cycle.step()
    return opt.leads


def trainer(model):
    import transformers

    import tributary.hf

    class InOrder(tributary.hf.Trainer):
        def _get_train_sampler(self, *args):
            return torch.utils.data.SequentialSampler(DATA)

    class Decay(transformers.TrainerCallback):
        def on_step_begin(self, args, state, control, optimizer, **_):
            disturb_process(state.global_step)
            set_decay(optimizer, state.global_step)

    arguments = transformers.TrainingArguments(
        "out", per_device_train_batch_size=BATCH, max_steps=STEPS, max_grad_norm=0, use_cpu=True, save_steps=3, report_to=[], disable_tqdm=True)
    training = InOrder(model=model, args=arguments, train_dataset=DATA, optimizers=optimizers(model), callbacks=[Decay()])
    training.train()
    return training.is_world_process_zero()


if __name__ == "__main__":
    trained = Model()
    if globals()[sys.argv[1]](trained):
        torch.save(trained.state_dict(), "model.pt")
