"""Keeps a second experiment from taking the first one's job as its own.

The job stores the arguments that `tributary run` gave the script, and later runs compare theirs with them.
"""

import json
import logging
import os
import re
from typing import Optional

from ..errors import Invalid, TributaryError
from ..worker import Worker, flags

log = logging.getLogger("tributary")

# Matches an option whose value must not be stored.
SECRET = re.compile(r"^(-*(?:[\w.-]*[_.-])?(?:token|secret|password|key)[= ]).*", re.I | re.S)
MOST = 1000  # options that are stored
SHOWN = 3  # options that a message names


def _launch() -> Optional[dict]:
    """Returns the launcher's `arguments` and `accept`, or None in a process that was started otherwise."""
    return json.loads(os.environ.get("TRIBUTARY_RUN_SCRIPT") or "null")


def _options(words: list[str]) -> list[str]:
    """Joins each option with its values, so that `--lr=1` equals `--lr 1` and the order of options does not count."""
    options: list[str] = []
    for word in words:
        if re.match(r"--?[^\W\d]", word):
            options.append(word.replace("=", " ", 1))
        elif options and not re.match(r"[\w.+]+=", word):
            options[-1] += " " + word
        else:
            options.append(word)
    return [SECRET.sub(r"\1…", option)[:400] for option in options[:MOST]]


def _difference(stored: Optional[list[str]], given: list[str]) -> str:
    """Returns a phrase that names the options that differ, or "" if none do or none are stored."""
    if stored is None or set(stored) == set(given):
        return ""

    def only(these: list[str], others: list[str]) -> str:
        own = [option for option in these if option not in others]
        return " ".join(own[:SHOWN] + ["…"] * (len(own) > SHOWN)) or "nothing"

    return f"it had {only(stored, given)} where this run has {only(given, stored)}"


def note_arguments(worker: Worker, job: str) -> None:
    """Stores the arguments of a script that trains a job, and warns if it resumes the job with other ones."""
    launch = _launch()
    if launch is None:
        return
    given = _options(launch["arguments"])
    try:
        difference = _difference(worker.ask("arguments", name=job, arguments=given).get("arguments"), given)
    except TributaryError as e:  # training needs neither the store nor a current worker program
        log.warning("the script's arguments are not stored: %s", e)
        return
    if difference:
        log.warning("job %r continues with other arguments: %s", job, difference)


def refuse_other_arguments(job: str, connection: dict) -> None:
    """Raises `Invalid` if a job, which has finished, was trained with other arguments than the script has now."""
    launch = _launch()
    if launch is None or launch["accept"]:
        return
    worker = Worker(flags(**connection))
    try:
        worker.greet()
        answer = worker.ask("arguments", name=job) if worker.protocol >= 7 else {}
    finally:
        worker.close()
    if answer.get("denied"):
        log.warning(
            "job %r may have finished with other arguments than this run has, and a worker's credentials cannot read "
            "them: to compare them, run the script with an administrator's file",
            job,
        )
    difference = _difference(answer.get("arguments"), _options(launch["arguments"]))
    if difference:
        other = "--job NAME" if job == os.environ.get("TRIBUTARY_JOB") else "another job name in the script"
        anew = "--fresh to start over, " if os.environ.get("TRIBUTARY_RUN") == "own" else ""
        raise Invalid(
            f"job {job!r} finished with other arguments, so nothing would be trained: use {other} for a new "
            f"experiment, {anew}or tributary run --accept-result to take the old model; {difference}"
        )
