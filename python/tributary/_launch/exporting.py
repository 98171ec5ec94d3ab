"""Saves a job's model from a script."""

import json
import logging
import os
import subprocess
from typing import Optional, Union

from .._base.arguments import job_name
from ..errors import TributaryError
from ..worker import flags
from .launch import server_program

log = logging.getLogger("tributary")


def export(
    file: Union[str, os.PathLike],
    job: Optional[str] = None,
    *,
    nats: Optional[str] = None,
    join: Optional[str] = None,
    token: Optional[str] = None,
    creds: Optional[str] = None,
    ca: Optional[str] = None,
    since: Optional[int] = None,
    state: bool = False,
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
    """
    command = [
        "tributary",
        "model",
        *flags(out=os.path.abspath(file), nats=nats, join=join, token=token, creds=creds, ca=ca),
        job_name(job),
    ]
    command += ["--json", *([] if since is None else [f"--since={since}"]), *(["--state"] if state else [])]
    run = subprocess.run(command, executable=server_program(), stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if run.returncode:
        said = run.stderr.strip().rpartition("\n")[2].removeprefix("tributary: ")
        raise TributaryError(
            f"cannot export job {job_name(job)!r}: {said or f'tributary model ended with code {run.returncode}'}"
        )
    for line in run.stderr.splitlines():
        if warning := line.partition("warning: ")[2]:
            log.warning("%s", warning)
    return int(json.loads(run.stdout)["step"])
