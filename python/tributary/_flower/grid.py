"""Implements Flower's Grid. After a crash, it gives the ServerApp the recorded answers before it asks any node.

The journal's events are `push` with the hashes of a batch of messages, `pull` with the replies that have arrived and
the messages that have timed out, and `nodes` with the connected sites. Replies have the order of their messages.
"""

import math
import sys
import threading
import time
import types
from typing import Any, Iterable

from flwr.app import Message, RecordDict
from flwr.serverapp import Grid

from .._base.once import WarnOnce
from ..errors import Invalid, TributaryError
from . import contract, digests
from .convert import pack, reply_of
from .journal import Journal
from .letters import FIRST_NODE, RUN_ID, Body, Head, Letter, Nodes, Reply
from .polls import Polls
from .report import Report

FAILURES_IN_A_ROW = 3
WAIT_SECONDS = 0.25  # how often a wait looks at its deadline


class StudyGrid(Grid):
    """The Grid of a study. `has_replies` says whether its journal holds any reply."""

    def __init__(self, nodes: Nodes, journal: Journal, report: Report) -> None:
        self.nodes = nodes
        self.journal = journal
        self.report = report
        self.hasher = digests.Hasher()
        self.digest = digests.Digest(self.hasher)
        self.sent = 0  # the number of messages so far
        self.has_replies = False
        self._thread = threading.get_ident()
        self._connected = [] if nodes.are_timed else list(range(nodes.count))  # the latest answer to `main`
        self._open: dict[int, Head] = {}  # the messages without a reply, by number
        self._unsent: dict[int, Letter] = {}  # Messages wait here during a replay, which may still bring their replies.
        self._held: dict[int, tuple[Head, Reply]] = {}  # the replies that the app has not pulled
        self._failures: dict[str, int] = {}  # by message type, the batches in a row in which all nodes have raised
        self._polls = Polls()
        self._warn = WarnOnce()

    def set_run(self, run: Any) -> None:
        raise Invalid("the ServerApp calls grid.set_run, and a study has only one run: leave that call out")

    @property
    def run(self) -> Any:
        return contract.find("flwr.supercore.run:Run").create_empty(RUN_ID)

    def create_message(
        self, content: RecordDict, message_type: str, dst_node_id: int, group_id: str, ttl: float | None = None
    ) -> Message:
        return Message(content, dst_node_id, message_type, ttl=ttl, group_id=group_id)

    def get_node_ids(self) -> list[int]:
        if threading.get_ident() == self._thread:  # Another thread sees what `main` has seen, so a replay is the same.
            self._look_for_nodes(sys._getframe(1))
        return [FIRST_NODE + node for node in self._connected]

    def push_messages(self, messages: Iterable[Message]) -> list[str]:
        return [str(number) for number in self._push(messages)]

    def pull_messages(
        self, reply_to_message_ids: Iterable[str] | None = None, *, message_ids: Iterable[str] | None = None
    ) -> list[Message]:
        self._check_thread()
        ids = message_ids if reply_to_message_ids is None else reply_to_message_ids
        wanted = {*self._open, *self._held} if ids is None else {int(id) for id in ids if id.isdecimal()}
        if self._open and self.nodes.are_timed:
            self._poll(sys._getframe(1))
        elif self._open:
            self._await(set(self._open), None, records=True)
        return self._hand_out(wanted)

    def send_and_receive(self, messages: Iterable[Message], *, timeout: float | None = None) -> list[Message]:
        return self.exchange(messages, timeout, records=True)

    def exchange(self, messages: Iterable[Message], timeout: float | None, records: bool) -> list[Message]:
        """Is `send_and_receive`. Without `records`, the caller must commit what it derives from the replies."""
        wanted = set(self._push(messages))
        if wanted:
            self._await(wanted if self.nodes.are_timed else set(self._open), timeout, records)
        return self._hand_out(wanted)

    def finish(self) -> None:
        """Delivers the messages whose replies the app has not asked for."""
        if self._open:
            self._await(set(self._open), None, records=True)
        self.skip_answers()
        if self.journal.is_replaying:
            raise self.differs("it has ended earlier")

    @property
    def is_idle(self) -> bool:
        """Whether every message has its reply."""
        return not self._open

    def save(self) -> dict:
        """Returns what `restore` needs to continue from here, while the grid is idle."""
        state = {"sent": self.sent, "connected": self._connected, "failures": dict(self._failures)}
        return {**state, "digest": self.digest.save(), "report": self.report.save()}

    def restore(self, saved: dict) -> None:
        self.sent, self._connected, self._failures = saved["sent"], saved["connected"], saved["failures"]
        self.digest.restore(saved["digest"])
        self.report.restore(saved["report"])

    def differs(self, how: str) -> Invalid:
        """Returns the error of an app that does not repeat what the journal has."""
        return Invalid(
            f"the study cannot resume, because the ServerApp differs from its record after message {self.sent}: {how}; "
            "restore the app, and keep times and unseeded random numbers out of its messages, or choose another --dir"
        )

    def too_few_nodes(self) -> Invalid:
        """Returns the error of an app that would wait for ever."""
        flag = "--sites" if self.nodes.are_real else "--nodes"
        return Invalid(f"the app waits for more than the {self.nodes.count} nodes of this study: pass more {flag}")

    def skip_answers(self) -> None:
        """Passes over recorded answers to questions that the app does not repeat, as in a loop that ends by time."""
        while event := self.journal.take("nodes", "pull"):
            if event["kind"] == "nodes":
                self._connected = event["connected"]
            else:
                self._take_in(event, records=True)

    def _check_thread(self) -> None:
        if threading.get_ident() != self._thread:
            raise Invalid(
                "the ServerApp sends or pulls messages in another thread, whose timing a resume could not repeat: "
                "pass all messages of a batch to one call in the thread of main"
            )

    def _look_for_nodes(self, caller: types.FrameType) -> None:
        is_live = self.nodes.are_timed and not self.journal.is_replaying
        if is_live:
            self._send_unsent()
            event: dict | None = {"kind": "nodes", "connected": self.nodes.connected()}
        else:
            event = self.journal.take("nodes") if self.nodes.are_timed else None
        if event and event["connected"] != self._connected:
            self._connected = event["connected"]
            self._polls.note_news()
        poll = self._polls.note_question(caller)
        if event and is_live and not poll.is_waiting:
            self.journal.add(event)
        if len(self._connected) == self.nodes.count and not self._open and poll.insists:
            raise self.too_few_nodes()

    def _push(self, messages: Iterable[Message]) -> list[int]:
        self._check_thread()
        letters = self._letters(messages)
        if not letters:
            return []
        heads = [(x.head.node, x.head.type, x.head.group, x.hash) for x in letters]
        bodies = {id(x.body): x.body for x in letters}.values()
        self._note_push({"kind": "push", "hash": digests.hash_of(heads), "strings": digests.strings(bodies)})
        self.sent += len(letters)
        self._polls.note_news()
        self.digest.note_letters(letters)
        self.report.note_letters(letters)
        self._open.update((x.head.number, x.head) for x in letters)
        self._unsent.update((x.head.number, x) for x in letters)
        self._send_unsent()
        return [x.head.number for x in letters]

    def _letters(self, messages: Iterable[Message]) -> list[Letter]:
        letters: list[Letter] = []
        is_list = isinstance(messages, (list, tuple))  # A generator may change one content between its messages.
        bodies: dict[int, tuple[Body, str]] = {}  # by the id of the content
        for message in messages:
            meta = message.metadata
            if not 0 <= meta.dst_node_id - FIRST_NODE < self.nodes.count:
                raise Invalid(f"the ServerApp sends to node {meta.dst_node_id}: want an ID from grid.get_node_ids()")
            if not letters:
                self.hasher.begin_batch()
            if id(message.content) not in bodies or not is_list:
                body = pack(message.content)
                bodies[id(message.content)] = body, self.hasher.body(body)
            node, number = int(meta.dst_node_id) - FIRST_NODE, self.sent + len(letters) + 1
            head = Head(number, node, str.__str__(meta.message_type), meta.group_id, float(meta.ttl))
            contract.set_message_id(meta, str(number))
            letters.append(Letter(head, *bodies[id(message.content)]))
        return letters

    def _note_push(self, event: dict) -> None:
        self.skip_answers()
        if not self.journal.is_replaying:
            self.journal.add(event)
            if self.nodes.are_real:  # A site must never get two different messages with one number.
                self.journal.commit()
            return
        recorded = self.journal.take("push")
        if not recorded or recorded["hash"] != event["hash"]:
            raise self.differs("it sends other messages")
        if recorded["strings"] != event["strings"]:
            self._warn(
                "message %d or one sent with it has other strings in its config than before the resume, and gets the "
                "recorded reply: unless they only name a folder or a time, choose another --dir",
                self.sent + 1,
            )

    def _send_unsent(self) -> None:
        if self._unsent and not self.journal.is_replaying:
            letters, self._unsent = list(self._unsent.values()), {}
            self.nodes.send(letters, self.report.round)

    def _poll(self, caller: types.FrameType) -> None:
        """Takes in the replies that have arrived, without waiting."""
        if self.journal.is_replaying:
            if event := self.journal.take("pull"):
                self._take_in(event, records=True)
            return
        self._send_unsent()
        event = {"kind": "pull", "replies": self.nodes.receive(0), "late": []}
        if event["replies"]:
            self._record(event, records=True)
        elif not self._polls.note_question(caller).is_waiting:
            self.journal.add(event)

    def _await(self, wanted: set[int], timeout: float | None, records: bool) -> None:
        """Takes in replies until the wanted ones have arrived, or have timed out."""
        while self.journal.is_replaying and wanted & self._open.keys():
            if not (event := self.journal.take("pull")):
                raise self.differs("it waits for other replies")
            self._take_in(event, records=True)
        if not (missing := wanted & self._open.keys()):
            return
        self._send_unsent()
        began = time.monotonic()
        limit = math.inf if timeout is None else timeout
        deadline = began + limit if self.nodes.are_timed else math.inf
        shortest = min(limit, *(self._open[number].ttl for number in missing))  # A `round_timeout` becomes a TTL.
        replies: dict[int, Reply] = {}
        while missing := missing - replies.keys():
            if (left := deadline - time.monotonic()) <= 0:
                self.nodes.drop(sorted(missing))
                break
            replies.update(self.nodes.receive(min(left, WAIT_SECONDS)))
        if not self.nodes.are_timed and time.monotonic() - began > shortest:
            self._warn(
                "replies took longer than the app's timeout of %g s, and Flower would have left them out: "
                "a simulation, and a server with --reproducible, wait for all",
                shortest,
            )
        self._record({"kind": "pull", "replies": replies, "late": sorted(missing)}, records)

    def _record(self, event: dict, records: bool) -> None:
        self._take_in(event, records)
        if records:
            self.journal.add(event)
            self.journal.commit()

    def _take_in(self, event: dict, records: bool) -> None:
        numbers = sorted([*event["replies"], *event["late"]])
        if not self._open.keys() >= set(numbers):
            raise self.differs("it has sent fewer messages")
        outcomes = [(self._open.pop(number), event["replies"].get(number)) for number in numbers]
        self._count_failures([(head, reply) for head, reply in outcomes if reply])
        self.report.note_replies(outcomes)
        for head, reply in outcomes:
            self._unsent.pop(head.number, None)
            self._polls.note_news()
            if reply:
                self.has_replies |= records
                self._held[head.number] = head, reply
                self.digest.note_reply(reply)

    def _count_failures(self, answers: list[tuple[Head, Reply]]) -> None:
        """Ends a study that gets nowhere, before it records that. Apps often lack a function for evaluation."""
        for kind in sorted({head.type for head, _ in answers if head.category != "evaluate"}):
            replies = [reply for head, reply in answers if head.type == kind]
            if not all(reply.get("raised") for reply in replies):
                self._failures[kind] = 0
                continue
            is_first = kind not in self._failures and len(replies) >= min(2, self.nodes.count)
            self._failures[kind] = self._failures.get(kind, 0) + 1
            if is_first or self._failures[kind] >= FAILURES_IN_A_ROW:
                times = "" if is_first else f" {FAILURES_IN_A_ROW} times in a row"
                raise TributaryError(
                    f"all nodes have failed in {kind}{times}, so the study stops; one reports "
                    f"{replies[0]['error'][1]!r:.200}: fix that, and repeat the command"
                )

    def _hand_out(self, wanted: set[int]) -> list[Message]:
        return [reply_of(*self._held.pop(number)) for number in sorted(wanted & self._held.keys())]
