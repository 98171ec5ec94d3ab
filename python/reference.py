"""Writes docs/reference/python.md from the docstrings of the package: `python3 python/reference.py`.

It parses the source instead of importing it, so the page does not depend on which versions of torch and transformers are installed.
"""

import ast
import copy
import pathlib
import re
from typing import Union

import tributary

PACKAGE = pathlib.Path(__file__).resolve().parent / "tributary"
PAGE = PACKAGE.parents[1] / "docs" / "reference" / "python.md"

# Classes that users get from a function or another module, as (module, name, name on the page).
OTHERS = [
    ("hf._trainer", "Trainer", "tributary.hf.Trainer"),
    ("learner", "Learner", "Learner"),
    ("session", "Work", "Work"),
    ("follower", "Follower", "Follower"),
]
OTHERS += [
    ("hf._trainer", "adopt", "tributary.hf.adopt"),
    ("lightning", "adopt", "tributary.lightning.adopt"),
    ("_losses.losses", "Loss", "Loss"),
]
OTHERS += [
    ("columns", f, f"tributary.columns.{f}")
    for f in ("classes", "token_logp", "answers", "pairs", "groups", "rollout", "minibatch")
]

Definition = Union[ast.FunctionDef, ast.ClassDef]


def definition(module: str, name: str) -> Definition:
    path = PACKAGE.joinpath(*module.split("."))
    source = path / "__init__.py" if path.is_dir() else path.with_suffix(".py")
    for node in ast.parse(source.read_text(encoding="utf-8")).body:
        if isinstance(node, (ast.FunctionDef, ast.ClassDef)) and node.name == name:
            return node
    raise LookupError(f"{source} does not define {name}")


def parameters(function: ast.FunctionDef) -> str:
    """Returns the parameters with their defaults, without `self` and annotations."""
    arguments = copy.deepcopy(function.args)
    arguments.args = [a for a in arguments.args if a.arg != "self"]
    for node in ast.walk(arguments):
        if isinstance(node, ast.arg):
            node.annotation = None
    return ast.unparse(arguments)


def docstring(node: Definition, bullet: str = "* ") -> str:
    """Returns the docstring as Markdown, with its arguments as a list and pages of the manual as links."""
    text, _, arguments = (ast.get_docstring(node) or "").partition("\nArgs:\n")
    for entry in re.split(r"\n(?=    \S)", arguments) if arguments else ():
        names, _, meaning = " ".join(entry.split()).partition(": ")
        text += f"\n{bullet}`{names}`: {meaning}"
    return re.sub(r"docs/([a-z/-]+\.md)", r"[\1](../\1)", text)


def one_line(node: Definition) -> str:
    return " ".join(docstring(node, bullet="").split()).replace("|", r"\|")


def section(title: str, node: Definition) -> str:
    if not docstring(node):
        raise LookupError(f"{title} has no docstring")
    methods = [m for m in node.body if isinstance(m, ast.FunctionDef)] if isinstance(node, ast.ClassDef) else []
    called = node if isinstance(node, ast.FunctionDef) else next((m for m in methods if m.name == "__init__"), None)
    text = f"\n## `{title}`\n\n"
    if called and title.startswith("tributary."):
        text += f"```python\n{title}({parameters(called)})\n```\n\n"
    text += docstring(node) + "\n"
    rows = ""
    for m in methods:
        if docstring(m) and not m.name.startswith("_"):
            is_property = any(ast.unparse(d) == "property" for d in m.decorator_list)
            rows += f"| `{m.name}{'' if is_property else f'({parameters(m)})'}` | {one_line(m)} |\n"
    return text + (f"\n| member | |\n| --- | --- |\n{rows}" if rows else "")


def page() -> str:
    public = [
        (module, name, f"tributary.{name}")
        for name, module in sorted(tributary._MODULES.items(), key=lambda item: item[0].lower())
    ]
    text = "# Python reference\n\nThe public names of the package, from its docstrings. "
    text += "[Install](../install.md) and [PyTorch](../pytorch.md) show how to use them.\n"
    text += "".join(section(title, definition(module, name)) for module, name, title in public + OTHERS)
    text += "\n## Exceptions\n\n| name | derived from | |\n| --- | --- | --- |\n"
    for name in sorted(set(tributary.__all__) - set(tributary._MODULES)):
        bases = ", ".join(f"`{base.__name__}`" for base in getattr(tributary, name).__bases__)
        text += f"| `tributary.{name}` | {bases} | {one_line(definition('errors', name))} |\n"
    return text


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
