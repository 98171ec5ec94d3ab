"""Submits a federated job to a cluster, and runs one of its clients."""

import logging
import numbers
import os
from typing import Any, Optional, Sequence, Union

import numpy as np

from .._base.arguments import job_name
from ..errors import Invalid
from ..worker import flags
from .client_arrays import Arrays, BadUpdate, check_frozen, frozen_digests
from .client_calls import Calls, ask_with_job, checked_client, new_job, own_parameters, start_worker, wait_flag

log = logging.getLogger("tributary")


def submit(
    job: str,
    client: Any,
    *,
    initial_parameters: Optional[Sequence[Any]] = None,
    nats: Optional[str] = None,
    join: Optional[str] = None,
    token: Optional[str] = None,
    creds: Optional[str] = None,
    ca: Optional[str] = None,
    **fields: Any,
) -> bool:
    """Creates a federated job for `run_client`, and returns whether it is new.

    Submitting the same job again changes nothing; a different job of that name raises `JobDiffers`.

    Args:
        job: The job's name.
        client: A client with the job's model. It is not trained here.
        initial_parameters: The model's initial parameters as a list of arrays, by default those of `client`.
        nats, join, token, creds, ca: The cluster's address and credentials, as for `Optimizer`.
        **fields: Fields of the job, as in `simulate`.
    """
    job = job_name(job)
    if fields.setdefault("name", job) != job:
        raise Invalid(f"name: the first argument already names the job {job!r}: leave it out")
    if "hooks" in fields:
        raise Invalid(
            'hooks: servers run no code of yours: add "steered": '
            "True to federated, and run tributary.steer(job, hooks) beside the job"
        )
    client = checked_client(client, "client")
    _, initial, fields = new_job(client, initial_parameters, fields)
    worker = start_worker(flags(nats=nats, join=join, token=token, creds=creds, ca=ca))
    try:
        worker.write_first([initial])
        created = bool(ask_with_job(worker, "submit", fields, frozen_digests=frozen_digests(client))["made"])
    finally:
        worker.close()
    if not created:
        log.warning("job %r exists and keeps its parameters; to start over, call tributary.delete(%r) first", job, job)
    return created


def run_client(
    job: str,
    client: Any,
    *,
    name: Optional[str] = None,
    number: Optional[int] = None,
    replace: bool = False,
    reproducible: bool = False,
    key: Union[str, os.PathLike, None] = None,
    roster: Union[str, os.PathLike, None] = None,
    wait: Optional[float] = None,
    nats: Optional[str] = None,
    join: Optional[str] = None,
    token: Optional[str] = None,
    creds: Optional[str] = None,
    ca: Optional[str] = None,
) -> list[np.ndarray]:
    """Takes part in a federated job until it has finished, and returns the final parameters as numpy arrays.

    If the job is stopped early, a warning is logged and its latest parameters are returned. If the client raises an
    exception, or returns NaN or no examples, the error is logged here and the round continues without it. A client
    whose model differs from the job's raises `Invalid`.

    Args:
        job: The job's name.
        client: A `TorchClient`, or any object with the methods of Flower's `NumPyClient`. A client without
            `get_parameters` receives float32 and int64 arrays.
        name: Identifies this site across restarts. It defaults to the name in the file `creds`.
        number: The client number that this site gets when it first joins, by default the next free one.
        replace: Whether to take over from a process with the same name, such as one whose machine has just failed.
        reproducible: By default, `config["seed"]` never leaves this process, and a `TorchClient` is seeded by the
            operating system. A `NumPyClient` that adds noise for privacy must seed it from the operating system, as
            `np.random.default_rng()` does, because an attacker could try every value of the 31-bit `config["seed"]`.
            With True, the client gets the same seed as in `simulate`, which every site and server can compute.
        key, roster: For a job with `secure_sum`, the site's key file and its own copy of the roster, the file that
            lists all sites' public keys. The site then refuses any other job, and a round in which it fails is
            repeated.
        wait: The seconds to wait for a broker and for the job, by default 30. `math.inf` sets no limit.
        nats, join, token, creds, ca: The cluster's address and credentials, as for `Optimizer`.
    """
    job = job_name(job)
    client = checked_client(client, "client")
    if number is not None and (not isinstance(number, numbers.Integral) or number < 0):
        raise Invalid(f"number={number!r}: want a client number, from 0")
    own = Arrays.of(client, own_parameters(client))
    keys = _site_keys(key, roster)
    worker = start_worker(flags(nats=nats, join=join, token=token, creds=creds, ca=ca, wait=wait_flag(wait)))
    try:
        calls = Calls(worker, own, secret_seeds=not reproducible)
        number = None if number is None else int(number)
        reply = worker.ask("client", name=job, worker=name or "", client=number, replace=bool(replace), **keys)
        while "call" in reply:
            call = reply["call"]
            is_check = call["method"] == "check"
            answer = _check_job(calls, client, call, job, bool(keys)) if is_check else _answer(calls, client, call)
            reply = worker.ask("return", result=answer)
        return calls.parameters()
    finally:
        worker.close()


def _check_job(calls: Calls, client: object, call: dict, job: str, secure: bool) -> dict:
    """Raises `Invalid` unless the job that a call describes fits the client. The answer is empty."""
    if secure and not call.get("secure_sum"):
        raise Invalid(f"job {job!r} has no secure_sum, or this site's worker program is too old for it")
    if calls.arrays.size:
        calls.arrays.check_job(call["tensors"], job)
        check_frozen(client, call.get("frozen_digests"), "this site")
    else:
        calls.arrays = Arrays.of_job(call["tensors"])
    return {}


def _site_keys(key: Union[str, os.PathLike, None], roster: Union[str, os.PathLike, None]) -> dict:
    """Returns the fields of the request that name a site's files for a secure sum, if it has any."""
    if key is None and roster is None:
        return {}
    if not (key and roster and isinstance(key, (str, os.PathLike)) and isinstance(roster, (str, os.PathLike))):
        raise Invalid("secure_sum needs both the site's key and the roster: want the paths of the two files")
    return {"site_keys": {"key": os.path.expanduser(key), "roster": os.path.expanduser(roster)}}


def _answer(calls: Calls, client: Any, call: dict) -> dict:
    """Returns the client's answer to a call.

    Of a failure, only the kind leaves this process: messages may quote data.
    """
    part = "round" if call["method"] == "fit" else "the evaluation of round"
    failure = f"{part} {call['round']} gets no result from this client"
    try:
        result = calls.invoke(client, call)
    except Invalid:
        raise
    except Exception as e:
        log.exception("%s: %s raised an exception", failure, call["method"])
        return {"failed": True, "reason": f"raised {type(e).__name__}"[:40]}
    try:
        return calls.answer(call, result)
    except BadUpdate as e:
        log.error("%s: %s", failure, e)
        return {"failed": True, "reason": e.reason}
