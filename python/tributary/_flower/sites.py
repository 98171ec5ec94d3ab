"""Sends a study's messages to real sites, through the Go worker (cmd/internal/bridge/federation/relay.go)."""

import dataclasses
import itertools
import json
import logging
import math
import time
from typing import Any

from .._base import plain_values
from .._base.once import WarnOnce
from .._federated import attachments
from .._federated.client_calls import start_worker, wait_flag
from ..errors import TributaryError
from .._worker import Worker, flags
from .app import App
from .letters import EXPIRED, UNAVAILABLE, UNKNOWN, Head, Letter, Reply, Terms, error_reply

log = logging.getLogger("tributary")

JOIN_SECONDS = 5.0  # Running sites find a new server within this time, so the app does not sample before.
GONE_SECONDS = 60.0  # After this time without a heartbeat, Flower too gives up on a node's messages.
START = {"attachment": {"at": 0}}  # Messages and replies lie at the start of the memory that the Go worker shares.


def connect(given: Any) -> Worker:
    """Starts a Go worker with a command's flags. It waits for the broker without a limit."""
    return start_worker(flags(nats=given.nats, creds=given.creds, wait=wait_flag(math.inf)))


class Sites:
    """Implements `Nodes`. A site's entry in the states is the latest message after which it had a `Context.state`."""

    are_real = True
    _terms: Terms
    _worker: Worker

    def __init__(self, app: App, given: Any) -> None:
        self.count = len(given.sites)
        self.are_timed = not given.reproducible
        self._app = app
        self._flags = given
        self._open: dict[int, tuple[Head, float]] = {}  # the messages without a reply, and when they were sent
        self._heard = [time.monotonic()] * self.count  # when each site was last connected
        self._joined_by = math.inf
        self._warn = WarnOnce()

    def open(self, terms: Terms) -> None:
        self._terms = terms
        self._worker = connect(self._flags)
        self._worker.ask(
            "relay_open",
            name=self._flags.job,
            run=terms.run,
            sites=self._flags.sites,
            greeting={"app": self._app.title, "run": f"{terms.run:016x}"},
            dir=terms.folder,
            max_reply=self._flags.max_reply,
        )
        self._joined_by = time.monotonic() + JOIN_SECONDS

    def close(self) -> None:
        if hasattr(self, "_worker"):
            self._worker.close()

    def connected(self) -> list[int]:
        while not all(connected := self._ask_for_news(peek=True)["connected"]) and time.monotonic() < self._joined_by:
            time.sleep(0.02)
        self._joined_by = 0
        return [site for site in range(self.count) if connected[site]]

    def _ask_for_news(self, **fields: Any) -> dict:
        news = self._worker.ask("relay_next", **fields)
        for site, is_connected in enumerate(news["connected"]):
            # If no site answers, the broker or this machine is at fault, and the study waits.
            if is_connected or not any(news["connected"]):
                self._heard[site] = time.monotonic()
        return news

    def send(self, letters: list[Letter], round: int) -> None:
        self._open.update((x.head.number, (x.head, time.monotonic())) for x in letters)
        oldest = {head.node: head.number for head, _ in reversed(self._open.values())}
        for _, group in itertools.groupby(letters, lambda x: id(x.body)):
            same = list(group)
            size = attachments.write(self._worker, START, {"body": same[0].body})["attachment_bytes"]
            messages = [{"number": x.head.number, "site": x.head.node, "head": self._head(x, oldest)} for x in same]
            self._worker.ask("relay_send", body_bytes=size, round=max(round, 1), messages=messages)

    def _head(self, letter: Letter, oldest: dict[int, int]) -> str:
        """Returns what a site gets beside a body. It is a string, because Go's JSON lacks infinite numbers."""
        head, terms = letter.head, self._terms
        return json.dumps(
            {
                "head": dataclasses.asdict(head),
                "hash": letter.hash,
                "oldest": oldest[head.node],  # The journal has the outcome of the site's earlier messages.
                "state": terms.states.get(head.node, 0),
                "run_config": terms.run_config,
                "seed": terms.seed,
            }
        )

    def receive(self, seconds: float) -> dict[int, Reply]:
        replies: dict[int, Reply] = {}
        while (news := self._ask_for_news(seconds=0 if replies else seconds))["number"]:
            head, _ = self._open.pop(news["number"])
            replies[head.number] = self._read(head, news)
        if self.are_timed:
            given_up = {number: error for number, x in self._open.items() if (error := self._why_given_up(*x))}
            self.drop(list(given_up))
            replies.update(given_up)
        return replies

    def _why_given_up(self, head: Head, sent: float) -> Reply | None:
        if time.monotonic() - sent > head.ttl:
            return error_reply(EXPIRED, "the message has expired")
        if time.monotonic() - max(sent, self._heard[head.node]) > GONE_SECONDS:
            return error_reply(UNAVAILABLE, "the node is unavailable")
        return None

    def _read(self, head: Head, news: dict) -> Reply:
        """Returns the reply in the shared memory, or an error in place of one that Flower would not accept."""
        from .convert import pack, unpack

        name = self._flags.sites[head.node]
        try:
            if "refusal" in news:
                raise plain_values.Malformed(news["refusal"])
            got = attachments.read(self._worker, {"attachment": {"at": 0, "bytes": news["bytes"]}})
            reply = got["reply"]
            if "error" in reply:
                code, reason = reply["error"]
                reply = {**error_reply(int(code), str(reason)), "raised": bool(reply.get("raised"))}
            else:
                reply = {"body": pack(unpack(reply["body"]))}
        except Exception as e:  # Flower's records raise many kinds, whose texts may quote the site's bytes.
            cause = ascii(str(e)[:200])[1:-1] if isinstance(e, plain_values.Malformed) else "its reply is malformed"
            log.warning("site %r counts as failed in %s: %s", name, head.type, cause)
            return {**error_reply(UNKNOWN, cause), "raised": True}
        if got.get("has_state") is True:
            self._terms.states.put(head.node, head.number)
        if not self.are_timed and got.get("reproducible") is not True:
            self._warn.about(name, "site %r lacks --reproducible, so the digest may differ from a simulation's", name)
        return reply

    def drop(self, numbers: list[int]) -> None:
        for number in numbers:
            head, _ = self._open.pop(number)
            name = self._flags.sites[head.node]
            log.warning("site %r has not answered %s in time, and the app continues without its reply", name, head.type)
        if numbers:
            self._worker.ask("relay_drop", numbers=numbers)

    def dismiss(self, nodes: list[int]) -> list[int]:
        try:
            missed = sorted(self._worker.ask("relay_end", sites=nodes)["sites"])
        except TributaryError as e:
            raise TributaryError(f"the study has finished, but its sites were not told: {e}") from None
        if missed:
            names = ", ".join(self._flags.sites[site] for site in missed)
            log.warning("these sites do not know that the study has finished: %s; the same command tells them", names)
        return missed
