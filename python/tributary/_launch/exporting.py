"""Saves a job's model from a script."""

import contextlib
import json
import logging
import os
import shutil
import subprocess
from typing import IO, Iterator

from .._base.arguments import job_name
from .._base.findings import Allow, Refusals
from .._base.scratch import scratch_file
from ..errors import Refused, TributaryError
from .._worker import flags
from .final_model import FINDINGS
from .launch import server_program

log = logging.getLogger("tributary")


def export(
    file: str | os.PathLike,
    job: str | None = None,
    *,
    nats: str | None = None,
    join: str | None = None,
    token: str | None = None,
    creds: str | None = None,
    ca: str | None = None,
    since: int | None = None,
    state: bool = False,
    overwrite: bool = False,
    allow: Allow = None,
) -> int:
    """Writes a job's latest checkpoint, including embedding tables, to a model file, and returns its step number.

    The job may be running. The call does the same as the command `tributary model`. Under `tributary run` or
    `tributary.local`, call `export` before the script or the `with` block ends, because the servers exit then.

    Args:
        file: The safetensors file to write.
        job: The job's name. Under `tributary run` it defaults to the value of `--job`, or else the script's name.
        nats, join, token, creds, ca: The cluster's address and credentials, as for `Optimizer`. If the cluster uses
            credentials files, `creds` must have full access, as `operator.creds` from `tributary keys` does.
        since: A step number, such as the result of an earlier `export`. Embedding rows that have not changed since that
            step are omitted.
        state: Whether to add the optimizer's state.
        overwrite: Whether to replace an existing file that is not a model of Tributary's.
        allow: The names of [findings](#findings) to accept. A job's weights are refused if its script would save
            other ones.
    """
    connection = dict(nats=nats, join=join, token=token, creds=creds, ca=ca)
    refuse = Refusals(allow)
    command = _command(os.path.abspath(file), job, connection, refuse)
    command += [*([] if since is None else [f"--since={since}"]), *(["--state"] if state else [])]
    command += ["--overwrite"] if overwrite else []
    run = subprocess.run(command, executable=server_program(), stdin=subprocess.DEVNULL, capture_output=True, text=True)
    _report(job, run.returncode, run.stderr)
    return int(json.loads(run.stdout)["step"])


@contextlib.contextmanager
def temporary_export(job: str, connection: dict, refuse: Refusals) -> Iterator[tuple[str, int]]:
    """Is like `export` to a `scratch_file`. It yields the file's path and the step number."""
    with contextlib.ExitStack() as files:
        errors = files.enter_context(open(files.enter_context(scratch_file(0)), "r+", encoding="utf-8"))
        command = _command("-", job, connection, refuse)
        with subprocess.Popen(
            command, executable=server_program(), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors
        ) as run:
            assert run.stdout is not None
            try:
                path = files.enter_context(_received(run.stdout))
            except BaseException:
                run.kill()
                raise
        errors.seek(0)
        messages = errors.read()
        _report(job, run.returncode, messages)
        result = next(line for line in reversed(messages.splitlines()) if '"digest":' in line)
        yield path, int(json.loads(result)["step"])


@contextlib.contextmanager
def _received(stream: IO[bytes]) -> Iterator[str]:
    """Yields the path of a temporary copy of a stream in the safetensors format, whose header gives its size."""
    length = stream.read(8)
    header = stream.read(int.from_bytes(length, "little"))
    size = 0
    with contextlib.suppress(ValueError):  # If the stream ends early, its writer reports the reason.
        size = max(entry.get("data_offsets", [0])[-1] for entry in json.loads(header).values())
    with scratch_file(size) as path:
        with open(path, "wb") as file:
            file.write(length + header)
            shutil.copyfileobj(stream, file)
        yield path


def _command(out: str, job: str | None, connection: dict, refuse: Refusals) -> list[str]:
    allowed = [f"--allow={name}" for name in FINDINGS if refuse.allows(name)]
    return ["tributary", "model", *flags(out=out, **connection), job_name(job), "--json", *allowed]


def _report(job: str | None, code: int, messages: str) -> None:
    """Raises the command's error, or logs its warnings."""
    if code:
        said = messages.strip().rpartition("\n")[2].removeprefix("tributary: ")
        text, _, finding = said.rpartition("--allow ")
        if finding in FINDINGS:
            raise Refused(f'{text}allow=["{finding}"]')
        said = said.replace("give -o", "give the file").replace("--overwrite", "overwrite=True")
        raise TributaryError(
            f"cannot export job {job_name(job)!r}: {said or f'tributary model ended with code {code}'}"
        )
    for line in messages.splitlines():
        if warning := line.partition("warning: ")[2]:
            log.warning("%s", warning)
