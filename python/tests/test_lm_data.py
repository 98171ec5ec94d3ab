"""The forms in which the preference script reads pairs."""

import gzip
import importlib.util
import json
import pathlib
import runpy
import tempfile
import unittest

lm_data = runpy.run_path(str(pathlib.Path(__file__).parents[2] / "examples" / "pytorch" / "lm_data.py"))


def said(role, content):
    return {"role": role, "content": content}


ASK, YES, NO = said("user", "Sky?"), said("assistant", "Blue"), said("assistant", "Black")
TEMPLATE = "{% for m in messages %}<{{ m.role }}>{{ m.content }}</s>{% endfor %}{% if add_generation_prompt %}<assistant>{% endif %}"


class Pairs(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.file = pathlib.Path(folder.name) / "pairs"

    def read(self, record, tokenizer=None, key="prompt"):
        self.file.write_text(json.dumps(record))
        return list(lm_data["pairs"](str(self.file), tokenizer, key)[0].values())

    def test_json_forms(self):
        records = [{"prompt": "a\u2028", "chosen": "é", "rejected": "c"}] * 2
        lines = "\r\n\n".join(json.dumps(r, ensure_ascii=False) for r in records)
        for data in (lines.encode(), lines.encode("utf-8-sig"), json.dumps(records, indent=1).encode()):
            for content in (data, gzip.compress(data)):
                self.file.write_bytes(content)
                self.assertEqual([r for _, r in lm_data["read"](str(self.file))], records)
        self.file.write_bytes(content[:-9])
        self.assertRaisesRegex(SystemExit, "want JSON lines", list, lm_data["read"](str(self.file)))

    @unittest.skipUnless(importlib.util.find_spec("pyarrow"), "NOT RUN: pyarrow is not installed")
    def test_parquet(self):
        import pyarrow.parquet
        records = [{"chosen": [ASK, YES], "rejected": [ASK, NO]}]
        pyarrow.parquet.write_table(pyarrow.Table.from_pylist(records), self.file)
        self.assertEqual([r for _, r in lm_data["read"](str(self.file))], records)

    def test_texts_without_a_prompt(self):
        self.assertEqual(self.read({"chosen": "Q: Sky? A: Blue", "rejected": "Q: Sky? A: Black"}), ["Q: Sky? A:", " Blue", " Black", False])
        record = {"question": "Sky?", "chosen": "Blue", "rejected": "Black"}
        self.assertRaisesRegex(SystemExit, "--prompt-key; the keys are question", self.read, record)
        self.assertEqual(self.read(record, key="question"), ["Sky?", "Blue", "Black", False])

    @unittest.skipUnless(importlib.util.find_spec("transformers"), "NOT RUN: transformers is not installed")
    def test_messages(self):
        import transformers
        tokenizer = transformers.ByT5Tokenizer(extra_ids=0)
        whole, last = {"chosen": [ASK, YES], "rejected": [ASK, NO]}, {"chosen": [YES], "rejected": [NO]}
        self.assertRaisesRegex(SystemExit, "no chat template", self.read, whole, tokenizer)
        tokenizer.chat_template = TEMPLATE
        for record in (whole, {"prompt": "Sky?", **whole}, {"prompt": [ASK], **whole}, {"prompt": [ASK], **last}, {"prompt": "Sky?", **last},
                       {"prompt": [ASK], "chosen": YES, "rejected": "Black"}):
            self.assertEqual(self.read(record, tokenizer), ["<user>Sky?</s><assistant>", "Blue</s>", "Black</s>", True], record)
        self.assertEqual(self.read({"system": "Be brief", **whole}, tokenizer)[0], "<system>Be brief</s><user>Sky?</s><assistant>")
        self.assertRaisesRegex(SystemExit, "there is no prompt", self.read, last, tokenizer)


if __name__ == "__main__":
    unittest.main()
