"""docs/reference/python.md is current, and matches the signatures."""

import unittest
from unittest import mock

from tools import reference


class Reference(unittest.TestCase):
    def test_page_is_current(self):
        self.assertEqual(reference.PAGE.read_text(encoding="utf-8"), reference.page(),
                         "run PYTHONPATH=python python3 python/tools/reference.py, and look at what changed")

    def test_private_arguments_are_hidden(self):
        self.assertNotRegex(reference.page(), r"(\(|, )\**_\w+[=,)]")

    def test_texts_must_match_the_signatures(self):
        texts = reference.read_texts()
        step = texts["Optimizer.step"]
        mistakes = {
            "has no argument weight": {"Optimizer.step": step.replace("examples:", "weight:")},
            "lacks the argument examples": {"Optimizer.step": step.replace("examples:", "loss:")},
            "the package lacks: Optimizer.leap": {"Optimizer.leap": step},
        }
        for message, change in mistakes.items():
            with self.subTest(message), mock.patch.object(reference, "read_texts", return_value={**texts, **change}):
                self.assertRaisesRegex(LookupError, message, reference.page)


if __name__ == "__main__":
    unittest.main()
