"""PyTorch modules whose rows live on the job's servers."""

import functools
import logging
import os
from typing import Any, Callable, Protocol, Sequence, TypeVar, cast

import numpy as np
import torch
import torch.nn.functional as F

from .._base.arguments import plain
from .._base.public import public
from ..errors import Invalid, TributaryError
from .exported import ModelFile, Path, StoredRows, optimizer_state, table_names
from .row_files import read_table
from .row_gradients import RowGradients

log = logging.getLogger("tributary")

ROOT_NAME = "embedding"  # of the table of a module that is the whole model

# Options of torch's modules that have no meaning here, with what to do instead.
TORCH_OPTIONS = {
    "num_embeddings": "a table takes any int64 id, and needs only dim=",
    "embedding_dim": "it is called dim=",
    "sparse": "gradients are always sparse",
    "max_norm": "normalize the module's output instead",
    "norm_type": "normalize the module's output instead",
    "scale_grad_by_freq": 'rule="adagrad" adapts each row\'s rate to its frequency',
    "device": "move the model with to()",
    "dtype": "convert the model with to()",
}


class Source(Protocol):
    """Where a module reads its rows: a job or a file."""

    name: str

    def read(self, ids: torch.Tensor, training: bool) -> torch.Tensor:
        """Returns a row for each of the distinct, ascending ids."""


class _class_or_instance_method:
    """Passes the instance to a method that is called on one, and otherwise the class."""

    def __init__(self, method: Callable) -> None:
        self._method = method

    def __get__(self, instance: Any, owner: type) -> Callable:
        return functools.wraps(self._method)(functools.partial(self._method, owner if instance is None else instance))


_Init = TypeVar("_Init", bound=Callable[..., None])


def _refuses_vocabulary_size(init: _Init) -> _Init:
    """Explains a call with the two sizes of torch's modules, for which Python would only count the arguments."""

    @functools.wraps(init)
    def checked(self: Any, *sizes: Any, **options: Any) -> None:
        dims = len(sizes) + ("dim" in options)
        if dims > 1 or (dims == 0 and options.keys() & {"num_embeddings", "embedding_dim"}):
            raise TypeError(
                "a table has no vocabulary size, only the length of a row: "
                f"write tributary.{type(self).__name__}(dim=16)"
            )
        init(self, *sizes, **options)

    return cast(_Init, checked)


