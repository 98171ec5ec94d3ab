"""Keeps the folder of a study, and decides whether a command starts it, resumes it or only gets its result."""

import contextlib
import json
import logging
import pathlib
import secrets
import time
from typing import Any, Iterator

from ..errors import Invalid
from . import files, journal
from .generators import SECRET_BITS

log = logging.getLogger("tributary")

FORMAT = 1
STUDY_FILE = "flower.json"  # cmd/internal/local/rundir/flower.go reads it.
ROUNDS_FILE = "rounds.jsonl"
SUMMARY_FILE = "summary.json"
JOURNAL = "journal"
SECRET_FILE = "seed"  # It is in the journal's folder, which only its owner can read.
LOCK_SECONDS = 0.5  # The live page takes the lock for an instant.
SAME_OR_NEW = "use the same ones, or choose another --dir"
# These fields define a study, together with its run config.
SETTINGS = {"sites": "--sites", "nodes": "--nodes", "secret": "", "seed": "--seed", "name": "the name"}


@contextlib.contextmanager
def opened(folder: str, wanted: dict) -> Iterator["Study"]:
    """Locks a folder for the block. `wanted` has the fields of the `STUDY_FILE` that the command gives."""
    path = pathlib.Path(folder).absolute()  # The app may change the working directory.
    if not (path / STUDY_FILE).exists():
        for name in "job.yaml", "port", ROUNDS_FILE, SUMMARY_FILE, JOURNAL:
            if (path / name).exists():
                raise Invalid(f"{folder} has {name}, and holds no study of a Flower app: choose another --dir")
    files.make_folder(path)
    with files.lock_file(path) as lock:
        deadline = time.monotonic() + LOCK_SECONDS
        while not files.try_lock(lock):
            if time.monotonic() > deadline:
                raise Invalid(f"another process is using {folder}: end it, or choose another --dir")
            time.sleep(0.01)
        yield Study(path, folder, wanted)


