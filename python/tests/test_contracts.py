"""The private names of torch, transformers and Lightning on which the package relies."""

import importlib
import importlib.util
import inspect
import pathlib
import re
import subprocess
import sys
import tempfile
import types
import unittest
from unittest import mock

import torch

import tributary
import used_names
from tributary._base.once import WarnOnce
from tributary._frameworks import csv_logs, first_process, private_names

PACKAGE = pathlib.Path(tributary.__file__).parent

# The private names that need no contract, by the reason.
EXEMPT = {
    "the module with the launcher's seed": "_tributary_start",
    "of Python": "_args_from_interpreter_flags _asdict _current_frames _exit _getframe _initializing _inst _make",
    "of numpy, tqdm and datasets": "_rand _instances _distributed _ex_iterable",
    "of this package, or a part of a name": "_batch_end _batch_start _epoch_end _load_ _optimizer_ _per_second _tributary_length_reads _tributary_target "
                                            "_warned_ _write_rows",
    "left on a model by Accelerate, and only put back as they were": "_is_accelerate_prepared _original_forward",
    "of Accelerate, and only read if it exists, to notice a read before `import tributary`": "_shared_state",
    "of Accelerate; under another name, its clipping is refused": "_clip_grad_norm_dtensor_aware",
    "of torch, and only used if they exist": "_functorch",
    "only of releases of torch that cannot change": "_step_count _with_counter",
    "left out of an optimizer's state, which would save or refuse it under another name": """
        _distributed_c10d _optimizer_load_state_dict_post_hooks _optimizer_load_state_dict_pre_hooks _optimizer_state_dict_post_hooks
        _optimizer_state_dict_pre_hooks _warned_capturable_if_run_uncaptured _zero_grad_profile_name""",
    "an override under another name gets the warning of methods that do not run": "_run_epoch",
}


def renamed(name):
    """Returns a context in which the source of every module seems to have another name for an attribute."""
    getsource = inspect.getsource
    return mock.patch("inspect.getsource", lambda module: getsource(module).replace(name, f"{name}_v2"))


def listed(*adapters):
    """Returns the names in the contracts of the package and of some adapters, and those that need none."""
    texts = [f"{module} {use.owner} {use.names}" for module, uses in private_names.USES.items() for use in uses]
    names = set(re.findall(r"\w+", " ".join([*texts, *EXEMPT.values()])))
    return names.union(csv_logs.LOGGER, csv_logs.WRITER, ["_ExperimentWriter"], *map(contract_of, adapters))


def contract_of(adapter):
    """Reads the names from the file, which cannot be imported without its framework."""
    return used_names.in_file(PACKAGE / adapter / "_contract.py").used


def unlisted(adapter, framework_files):
    """Returns the private names that an adapter shares with its framework, and that no contract has."""
    theirs = {name for file in framework_files for name in re.findall(r"(?<=[\w)]\.)_[a-z]\w+", pathlib.Path(file).read_text())}
    return used_names.in_folder(PACKAGE / adapter).used & theirs - listed(adapter)


class Source(unittest.TestCase):
    """A new private name belongs in _frameworks/private_names.py, or in the _contract.py of its adapter."""

    def test_names_that_the_package_does_not_define(self):
        names, of_flower = used_names.in_folder(PACKAGE), used_names.in_file(PACKAGE / "_flower" / "contract.py").used
        self.assertEqual(names.used - names.defined - listed("hf", "lightning") - of_flower, set())

    def test_names_that_torch_has_too(self):
        optimizer = torch.optim.SGD([torch.zeros(1)], 1)
        objects = (torch.zeros(1), torch.nn.Module(), optimizer, torch.optim.lr_scheduler.StepLR(optimizer, 1), torch.utils.data.DataLoader([0]))
        theirs = {name for x in objects for name in dir(x)}
        self.assertEqual(used_names.in_folder(PACKAGE).used & theirs - listed(), set())

    def test_exempt_names_are_in_use(self):
        self.assertEqual(set(" ".join(EXEMPT.values()).split()) - used_names.in_folder(PACKAGE).used, set())

    def test_every_kind_of_use_is_found(self):
        names = used_names.in_text("""
from torch._a import _b
import torch._c
class Own(torch.nn.Module):
    def _d(self):
        self._e = getattr(x._f, "_g.public", None) or torch._h.Inner.public(_i=self._j)
""")
        self.assertEqual(names.used, {f"_{letter}" for letter in "abcdefghij"} | {"Inner"})
        self.assertEqual(names.defined, {"_d", "_e"})