class Table(torch.nn.Module):
    """The base class of `Embedding` and `EmbeddingBag`, which looks up, loads and saves their rows."""

    _frozen_by_default = False  # whether load() froze the module without being asked, and no job has said so yet

    def __init__(
        self,
        dim: int,
        rule: str,
        init: dict | None,
        expire: int,
        padding_idx: int | None,
        hyper: dict,
        admit: float = 1,
    ) -> None:
        super().__init__()
        for option in hyper.keys() & TORCH_OPTIONS.keys():
            raise TypeError(f"tributary.{type(self).__name__} takes no {option}=: {TORCH_OPTIONS[option]}")
        if type(plain(dim)) is not int or dim < 1:
            raise Invalid(f"dim={dim!r}: want the length of a row, such as dim=16")
        self.dim = self.embedding_dim = int(dim)
        self.padding_idx = padding_idx
        given = {"dim": dim, "rule": rule, "hyper": hyper, "init": init, "expire": expire}
        # The table's entry in the job file.
        self._description = plain({field: value for field, value in given.items() if value})
        if admit != 1:
            self._description["admit"] = plain(admit)
        # It has the module's dtype, device and gradients, but no values.
        self.anchor = torch.nn.Parameter(torch.empty(0, self.dim))
        self._gradients = RowGradients()
        self._source: Source | None = None
        self._warned_of_state = False

    def extra_repr(self) -> str:
        return ", ".join(f"{field}={value!r}" for field, value in self._description.items())

    def _lookup(self, input: Any) -> tuple[torch.Tensor, torch.Tensor, int | None]:
        """Returns the rows of the distinct ids, the index of each input's row, and the index of the padding's row."""
        if self._source is None:
            raise TributaryError(
                f"this {type(self).__name__} has no rows yet: pass its model to tributary.Optimizer or wrap before "
                "the forward pass, or read trained rows with tributary.load(job, model) or Embedding.load(file)"
            )
        ids, index = torch.unique(_as_ids(input, self._source.name), return_inverse=True)
        padding = None
        # Its row is put first and gets no gradient. No branch depends on the ids, so that a trace is right.
        if self.padding_idx is not None:
            kept = ids != self.padding_idx
            padding = 0
            ids = ids[kept]
            index = torch.take(kept.cumsum(0) * kept, index)
        rows = self._source.read(ids, self.training).to(self.anchor.device, self.anchor.dtype)
        if not isinstance(self._source, StoredRows):
            rows = self._gradients.track(self.anchor, ids, rows)
        return rows if padding is None else F.pad(rows, (0, 0, 1, 0)), index.to(rows.device), padding

    def _uncompiled_lookup(self) -> Callable:
        return torch.compiler.disable(self._lookup) if torch.compiler.is_compiling() else self._lookup

    @_class_or_instance_method
    def load(self: Any, file: Path | Sequence[Path], name: str | None = None, **options: Any) -> Any:
        """Serves a table from a file of `tributary model`, which is mapped and needs no cluster.

        `Embedding.load(file)` returns a new, frozen module, and `module.load(file)` changes that module.

        Args:
            file: An export, or a list of a whole export and files of changed rows.
            name: Chooses among several tables.
            **options: The arguments of a new module. With `freeze=False`, a new job starts from the rows.
        """
        files = [ModelFile(f) for f in ([file] if isinstance(file, (str, bytes, os.PathLike)) else file)]
        is_new = isinstance(self, type)
        if not files:
            raise Invalid(
                "load() got an empty list: want a file of tributary model, "
                "and optionally files of changed rows after it"
            )
        names = table_names(files[0].tensors)
        if name is None and not is_new and self._source is not None and self._source.name in names:
            name = self._source.name
        if name is None and len(names) == 1:
            name = names[0]
        if not names:
            raise Invalid(
                f"{file} has no embedding table: export a job that has one with tributary model JOB -o "
                "FILE.safetensors, or write NAME.ids as int64 and NAME.rows as float32"
            )
        if name not in names:
            raise Invalid(
                f"{file} has the tables {', '.join(names)}{'' if name is None else f', and not {name!r}'}: "
                "choose one with name="
            )
        if options and not is_new:
            raise TypeError(
                f"load() of an existing module takes no {next(iter(options))}=: pass it when the module is made"
            )
        stored = read_table(files, name)
        by_default = is_new and "freeze" not in options
        trained = not options.pop("freeze", True)
        if f"{name}.optimizer" in files[0].meta:  # the rule that the file's state belongs to
            options.setdefault("rule", files[0].meta[f"{name}.optimizer"])
        module = self(stored.rows.shape[1], **options).requires_grad_(trained) if is_new else self
        module._serve(stored)
        module._frozen_by_default |= by_default
        return module

    def _serve(self, stored: StoredRows) -> None:
        if stored.rows.shape[1] != self.dim:
            raise Invalid(
                f"the saved table {stored.name!r} has dim {stored.rows.shape[1]}, and this module has dim {self.dim}: "
                "want the model that the job trained"
            )
        if getattr(self._source, "is_training", False):
            raise TributaryError(
                f"table {stored.name!r} is being trained by a job, and only a new job can start from rows: "
                "load them before the optimizer is made"
            )
        self._source = stored

    def _save_to_state_dict(self, destination: dict, prefix: str, keep_vars: bool) -> None:
        if isinstance(self._source, StoredRows):
            destination.update({prefix + suffix: t for suffix, t in self._source.tensors().items()})
        else:
            self._warn_of_missing_rows()

    def _load_from_state_dict(
        self,
        state_dict: dict,
        prefix: str,
        local_metadata: dict,
        strict: bool,
        missing_keys: list,
        unexpected_keys: list,
        error_msgs: list,
    ) -> None:
        own = [prefix + "ids", prefix + "rows"]
        if prefix + "since" in state_dict:
            raise Invalid(
                f"the state_dict has only the changed rows of table {prefix[:-1]!r}: "
                "call the module's load([whole, changes]) with the files"
            )
        if all(key in state_dict for key in own):
            ids, rows = (state_dict[key] for key in own)
            self._serve(StoredRows(prefix[:-1], ids, rows, optimizer_state(state_dict, prefix)))
            own += [key for key in state_dict if key.startswith((prefix + "last_steps", prefix + "optimizer."))]
        else:
            own = []
            if self._source is None:  # The rows may follow, and until then a lookup raises an error.
                log.warning(
                    "the state_dict has no rows for table %r, which stays empty: load the tensors that "
                    "tributary.export writes, or call the module's load(file)",
                    prefix[:-1] or ROOT_NAME,
                )
            elif getattr(self._source, "job", None) is None:  # The table would silently keep the rows of a file.
                missing_keys.extend([prefix + "ids", prefix + "rows"])
        unexpected_keys.extend(key for key in state_dict if key.startswith(prefix) and key not in own)

    def _warn_of_missing_rows(self) -> None:
        job = getattr(self._source, "job", None)
        if job is not None and self._source is not None and not self._warned_of_state:
            self._warned_of_state = True
            log.warning(
                "job %r: the rows of table %r stay on the servers, "
                "and are not in a state_dict() or a copy of the model: save them with tributary.export(file, %r)",
                job,
                self._source.name,
                job,
            )

    def __getstate__(self) -> dict:
        """A copy has no connection to the job, and a pickle names no private class."""
        self._warn_of_missing_rows()
        state = {key: value for key, value in vars(self).items() if key not in ("_compiled_call_impl", "_gradients")}
        return {**state, "_source": self._source.__getstate__() if isinstance(self._source, StoredRows) else None}

    def __setstate__(self, state: dict) -> None:
        super().__setstate__({**state, "_gradients": RowGradients()})
        if isinstance(state["_source"], dict):  # Pickles of 0.10.0 have the object itself.
            self._source = StoredRows.__new__(StoredRows)
            vars(self._source).update(state["_source"])


