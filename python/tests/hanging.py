"""Scripts that hang once, for `tributary run`: hanging.py KIND. They do not if the file "hung" exists."""

import contextlib
import hashlib
import os
import sys
import time

import torch

import tributary

X = torch.randn(256, 64, generator=torch.Generator().manual_seed(0))


def hang_if(condition):
    if condition:
        with contextlib.suppress(FileExistsError), open("hung", "x", buffering=1) as file:
            print(os.getpid(), file=file)
            time.sleep(3600)


class Examples(torch.utils.data.Dataset):
    read = 0

    def __len__(self):
        return len(X)

    def __getitem__(self, index):
        self.read += 1
        hang_if(sys.argv[1] == "loader" and self.read == 40)
        return X[index]


def loop():
    kind = sys.argv[1]
    torch.manual_seed(0)
    model = net = torch.nn.Sequential(*(torch.nn.Linear(64, 64) for _ in range(4)))
    if kind == "group":
        store = f"file://{os.getcwd()}/store-{os.environ['TRIBUTARY_RUN_ID']}-{os.path.exists('hung')}"
        torch.distributed.init_process_group("gloo", store, rank=int(os.environ["TRIBUTARY_LOCAL_RANK"]), world_size=2)
        model = torch.nn.parallel.DistributedDataParallel(net)
    options = {"overlap": True, "settings": {"chunk": 1024}} if kind == "backward" else {}
    opt = tributary.wrap(model, torch.optim.AdamW(model.parameters()), steps=20, **options)
    net[0].bias.register_hook(lambda _: hang_if(kind == "backward" and opt.version == 8 and opt._loop.overlap.copied))
    for x in opt.loader(Examples(), batch_size=4, seed=0, num_workers=int(kind == "loader")):  # loader
        hang_if(kind == "group" and opt.version == 8 and torch.distributed.get_rank() == 1)  # group
        loss = model(x).square().mean()
        opt.zero_grad()
        loss.backward()  # backward
        opt.step(loss=loss)
    return net


def trainer():
    import llama
    import transformers

    class Hang(transformers.TrainerCallback):
        def on_step_begin(self, args, state, control, **_):
            hang_if(state.global_step == 3)  # trainer

    fit = tributary.hf.Trainer(model=llama.llama(), args=llama.arguments("out", max_steps=6), callbacks=[Hang()],
                               train_dataset=llama.examples(), data_collator=llama.collate)
    fit.train()
    return fit.model


def lightning():
    import lit

    module = lit.Module(at=lambda module: hang_if(module.global_step == 5))  # lightning
    tributary.lightning.adopt(lit.trainer("out", max_epochs=3)).fit(module)
    return module


if __name__ == "__main__":
    trained = {"trainer": trainer, "lightning": lightning}.get(sys.argv[1], loop)()
    print("result", hashlib.sha256(b"".join(p.detach().numpy().tobytes() for p in trained.parameters())).hexdigest())
