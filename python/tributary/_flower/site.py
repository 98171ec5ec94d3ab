"""Runs a ClientApp at a real site (cmd/internal/bridge/federation/relay_site.go).

A reply is on disk, together with the state after it, before it leaves the site. A repeated message gets that reply, and
the state never goes back. So to the ClientApp, a study with crashes looks like one without: it spends no privacy twice,
and SecAgg+ neither masks two updates alike nor reveals both kinds of shares.
"""

import contextlib
import json
import logging
import os
import pathlib
import time
from typing import Any, Iterator

from .._federated import attachments
from ..errors import Invalid, TributaryError
from .._worker import Worker
from . import contract, files
from .app import App
from .letters import EXPIRED, Body, Head, Reply, error_reply
from .sites import START, connect

log = logging.getLogger("tributary")


class _Refusal(Invalid):
    """Ends the site. Only `cause` goes to the server."""

    def __init__(self, cause: str, text: str) -> None:
        super().__init__(text)
        self.cause = cause


class Answers:
    """The stored answers of a site. Each file is named by its message's number, and the newest has the state."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self._numbers = sorted(int(file.name) for file in folder.iterdir() if file.name.isdecimal())
        self.newest = self._numbers[-1] if self._numbers else 0
        stored = files.read(self._path(self.newest)) if self.newest else {}
        self.state: Body = stored.get("state", {})
        self.oldest: int = stored.get("oldest", 0)  # The server has recorded the outcome of all earlier messages.

    def _path(self, number: int) -> pathlib.Path:
        return self.folder / str(number)

    def find(self, number: int) -> dict | None:
        """Returns the `hash` of a message and the `reply` to it, if these are stored."""
        stored = files.read(self._path(number)) if number in self._numbers else {}
        return stored if "reply" in stored else None

    def add(self, number: int, oldest: int, state: Body, **answer: Any) -> None:
        """Stores an answer, and deletes those before `oldest`."""
        self.oldest = max(self.oldest, oldest)
        files.write(self._path(number), {"state": state, "oldest": self.oldest, **answer})
        self.newest, self.state = number, state
        for old in [x for x in self._numbers if x < min(self.oldest, number)]:
            self._path(old).unlink()
            self._numbers.remove(old)
        if number not in self._numbers:
            self._numbers.append(number)

    def forget_replies(self) -> None:
        """Keeps only the state, for a study that gets more rounds."""
        if self.newest:
            self.add(self.newest, self.newest + 1, self.state)
        for draft in self.folder.glob(f"*{files.DRAFT}"):
            draft.unlink()


def run_site(app: App, flags: Any) -> None:
    """Answers the server's messages until the study has finished."""
    contract.check_flower()
    site = _Site(app, flags)
    with contextlib.ExitStack() as stack:
        worker = stack.enter_context(contextlib.closing(connect(flags)))
        line = worker.ask("relay_site", name=flags.job, worker=flags.name)
        while call := line.get("call"):
            result = {}
            with _telling_server(worker):
                if call["method"] == "check":
                    stack.enter_context(site.joined(call["script"], call["client"]))
                elif call["method"] == "final":
                    site.answers.forget_replies()
                else:
                    answer = site.answer(json.loads(call["script"]), attachments.read(worker, call)["body"])
                    result = attachments.write(worker, START, answer)
            line = worker.ask("return", result=result)
    log.info("job %r has finished", flags.job)


@contextlib.contextmanager
def _telling_server(worker: Worker) -> Iterator[None]:
    try:
        yield
    except TributaryError as e:
        cause = e.cause if isinstance(e, _Refusal) else "it cannot read or write its folder"
        with contextlib.suppress(TributaryError):  # The Go worker answers with the site's end.
            worker.ask("return", result={"failed": True, "reason": cause})
        raise


class _Site:
    answers: Answers

    def __init__(self, app: App, flags: Any) -> None:
        from .node import Node

        self._app = app
        self._flags = flags
        self._node_config = contract.parse_pairs("--node-config", flags.node_config)
        default = os.path.join(os.environ.get("XDG_STATE_HOME") or "~/.local/state", "tributary", "sites")
        self._root = pathlib.Path(flags.dir or default).expanduser().absolute()
        files.make_folder(self._root, 0o700)
        self._node = Node(app, is_real=True, is_reproducible=flags.reproducible)

    @contextlib.contextmanager
    def joined(self, greeting: dict, number: int) -> Iterator[None]:
        """Holds the site's folder for the study that the server's greeting describes."""
        if greeting["app"] != self._app.title:
            text = f"the server runs the app {greeting['app']!r:.80}, and this site {self._app.title!r}: get that app"
            raise _Refusal("it has another app", text)
        folder = self._root / f"{self._flags.job}-{int(greeting['run'], 16):016x}" / f"node-{number}"
        files.make_folder(folder, 0o700)
        with files.lock_file(folder) as lock:
            if not files.try_lock(lock):
                log.warning("waiting for the site's earlier process, which still uses %s", folder)
                while not files.try_lock(lock):
                    time.sleep(0.1)
            self.answers = Answers(folder)
            yield

    def answer(self, given: dict, body: Body) -> dict:
        """Returns what the server gets for a message."""
        reply = self._reply(Head(**given["head"]), given, body)
        has_state = bool(self.answers.state) and given["head"]["number"] == self.answers.newest
        return {"reply": reply, "has_state": has_state, "reproducible": self._flags.reproducible}

    def _reply(self, head: Head, given: dict, body: Body) -> Reply:
        answers = self.answers
        stored = answers.find(head.number)
        if head.number < answers.oldest or (stored and stored["hash"] != given["hash"]):
            raise _Refusal(
                "the server has gone back to an earlier message",
                f"the server asks for message {head.number} anew, as if its folder were an older copy, and a second "
                "answer could reveal data: let it restore its newest folder, or start a study with another --dir",
            )
        if stored and not (stored["reply"].get("raised") and head.number == answers.newest):
            return stored["reply"]  # An exception has changed nothing, and its cause may have been fixed.
        if head.number < answers.newest:
            return error_reply(EXPIRED, "the message has expired")
        if given["state"] > answers.newest and not self._flags.reset_lost_state:
            raise _Refusal(
                "it has lost its state",
                f"this site has answered before, but its latest Context.state is not in {answers.folder}: "
                "pass the earlier --dir, or --reset-lost-state to continue without that state",
            )
        reply, state = self._node.answer(
            head, body, answers.state, self._node_config, given["run_config"], given["seed"]
        )
        answers.add(head.number, given["oldest"], state, hash=given["hash"], reply=reply)
        return reply
