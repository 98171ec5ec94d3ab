"""Writes docs/reference/python.md from the package's docstrings and reference.txt.

    PYTHONPATH=python python3 python/tools/reference.py

It parses the source instead of importing it, so the page does not depend on which versions of torch and transformers are installed.
"""

import ast
import copy
import itertools
import pathlib
import re
from typing import Union

import tributary
from tributary._base.findings import FINDINGS

PACKAGE = pathlib.Path(__file__).resolve().parents[1] / "tributary"
PAGE = PACKAGE.parents[1] / "docs" / "reference" / "python.md"
TEXTS = pathlib.Path(__file__).with_name("reference.txt")

INTRODUCTION = """# Python reference

This page describes every public name of the package. The [tutorial](../tutorial.md) and [PyTorch](../pytorch.md) show
how to use them. It uses these terms, and the [concepts](../concepts.md) have others:

* A *job* is one training run, whose parameters and optimizer state are on the servers. Its *settings* are listed under
  [job fields](job-fields.md).
* A *rank* is one stream of training data, which gives one gradient per step. Unlike in PyTorch, it is not a process: a
  process computes one or more ranks, with one iteration of its training loop for each.
* A *rule* is an optimization algorithm that the servers run, such as `adamw`.
* The *launcher* is the program that starts your processes, such as `tributary run` or `torchrun`.
* A *shadow* is a second copy of the parameters on the servers, such as a moving average or a reference model.
* In each *round* of a *federated job*, sites train the model locally and the servers combine the results. A *site* is
  one participant, such as a hospital. Its *client* is the object that trains on its data.
* A *worker* is a process that computes gradients. It *pulls* (fetches) parameters and *pushes* (sends) gradients.
* The *broker* is the message server (NATS) through which workers and servers find each other.
* A *rollback* returns a job to its latest checkpoint after a server has failed.
* The *columns* of a loss are its named input tensors.
"""

ABOUT_FINDINGS = """
## Findings

A script that would get a wrong result raises `Refused` before the gradient in question counts. Its job stops at a
checkpoint, and `tributary run` ends with status 1 instead of restarting it. Correct the script, and run the same
command; outside of `tributary run`, first call `tributary resume JOB`. A process with only a worker's credentials
cannot stop the job, and just leaves it.

To accept a finding, pass its name in `allow=` of `wrap`, `Optimizer`, `DiLoCo` or Lightning's `adopt`, or in the
`job_options` of `Trainer`.

| name | finding | if you allow it |
| --- | --- | --- |
"""

FIRST = ["wrap", "Optimizer"]  # The other names follow in alphabetical order.
PASS_OPTIONS_TO_SESSION = ("Optimizer", "DiLoCo")  # Their tables may also list arguments of Session.

