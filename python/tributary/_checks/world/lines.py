"""Finds the lines of a script that depend on the size of torch's world.

It reads the source, because such lines often lie under `if distributed:` and never run.
"""

import ast
import re
from typing import Iterable

from ..._base.threads import without_warnings

Place = tuple[str, int]  # a file and a line

_READ = re.compile(r"get_world_size|WORLD_SIZE|device_count")
_SIZE = re.compile(r"world_?size|^num_devices$", re.IGNORECASE)
# These names have other meanings too, so they count only in a script that reads the size somewhere.
_COUNT = re.compile(r"num_(processes|replicas|tasks)|n(um)?_?gpus?|device_count", re.IGNORECASE)
_COLLECTIVE = re.compile(r"all_gather|all_reduce|all_to_all|reduce_scatter")
_BATCH_NORM = re.compile(r"SyncBatchNorm|convert_sync_batchnorm")
# Only files with one of these words are parsed. Case and underscores do not count.
_WORDS = ("worldsize", "ngpu", "numgpu", "devicecount", "numprocesses", "numreplicas", "numtasks", "numdevices")
_OWNERS = ("tributary", "fabric")  # Their `world_size` is the job's.
_KINDS = {ast.Assign, ast.AugAssign, ast.BinOp, ast.Call, ast.Subscript, ast.Attribute, ast.ImportFrom}


class WorldLines:
    """The findings in the files of one script.

    Attributes:
        reads: The lines that read the size, with the name under which they do.
        collectives: The lines with a collective.
        batch_norms: The lines with a SyncBatchNorm.
        asks_job: Whether some line calls `tributary.world_size()`, or reads Fabric's `world_size`.
    """

    def __init__(self, sources: Iterable[tuple[str, str]]) -> None:
        """`sources` has the path and text of each file. Text that cannot be parsed is skipped."""
        self.reads: dict[Place, str] = {}
        self.collectives: list[Place] = []
        self.batch_norms: list[Place] = []
        self.asks_job = False
        self._by_size: list[Place] = []
        self._by_count: list[Place] = []
        for path, text in sources:
            lower = text.lower().replace("_", "")
            if any(word in lower for word in _WORDS) or _COLLECTIVE.search(text) or _BATCH_NORM.search(text):
                self._scan(path, _nodes(text))

    @property
    def scalings(self) -> list[Place]:
        """The lines that multiply or divide by the size."""
        return self._by_size + (self._by_count if self.reads else [])

    def _scan(self, path: str, nodes: list[ast.AST]) -> None:
        # An index modulo the number of devices only chooses a device.
        moduli = {node.right for node in nodes if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Mod)}
        aliases = {
            _name(node.targets[0])
            for node in nodes
            if isinstance(node, ast.Assign) and any(map(_read_by, _forms(node.value)))
        } - {""}
        for node in nodes:
            place = path, getattr(node, "lineno", 0)
            self.asks_job |= _asks_job(node)
            if (name := _read_by(node)) and not (name == "device_count" and node in moduli):
                self.reads[place] = name
            if isinstance(node, (ast.Call, ast.Attribute)) and _COLLECTIVE.match(_name(node)):
                self.collectives.append(place)
            if isinstance(node, (ast.Call, ast.Attribute)) and _BATCH_NORM.match(_name(node)):
                self.batch_norms.append(place)
            for name in (_read_by(form) or _name(form) for factor in _factors(node) for form in _forms(factor)):
                if name in aliases or _SIZE.search(name):
                    self._by_size.append(place)
                elif _COUNT.match(name):
                    self._by_count.append(place)


def _nodes(text: str) -> list[ast.AST]:
    try:
        with without_warnings():  # Python has reported invalid escapes when it compiled the file.
            return [node for node in ast.walk(ast.parse(text)) if type(node) in _KINDS]
    except SyntaxError, ValueError, RecursionError:
        return []


def _name(node: ast.AST | None) -> str:
    """Returns the last name of a variable, an attribute, a called function or a key, or "" for any other node."""
    if isinstance(node, ast.Call):
        return _name(node.func)
    if isinstance(node, ast.Subscript):
        return _text(node.slice)
    return getattr(node, "attr", "") or getattr(node, "id", "")


def _text(node: ast.AST) -> str:
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else ""


def _read_by(node: ast.AST) -> str:
    """Returns the name of the function, attribute or environment variable from which a node reads the size, or ""."""
    if isinstance(node, ast.Attribute) and (_name(node.value), node.attr) == ("strategy", "num_processes"):
        return node.attr  # Only Lightning's parallel strategies have it.
    if isinstance(node, ast.Call):
        name = _text(node.args[0]) if node.args and _name(node) in ("get", "getenv") else _name(node)
    elif isinstance(node, ast.Subscript) and isinstance(node.ctx, ast.Load):
        name = _name(node)
    else:
        return ""
    return name if _READ.fullmatch(name) else ""


def _forms(node: ast.AST) -> list[ast.AST]:
    """Returns the expressions whose value a node may pass on, as `max(1, int(x))` and `x if y else 1` do with x."""
    if isinstance(node, ast.Call) and _name(node) in ("int", "float", "max", "sqrt"):
        inner = node.args
    elif isinstance(node, ast.IfExp):
        inner = [node.body, node.orelse]
    elif isinstance(node, ast.BoolOp):
        inner = node.values
    else:
        return [node]
    return [form for x in inner for form in _forms(x)]


def _factors(node: ast.AST) -> list[ast.expr]:
    """Returns the operands of a multiplication, a division or a power."""
    if not isinstance(getattr(node, "op", None), (ast.Mult, ast.Div, ast.FloorDiv, ast.Pow)):
        return []
    return [child for child in ast.iter_child_nodes(node) if isinstance(child, ast.expr)]


def _asks_job(node: ast.AST) -> bool:
    if isinstance(node, ast.ImportFrom):
        return node.module == "tributary" and any(alias.name == "world_size" for alias in node.names)
    return isinstance(node, ast.Attribute) and node.attr == "world_size" and _name(node.value) in _OWNERS
