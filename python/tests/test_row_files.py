"""Merging of exports, without a cluster."""

import json
import unittest
from types import SimpleNamespace

import torch

from tributary._tables.row_files import read_table


def export(step, ids, meta):
    """Returns a file of table t in which each row was last pushed at the step that equals its id."""
    tensors = {"t.ids": torch.tensor(ids), "t.last_steps": torch.tensor(ids), "t.rows": torch.ones(len(ids), 2)}
    return SimpleNamespace(path=f"step-{step}", tensors=tensors, meta={"step": str(step), "t.expire": "3", **meta})


class RowFiles(unittest.TestCase):
    def test_a_complete_table_replaces_earlier_rows(self):
        history = json.dumps({"submission": 1, "generation": 1, "resumed": [1, 0], "abandoned": []})
        changes = {"since": "2", "history": history, "t.unchanged": "{}"}
        files = [export(2, [1, 2], {}), export(3, [7, 8, 9], {**changes, "t.complete": "true"})]
        self.assertEqual(read_table(files, "t").ids.tolist(), [7, 8, 9])
        files.append(export(10, [10], changes))
        self.assertEqual(read_table(files, "t").ids.tolist(), [8, 9, 10])