class Study:
    """The folder of a study. `record` holds the `STUDY_FILE`, which has a `digest` once the study has finished."""

    def __init__(self, path: pathlib.Path, shown: str, wanted: dict) -> None:
        self.path = path
        self._shown = shown
        self._wanted = wanted
        self._began = time.monotonic()
        self._more_rounds: int | None = None  # what the run config asks for, until the app has confirmed it
        self.record = self._read()
        if self._has_begun():
            self._compare()
        else:  # Sites that are waiting for this study stay with it.
            keeps_run = all(self.record.get(key) == wanted[key] for key in ("sites", "app")) and wanted["resumable"]
            run = self.record["run"] if keeps_run and self.record["resumable"] else str(secrets.randbits(63) | 1)
            self.record = {"format": FORMAT, "run": run, **wanted}
            journal.delete(path / JOURNAL)
            self._save()
            (path / ROUNDS_FILE).unlink(missing_ok=True)

    @property
    def is_complete(self) -> bool:
        """Whether the study has finished, and the command asks for no further rounds."""
        return "digest" in self.record and not self._more_rounds

    def _read(self) -> dict:
        file = self.path / STUDY_FILE
        try:
            record = json.loads(file.read_bytes())
            if record["format"] > FORMAT:
                raise Invalid(f"{file} was written by a newer version: upgrade tributary")
            return {**{key: record[key] for key in [*self._wanted, "run"]}, **record}
        except FileNotFoundError:
            return {}
        except Invalid:
            raise
        except OSError, ValueError, LookupError, TypeError:
            raise Invalid(f"{file} is damaged: restore it from a copy, or choose another --dir") from None

    def _has_begun(self) -> bool:
        rounds = self.path / ROUNDS_FILE
        has_entry = any(file.name.isdecimal() for file in (self.path / JOURNAL).glob("*"))
        return "digest" in self.record or has_entry or (rounds.exists() and rounds.stat().st_size > 0)

    def _compare(self) -> None:
        was, now = self.record, self._wanted
        subject = f"the study in {self._shown}"
        if (was["sites"] is None) != (now["sites"] is None):
            command = "simulate" if was["sites"] is None else "server"
            raise Invalid(f"{subject} is one of tributary flower {command}: use that command, or choose another --dir")
        for key, label in SETTINGS.items():
            if was[key] != now[key]:
                raise Invalid(f"{subject} has other settings: {_change(label, was[key], now[key])}; {SAME_OR_NEW}")
        if "digest" not in was and not was["resumable"]:
            raise Invalid(f"{subject} had --no-resume, so it cannot continue: delete it, or choose another --dir")
        self._compare_config(subject)
        if self.is_complete and (was["code"], was["app"]) != (now["code"], now["app"]):
            raise Invalid(f"{subject} has finished with other code, so nothing would be trained: choose another --dir")
        if self.is_complete:
            return
        if not now["resumable"]:
            raise Invalid(f"{subject} has a record from which it continues: leave out --no-resume")
        if not self._more_rounds:  # An unfinished study takes edited code, because that is how crashes are fixed.
            self._save(**now)

    def _compare_config(self, subject: str) -> None:
        was, now = self.record["run_config"], self._wanted["run_config"]
        keys = [key for key in {**was, **now} if was.get(key) != now.get(key)]
        if not keys:
            return
        old, new = was.get(keys[0], ""), now.get(keys[0], "")
        grows = len(keys) == 1 and old.isdecimal() and new.isdecimal() and int(new) > int(old)
        if grows and self.record.get("extensible") and int(old) == self.record["rounds"]:
            self._more_rounds = int(new)
        elif grows and not self.record.get("extensible"):
            raise Invalid(
                f"{subject} has {keys[0]}={old}, and takes neither other settings nor more rounds, which need one of "
                "Flower's own strategies and a record: start from the model that the app has saved, with another --dir"
            )
        else:
            raise self._other_config()

    def _other_config(self) -> Invalid:
        was, now = self.record["run_config"], self._wanted["run_config"]
        changes = [_change(key, was.get(key), now.get(key)) for key in {**was, **now} if was.get(key) != now.get(key)]
        return Invalid(f"the study in {self._shown} has another run config: {', '.join(changes):.300}; {SAME_OR_NEW}")

    def _save(self, **changes: Any) -> None:
        self.record.update(changes)
        files.replace(self.path / STUDY_FILE, [json.dumps(self.record, indent=2).encode(), b"\n"])

    def open_journal(self) -> journal.Journal:
        """Returns the journal, from which the study runs now."""
        opened = journal.Journal(self.path / JOURNAL if self.record["resumable"] else None)
        if opened.is_empty and self._has_begun():
            raise Invalid(f"{self.path / JOURNAL} is empty: restore it from a copy, or choose another --dir")
        if "digest" not in self.record:
            (self.path / SUMMARY_FILE).unlink(missing_ok=True)
        return opened

    def seed(self, recorded: journal.Journal) -> int:
        """Returns the seed of the server's generators. A resume must draw the same noise, or it would spend privacy."""
        if not self.record["secret"]:
            return self.record["seed"]
        if recorded.folder is None:
            return secrets.randbits(SECRET_BITS)
        if recorded.is_empty:
            files.write(recorded.folder / SECRET_FILE, {"seed": secrets.randbits(SECRET_BITS)})
        return files.read(recorded.folder / SECRET_FILE)["seed"]

    def note_start(self, strategy: str, rounds: int, earlier_rounds: int, is_extensible: bool) -> None:
        """Takes the start of a strategy. It confirms that the changed key of the run config is the number of rounds."""
        if self._more_rounds:
            if rounds != self._more_rounds or not is_extensible:
                raise self._other_config()
            self._more_rounds = None
            self.record.update(self._wanted)
            self.record.pop("digest", None)
            (self.path / SUMMARY_FILE).unlink(missing_ok=True)
        self._save(strategy=strategy, rounds=earlier_rounds + int(rounds), extensible=is_extensible)

    def say_growth(self, recorded: journal.Journal, round: int) -> None:
        """Says after the first round how much disk the record will take."""
        if round != 1 or not recorded.growth:
            return
        rounds = self.record.get("rounds") or 100
        total = recorded.size() + (rounds - 1) * recorded.growth
        log.info(
            "to resume, the study keeps %s more in %s after each round, about %s for %d rounds; --no-resume keeps none",
            *(_size(recorded.growth), self._shown, _size(total), rounds),
        )

    def finish(self, digest: str, rounds: int, measures: list[dict], has_replies: bool) -> None:
        """Records the result."""
        if self._more_rounds:
            raise self._other_config()
        extensible = self.record.get("extensible", False) and not has_replies
        seconds = time.monotonic() - self._began
        untold = list(range(self.record["nodes"]))
        self._save(
            digest=digest, rounds=rounds, measures=measures, seconds=seconds, extensible=extensible, untold=untold
        )

    def clean_up(self) -> None:
        """Writes the summary of a finished study, and deletes the replies. A crash may have prevented both."""
        x = self.record
        self._summarize("finished", x["rounds"], digest=x["digest"], measures=x["measures"], seconds=x["seconds"])
        if not x["extensible"]:
            journal.delete(self.path / JOURNAL)

    def note_untold(self, nodes: list[int]) -> None:
        """Records the nodes that do not know that the study has finished."""
        self._save(untold=nodes)

    def note_stop(self) -> None:
        """Records that this process has ended early, but was not killed."""
        if "digest" not in self.record:
            rounds = (self.path / ROUNDS_FILE).read_bytes().count(b"\n")
            self._summarize("stopped", rounds, seconds=time.monotonic() - self._began)

    def _summarize(self, state: str, step: int, **fields: Any) -> None:
        x = self.record
        summary = {"job": x["name"], "state": state, "step": step, "steps": x.get("rounds", 0), "seed": x["seed"]}
        files.replace(self.path / SUMMARY_FILE, [json.dumps({**summary, **fields}, indent=2).encode(), b"\n"])


def _change(label: str, was: Any, now: Any) -> str:
    if type(was) is bool:
        return f"it {'lacked' if was else 'had'} --reproducible"
    was, now = (",".join(x) if isinstance(x, list) else "absent" if x is None else x for x in (was, now))
    return f"{label} was {was}, and is {now}"


def _size(count: float) -> str:
    for unit in "B", "kB", "MB", "GB":
        if count < 999.5:
            return f"{count:.3g} {unit}"
        count /= 1000
    return f"{count:.1f} TB"
