"""docs/reference/python.md is current."""

import unittest

import reference


class Reference(unittest.TestCase):
    def test_page_is_current(self):
        self.assertEqual(reference.PAGE.read_text(encoding="utf-8"), reference.page(), "run python3 python/reference.py, and look at what changed")


if __name__ == "__main__":
    unittest.main()
