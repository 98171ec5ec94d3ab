"""Each process of a Trainer selects its GPU before the script loads a model. Torch only pretends to have GPUs."""

import contextlib
import importlib.util
import os
import tempfile
import unittest
from unittest import mock

import torch

from gpus import GPUs

AVAILABLE = importlib.util.find_spec("transformers") is not None
if AVAILABLE:
    import transformers
    from accelerate.state import AcceleratorState

    from tributary.hf import Trainer


@unittest.skipUnless(AVAILABLE, "NOT RUN: transformers is not installed")
class Choice(unittest.TestCase):
    def setUp(self):
        self.stack = contextlib.ExitStack()
        self.addCleanup(AcceleratorState._reset_state, reset_partial_state=True)
        self.addCleanup(self.stack.close)
        self.folder = self.stack.enter_context(tempfile.TemporaryDirectory())
        self.selected = []
        self.stack.enter_context(mock.patch.multiple(
            torch.cuda, is_available=lambda: True, device_count=lambda: 2, set_device=self.selected.append,
            get_device_name=lambda *_: "simulated", manual_seed_all=lambda _: None))
        self.stack.enter_context(mock.patch.dict(os.environ, TRIBUTARY_LOCAL_RANK="3"))
        os.environ.pop("CUDA_VISIBLE_DEVICES", None)

    def arguments(self, kind=None, **options):
        kind = kind or transformers.TrainingArguments
        return kind(self.folder, report_to=[], optim="adamw_torch", per_device_train_batch_size=5, **options)

    def test_arguments_select_the_gpu_of_the_process(self):
        gpu = torch.device("cuda", 1)
        for kind in transformers.TrainingArguments, transformers.Seq2SeqTrainingArguments:
            args = self.arguments(kind)
            self.assertEqual((self.selected[-1], args.device, args.distributed_state.device, args.train_batch_size), (gpu, gpu, gpu, 5))

    def test_a_script_without_a_launcher_keeps_all_gpus(self):
        del os.environ["TRIBUTARY_LOCAL_RANK"]
        self.assertEqual(self.arguments().n_gpu, 2)

    def test_a_script_on_the_cpu_selects_no_gpu(self):
        self.assertEqual((self.arguments(use_cpu=True).device.type, self.selected), ("cpu", []))
        self.assertFalse(torch.cuda.is_initialized())

    def test_a_quantized_model_on_another_gpu_gets_a_warning(self):
        def make_trainer(device):
            args = self.arguments()
            with GPUs().installed():
                model = torch.nn.Linear(2, 2, device=device)
                vars(model).update(is_quantized=True, quantization_method="bitsandbytes", _hf_peft_config_loaded=True)
                Trainer(model, args, job="adapters")

        with self.assertLogs("tributary") as logs:
            make_trainer("cuda:0")
        self.assertRegex(logs.output[0], "process 3 trains on GPU 1, but its quantized model is on GPU 0: .* --gpus 0,1$")
        with self.assertNoLogs("tributary"):
            make_trainer("cuda:1")
        with self.assertNoLogs("tributary"), mock.patch("torch.cuda.device_count", lambda: 1):  # as with --gpus
            make_trainer("cuda:0")


if __name__ == "__main__":
    unittest.main()
