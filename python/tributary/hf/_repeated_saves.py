"""Keeps a checkpoint whole while a process repeats its save, which transformers would write in place."""

import contextlib
import functools
import os
import pathlib
import shutil
from typing import Any, Callable, Iterator

import transformers
from transformers.trainer import TRAINER_STATE_NAME

from .._base.attributes import replacing


class RepeatedSaves(transformers.Trainer):
    """Writes the files of a repeated save to a temporary folder, and then renames each over the earlier one.

    Both saves are of the same step, so a kill may leave files of both. Subclasses see only the checkpoint's own folder.
    """

    _saves_checkpoint = False

    def _save_checkpoint(self, *args: Any, **kwargs: Any) -> None:
        with replacing(self.state, save_to_json=functools.partial(_save_state, self.state.save_to_json)):
            with replacing(self, _saves_checkpoint=True):
                super()._save_checkpoint(*args, **kwargs)

    def _save(self, output_dir: str | None = None, *args: Any, **kwargs: Any) -> None:
        self._write_files(super()._save, output_dir, *args, **kwargs)

    def _save_optimizer_and_scheduler(self, output_dir: str) -> None:
        self._write_files(super()._save_optimizer_and_scheduler, output_dir)

    def _save_scaler(self, output_dir: str) -> None:
        self._write_files(super()._save_scaler, output_dir)

    def _save_rng_state(self, output_dir: str) -> None:
        self._write_files(super()._save_rng_state, output_dir)

    def _write_files(self, write: Callable, folder: str | None, *args: Any, **kwargs: Any) -> None:
        if self._saves_checkpoint and folder and os.path.isfile(os.path.join(folder, TRAINER_STATE_NAME)):
            with _staging(folder, str(self.args.process_index)) as temporary:
                write(temporary, *args, **kwargs)
        else:
            write(folder, *args, **kwargs)


def _save_state(save: Callable[[str], None], json_path: str) -> None:
    if not os.path.isfile(json_path):
        save(json_path)
        return
    folder, name = os.path.split(json_path)
    with _staging(folder, "state") as temporary:
        save(os.path.join(temporary, name))


@contextlib.contextmanager
def _staging(folder: str, writer: str) -> Iterator[str]:
    """Yields an empty folder, whose files replace those in `folder` if the block succeeds."""
    temporary = pathlib.Path(folder, f".tributary-saving-{writer}")
    shutil.rmtree(temporary, ignore_errors=True)  # A killed process may have left it.
    temporary.mkdir(exist_ok=True)
    try:
        yield str(temporary)
        for source in sorted(temporary.rglob("*")):
            target = pathlib.Path(folder, source.relative_to(temporary))
            if source.is_dir():
                target.mkdir(exist_ok=True)
            else:
                shutil.move(source, target, shutil.copyfile)  # It copies only if the file system cannot rename.
    finally:
        shutil.rmtree(temporary, ignore_errors=True)
