"""The private names of torch, transformers and Lightning on which the package relies."""

import importlib
import importlib.util
import inspect
import pathlib
import re
import types
import unittest
from unittest import mock

import torch

import tributary
from tributary._base.once import WarnOnce
from tributary._frameworks.contract import missing_names

# The first tested version of torch that has them, the module, the class, and the names. The package reads most of them
# with a default or only writes them, so nothing else would show that torch has renamed one.
TORCH = [
    ("1.13", "torch", "Tensor", "_version"),
    ("1.13", "torch.autograd", "Variable", "_execution_engine"),
    ("1.13", "torch.optim.lr_scheduler", "", "_LRScheduler"),
    ("1.13", "torch.optim.lr_scheduler", "SequentialLR", "_schedulers"),
    ("1.13", "torch.cuda.amp", "GradScaler", "_enabled _per_optimizer_states"),
    ("1.13", "torch._utils", "", "_flatten_dense_tensors"),
    ("1.13", "torch.nn.modules.module", "", "_global_forward_hooks _global_forward_pre_hooks"),
    ("2.6", "torch.optim.optimizer", "", "_global_optimizer_pre_hooks"),
    ("2.6", "torch.optim", "Optimizer", "_optimizer_step_pre_hooks"),
    ("2.6", "torch.nn", "Module", "_compiled_call_impl"),
    ("2.6", "torch._C", "", "DisableTorchFunctionSubclass"),
    ("2.6", "torch._dynamo.eval_frame", "OptimizedModule", "_orig_mod"),
    ("2.6", "torch.distributed.tensor", "DTensor", "_local_tensor"),
]


def renamed(name):
    """Returns a context in which the source of every module seems to have another name for an attribute."""
    getsource = inspect.getsource
    return mock.patch("inspect.getsource", lambda module: getsource(module).replace(name, f"{name}_v2"))


def private_names(*files):
    return {name for file in files for name in re.findall(r"(?<=[\w)]\.)_[a-z]\w+", pathlib.Path(file).read_text())}


def unlisted(adapter, framework_files, *contracts):
    """Returns the private names that an adapter shares with its framework, and that no contract has."""
    shared = private_names(*pathlib.Path(adapter.__file__).parent.glob("*.py")) & private_names(*framework_files)
    return shared - {name for contract in contracts for names in contract.names.values() for name in names}


class Torch(unittest.TestCase):
    def test_private_names(self):
        for since, path, cls, names in TORCH:
            if torch.__version__ >= since:  # Torch's version compares as a version, and not as a text.
                module = importlib.import_module(path)
                self.assertEqual(missing_names(getattr(module, cls) if cls else module, names.split()), [], path)
        of_modules = "_buffers _modules _non_persistent_buffers_set _save_to_state_dict _load_from_state_dict"
        self.assertEqual(missing_names(torch.nn.Module(), of_modules.split()), [])

    def test_torch_reads_the_marks_on_an_optimizer(self):
        scaler = inspect.getsource(torch.cuda.amp.GradScaler.step)
        for name in ["_step_supports_amp_scaling"] + ["found_inf", "grad_scale"] * (torch.__version__ >= "2.0"):
            self.assertRegex(scaler, rf"optimizer(\.|, \"){name}\b")
        self.assertRegex(inspect.getsource(torch.optim.lr_scheduler._LRScheduler.step), r"_opt_called|optimizer\._step_count")


@unittest.skipUnless(importlib.util.find_spec("transformers"), "NOT RUN: transformers is not installed")
class Transformers(unittest.TestCase):
    def setUp(self):
        self.contract = importlib.import_module("tributary.hf._contract")
        self.transformers = importlib.import_module("transformers")

    def test_only_a_missing_name_is_refused(self):
        with mock.patch("transformers.__version__", "9.1"):
            self.contract.check_transformers()
            text = r"transformers 9.1 lacks Trainer._total_loss_scalar, .* from 5\.\d+ to 5\.\d+"
            with renamed("_total_loss_scalar"), self.assertRaisesRegex(tributary.Invalid, text):
                tributary.hf.Trainer(job="never-joined")

    def test_a_replaced_method_must_exist(self):
        base = self.transformers.Trainer
        self.addCleanup(setattr, base, "_inner_training_loop", base._inner_training_loop)
        del base._inner_training_loop
        with self.assertRaisesRegex(tributary.Invalid, "lacks Trainer._inner_training_loop"):
            tributary.hf.adopt(type("Custom", (base,), {}))(job="never-joined")

    def test_the_contract_is_complete(self):
        files = [inspect.getfile(self.transformers.Trainer)]
        own = {"_tr_loss"}  # The adapter passes this one as an argument, so transformers need not know it.
        self.assertEqual(unlisted(tributary.hf, files, self.contract.CONTRACT, self.contract.COUNTING_TOKENS) - own, set())


@unittest.skipUnless(importlib.util.find_spec("pytorch_lightning"), "NOT RUN: pytorch_lightning is not installed")
class Lightning(unittest.TestCase):
    def trainer(self):
        return importlib.import_module("pytorch_lightning").Trainer(accelerator="cpu", logger=False)

    def test_only_a_missing_name_is_refused(self):
        with mock.patch("pytorch_lightning.__version__", "9.1"):
            tributary.lightning.adopt(self.trainer(), "never-joined")
            text = r"pytorch_lightning 9.1 lacks epoch_loop._batches_that_stepped, .* from 2\.\d+ to 2\.\d+"
            with renamed("_batches_that_stepped"), self.assertRaisesRegex(tributary.Invalid, text):
                tributary.lightning.adopt(self.trainer(), "never-joined")

    def test_names_of_single_features_get_a_warning(self):
        from tributary._frameworks import csv_logs, first_process

        logger = importlib.import_module("pytorch_lightning").loggers.CSVLogger("never-written")
        del logger._version
        with self.assertLogs("tributary") as logs, mock.patch("tributary._frameworks.contract._warn", WarnOnce()):
            with renamed("_offset"):
                tributary.lightning.adopt(self.trainer(), "never-joined")
            self.assertFalse(csv_logs.is_csv(logger))
            first_process._extend(first_process.METHODS[1], types.ModuleType("accelerate.state"))
        self.assertEqual(re.findall(r"lacks (\S+),", "".join(logs.output)), ["Timer._offset", "CSVLogger._version", "PartialState.main_process_first"])

    def test_the_contract_is_complete(self):
        trainer = self.trainer()
        pl = importlib.import_module("pytorch_lightning")
        parts = (trainer, trainer.strategy, trainer.fit_loop, trainer.fit_loop.epoch_loop, trainer._logger_connector,
                 trainer.fit_loop.epoch_loop._results, pl.callbacks.Timer(), trainer.checkpoint_callback)
        files = [inspect.getfile(type(x)) for x in parts]
        own = {"_batch", "_run", "_save_checkpoint"}  # The classes of the adapter have members of these names too.
        contracts = tributary.lightning._contract
        self.assertEqual(unlisted(tributary.lightning, files, contracts.CONTRACT, contracts.EVALUATION, contracts.KEPT_STATE) - own, set())
