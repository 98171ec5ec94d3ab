"""A finding that is certain is refused. So each warning of the package needs a reason in warnings.txt."""

import ast
import collections
import pathlib
import re
import unittest

HERE = pathlib.Path(__file__).resolve().parent
PACKAGE = HERE.parent / "tributary"
WARNS = re.compile(r"(.*\.)?(log\.warning|_?warn(\.about|\.in_launch)?|_once(\.about)?)")


def functions_that_warn(node, name=""):
    """Yields the name of the enclosing function for each call that warns."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.Call) and WARNS.fullmatch(ast.unparse(child.func)):
            yield name
        yield from functions_that_warn(child, child.name if isinstance(child, ast.FunctionDef) else name)


def in_source():
    files = (path.relative_to(PACKAGE) for path in sorted(PACKAGE.rglob("*.py")))
    return collections.Counter(f"{file.as_posix()}:{name}" for file in files
                               for name in functions_that_warn(ast.parse((PACKAGE / file).read_text(encoding="utf-8"))))


class Warnings(unittest.TestCase):
    def test_each_has_a_reason(self):
        lines = (HERE / "warnings.txt").read_text(encoding="utf-8").splitlines()
        rows = [line.split(maxsplit=1) for line in lines if line and not line.startswith("#")]
        self.assertEqual([row for row in rows if len(row) < 2], [], "want a place and a reason")
        listed, found = collections.Counter(place for place, _ in rows), in_source()
        self.assertEqual(sorted((found - listed).elements()), [], "refuse these findings, or add their reasons to warnings.txt")
        self.assertEqual(sorted((listed - found).elements()), [], "remove these lines from warnings.txt")


if __name__ == "__main__":
    unittest.main()