@public
class Embedding(Table):
    """An embedding layer that accepts any int64 id and keeps its vectors (rows) on the servers (docs/embeddings.md).

    `wrap` and `Optimizer` create a table on the servers for each such module, under the module's name in
    `model.named_modules()`. Each forward pass fetches the rows that its input needs. For an id that has no stored row
    yet, the module returns a vector initialized by `init` in training mode, and zeros in evaluation mode.

    `Embedding.load(file, name=None, freeze=…)` creates a module from a file that `tributary.export` wrote, and needs no
    servers. `name` selects the table if the file has several. `file` may also be a list: a full export, followed by
    incremental exports from `tributary.export(since=…)`. Pass `freeze=False` to train the loaded rows in a new job, or
    `freeze=True` to keep them fixed. If you omit `freeze`, they stay fixed, and `wrap` logs a warning.

    To fill an existing module, call `module.load(file)`. To fill a whole model, including its tables, call
    `model.load_state_dict(safetensors.torch.load_file(file))`.

    Args:
        dim: The size of each embedding vector.
        rule: The table's optimization algorithm: `adagrad`, `adam_lazy`, `ftrl` or `sgd`.
        init: The distribution from which new rows are initialized, by default `{"kind": "normal", "scale": 0.01}`.
        expire: The servers delete a row this many steps after its last gradient; 0 means never.
        padding_idx: An id whose embedding is always zero, and is neither stored nor trained.
        admit: The probability that a new id gets a stored row when it receives a gradient. A low value keeps most rare
            ids out of the table.
        **hyper: The hyper-parameters of `rule`, such as `lr`.
    """

    @_refuses_vocabulary_size
    def __init__(
        self,
        dim: int,
        *,
        rule: str = "adagrad",
        init: dict | None = None,
        expire: int = 0,
        padding_idx: int | None = None,
        admit: float = 1,
        **hyper: Any,
    ) -> None:
        super().__init__(dim, rule, init, expire, padding_idx, hyper, admit)

    def forward(self, input: Any) -> torch.Tensor:
        """Returns the embedding of each id: the result has the shape of the input, followed by `dim`.

        Args:
            input: Integer ids in any shape.
        """
        rows, index, _ = self._uncompiled_lookup()(input)
        return rows.index_select(0, index.reshape(-1)).view(*index.shape, self.dim)


@public
class EmbeddingBag(Table):
    """Like `torch.nn.EmbeddingBag`, this combines the rows of each bag of ids. `load` works as for `Embedding`.

    Args:
        mode: `sum`, `mean` or `max`.
        include_last_offset: Whether `offsets` ends with the length of the input, as in torch.
        padding_idx: An id that is excluded from each bag's sum, mean or maximum.
        dim, rule, init, expire, admit, **hyper: As for `Embedding`.
    """

    @_refuses_vocabulary_size
    def __init__(
        self,
        dim: int,
        *,
        mode: str = "mean",
        include_last_offset: bool = False,
        rule: str = "adagrad",
        init: dict | None = None,
        expire: int = 0,
        padding_idx: int | None = None,
        admit: float = 1,
        **hyper: Any,
    ) -> None:
        if mode not in ("sum", "mean", "max"):
            raise Invalid(f'mode={mode!r}: want "sum", "mean" or "max"')
        super().__init__(dim, rule, init, expire, padding_idx, hyper, admit)
        self.mode = mode
        self.include_last_offset = include_last_offset

    def forward(
        self, input: Any, offsets: torch.Tensor | None = None, per_sample_weights: torch.Tensor | None = None
    ) -> torch.Tensor:
        """Returns one combined embedding for each bag (group) of ids.

        Args:
            input: Integer ids. Each row of a 2-D input is a bag.
            offsets: The positions at which the bags of a 1-D input begin.
            per_sample_weights: Weights by which the embeddings are multiplied, one for each id. They require
                `mode="sum"`.
        """
        rows, index, padding = self._uncompiled_lookup()(input)
        offsets = None if offsets is None else torch.as_tensor(offsets, dtype=torch.int64, device=index.device)
        return F.embedding_bag(
            index,
            rows,
            offsets,
            mode=self.mode,
            per_sample_weights=per_sample_weights,
            include_last_offset=self.include_last_offset,
            padding_idx=padding,
        )


def _as_ids(input: Any, table: str) -> torch.Tensor:
    """Returns the input as int64 on the CPU. Unsigned 64-bit ids keep their bits."""
    if not isinstance(input, torch.Tensor):
        array = np.asarray(input)
        if array.dtype.kind in "iu" or not array.size:
            return torch.from_numpy(array.astype(np.int64))
        given = "strings" if array.dtype.kind in "US" else f"{array.dtype} values"
    elif input.is_floating_point() or input.is_complex() or input.dtype == torch.bool:
        given = f"{input.dtype} values"
    else:
        return input.to("cpu", torch.int64)
    raise Invalid(
        f"table {table!r} got {given} as ids: want integers of up to 64 bits; "
        "tributary.ids(strings) makes them from strings"
    )