# Classes that users get from a function or another module, as (module, name, name on the page).
OTHERS = [
    ("hf._trainer", "Trainer", "tributary.hf.Trainer"),
    ("_diloco.learner", "Learner", "Learner"),
    ("_core.session", "Work", "Work"),
    ("_optimizers.follower", "Follower", "Follower"),
]
OTHERS += [
    ("hf._trainer", "adopt", "tributary.hf.adopt"),
    ("hf._client", "client", "tributary.hf.client"),
    ("lightning", "client", "tributary.lightning.client"),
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
    """Returns the parameters with their defaults, without `self`, private keywords and annotations."""
    arguments = copy.deepcopy(function.args)
    arguments.args = [a for a in arguments.args if a.arg != "self"]
    public = [not a.arg.startswith("_") for a in arguments.kwonlyargs]
    arguments.kwonlyargs = list(itertools.compress(arguments.kwonlyargs, public))
    arguments.kw_defaults = list(itertools.compress(arguments.kw_defaults, public))
    for node in ast.walk(arguments):
        if isinstance(node, ast.arg):
            node.annotation = None
    return ast.unparse(arguments)


def defaults(function: ast.FunctionDef) -> dict[str, str]:
    """Returns the default of each public parameter, as the cell of a table."""
    signature = function.args
    padding: list[ast.expr | None] = [None] * (len(signature.args) - len(signature.defaults))
    values = [*padding, *signature.defaults, *signature.kw_defaults]
    cells = {}
    for argument, value in zip(signature.args + signature.kwonlyargs, values):
        if argument.arg != "self" and not argument.arg.startswith("_"):
            cells[argument.arg] = "required" if value is None else f"`{ast.unparse(value)}`"
    for stars, rest in ("*", signature.vararg), ("**", signature.kwarg):
        if rest:
            cells[stars + rest.arg] = ""
    return cells


def methods(node: Definition) -> list[ast.FunctionDef]:
    return [m for m in node.body if isinstance(m, ast.FunctionDef)] if isinstance(node, ast.ClassDef) else []


def called(node: Definition) -> ast.FunctionDef | None:
    """Returns the function itself, or the constructor of a class."""
    return node if isinstance(node, ast.FunctionDef) else next((m for m in methods(node) if m.name == "__init__"), None)


def read_texts() -> dict[str, str]:
    """Returns the texts of reference.txt by name."""
    parts = re.split(r"^== (\S+)\n", TEXTS.read_text(encoding="utf-8"), flags=re.M)
    return {name: text.strip() for name, text in zip(parts[1::2], parts[2::2])}


def cell(text: str) -> str:
    return " ".join(text.split()).replace("|", r"\|")


def argument_table(name: str, function: ast.FunctionDef, entries: str) -> str:
    """Returns the entries of a section "Args:" as a table. Raises LookupError unless they match the signature."""
    known = defaults(function)
    missing = set(known)
    if name in PASS_OPTIONS_TO_SESSION and (constructor := called(definition("_core.session", "Session"))):
        known = {**defaults(constructor), **known}
    table = "\n| argument | default | meaning |\n| --- | --- | --- |"
    for entry in re.split(r"\n(?=    \S)", entries):
        label, _, meaning = cell(entry).partition(": ")
        arguments = label.split(", ")
        if unknown := set(arguments) - set(known):
            raise LookupError(f"{name} has no argument {', '.join(sorted(unknown))}")
        missing -= set(arguments)
        values = [known[argument] for argument in arguments if known[argument]]
        table += f"\n| `{label}` | {', '.join(values[:1] if len(set(values)) == 1 else values)} | {meaning} |"
    if missing:
        raise LookupError(f"the text of {name} lacks the argument {', '.join(sorted(missing))}")
    return table


def description(name: str, node: Definition, texts: dict[str, str]) -> str:
    """Returns a definition's text as Markdown. It is removed from `texts` if it is there, or else is the docstring."""
    text, _, notes = texts.pop(name, ast.get_docstring(node) or "").partition("\n\nNotes:\n")
    text, _, entries = text.partition("\nArgs:\n")
    if entries and (function := called(node)):
        text += argument_table(name, function, entries)
    if notes:
        text += f"\n\n{notes}"
    return re.sub(r"docs/([a-z/-]+\.md)", r"[\1](../\1)", text)


def members(node: Definition, texts: dict[str, str]) -> str:
    """Returns a table of the public members of a class, followed by a section for each that has a table itself."""
    rows = sections = ""
    for method in methods(node):
        name = f"{node.name}.{method.name}"
        text = "" if method.name.startswith("_") else description(name, method, texts)
        is_property = any(ast.unparse(d) == "property" for d in method.decorator_list)
        usage = method.name if is_property else f"{method.name}({parameters(method)})"
        if "\n|" in text:
            sections += f"\n### `{name}`\n\n```python\n{usage}\n```\n\n{text}\n"
        elif text:
            rows += f"| `{usage}` | {cell(text)} |\n"
    return (f"\n| member | meaning |\n| --- | --- |\n{rows}" if rows else "") + sections


def section(title: str, node: Definition, texts: dict[str, str]) -> str:
    body = description(node.name, node, texts)
    if not body:
        raise LookupError(f"{title} has no docstring")
    text = f"\n## `{title}`\n\n"
    if title.startswith("tributary.") and (function := called(node)):
        text += f"```python\n{title}({parameters(function)})\n```\n\n"
    return text + body + "\n" + members(node, texts)


def page() -> str:
    texts = read_texts()
    names = FIRST + sorted(set(tributary._MODULES) - set(FIRST), key=str.lower)
    names.remove("Loss")  # It is public for pickles. Only `loss` creates it, so it is among the others.
    public = [(tributary._MODULES[name], name, f"tributary.{name}") for name in names]
    text = INTRODUCTION
    text += "".join(section(title, definition(module, name), texts) for module, name, title in public + OTHERS)
    text += ABOUT_FINDINGS + "".join(f"| `{name}` | {' | '.join(FINDINGS[name])} |\n" for name in sorted(FINDINGS))
    text += "\n## Exceptions\n\n| name | derived from | meaning |\n| --- | --- | --- |\n"
    for name in sorted(set(tributary.__all__) - set(tributary._MODULES)):
        bases = ", ".join(f"`{base.__name__}`" for base in getattr(tributary, name).__bases__)
        text += f"| `tributary.{name}` | {bases} | {cell(description(name, definition('errors', name), texts))} |\n"
    if texts:
        raise LookupError(f"{TEXTS.name} describes names that the package lacks: {', '.join(texts)}")
    return text


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