class Checks(unittest.TestCase):
    def warnings(self, *modules):
        """Returns the names and the feature of each warning about some modules."""
        with mock.patch("tributary._frameworks.contract._warn", WarnOnce()), mock.patch("tributary._base.once.log") as log:
            for name in modules:
                private_names.check(name, sys.modules[name])
        return [call.args[3:] for call in log.warning.call_args_list]

    def test_the_installed_versions_get_no_warning(self):
        installed = [name for name in private_names.USES if importlib.util.find_spec(name.partition(".")[0])]
        for name in installed:
            importlib.import_module(name)
            self.assertEqual(self.warnings(name), [])

    def test_renamed_attributes_get_one_warning(self):
        text_of = private_names._text_of
        with mock.patch.object(private_names, "_text_of", lambda file: re.sub(r"_enabled|found_inf", r"_new\g<0>", text_of(file))):
            self.assertEqual(self.warnings("torch", "torch"), [("amp.GradScaler._enabled, amp.GradScaler.found_inf", "steps under a GradScaler")])
        with mock.patch.object(private_names, "_text_of", lambda file: ""):
            self.assertEqual(self.warnings("torch"), [])

    def test_a_later_import_is_checked(self):
        script = "import tributary, sys; sys.path.insert(0, sys.argv[1]); import lightning_fabric"
        for version, warns in ("9.0.0rc1", True), ("2.4.0", False):
            with tempfile.TemporaryDirectory() as folder:
                pathlib.Path(folder, "lightning_fabric.py").write_text(f"__version__ = {version!r}")
                log = subprocess.run([sys.executable, "-c", script, folder], capture_output=True, text=True, check=True).stderr
            self.assertEqual(bool(re.search("lacks wrappers._FabricDataLoader, .* the check of prepared", log)), warns, log)


@unittest.skipUnless(importlib.util.find_spec("transformers"), "NOT RUN: transformers is not installed")
class Transformers(unittest.TestCase):
    def setUp(self):
        self.contract = importlib.import_module("tributary.hf._contract")
        self.transformers = importlib.import_module("transformers")

    def test_only_a_missing_name_is_refused(self):
        with mock.patch("transformers.__version__", "9.1"):
            self.contract.check_transformers()
            text = r"transformers 9.1 lacks Trainer._total_loss_scalar, .* version of transformers, .*5\.\d+"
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
        self.assertEqual(unlisted("hf", files) - own, set())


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
        logger = importlib.import_module("pytorch_lightning").loggers.CSVLogger("never-written")
        del logger._version
        with self.assertLogs("tributary") as logs, mock.patch("tributary._frameworks.contract._warn", WarnOnce()):
            self.assertFalse(csv_logs.is_csv(logger))
            first_process._extend(first_process.METHODS[1], types.ModuleType("accelerate.state"))
        self.assertEqual(re.findall(r"lacks (\S+),", "".join(logs.output)), ["CSVLogger._version", "PartialState.main_process_first"])

    def test_the_contract_is_complete(self):
        trainer = self.trainer()
        pl = importlib.import_module("pytorch_lightning")
        parts = (trainer, trainer.strategy, trainer.fit_loop, trainer.fit_loop.epoch_loop, trainer._logger_connector,
                 trainer.fit_loop.epoch_loop._results, pl.callbacks.Timer(), trainer.checkpoint_callback)
        files = [inspect.getfile(type(x)) for x in parts]
        own = {"_batch", "_run", "_save_checkpoint"}  # The classes of the adapter have members of these names too.
        self.assertEqual(unlisted("lightning", files) - own, set())
