"""Converts between Flower's objects and the plain values of `letters`."""

import time
from typing import Any

import numpy as np
from flwr.app import Array, ArrayRecord, ConfigRecord, Error, Message, Metadata, MetricRecord, RecordDict

from .letters import FIRST_NODE, RUN_ID, SERVER_ID, Body, Head, Reply

PLAIN = (bool, int, float, str, bytes)


def pack(content: Any) -> Body:
    """Returns a copy of a RecordDict, or of a dict of records. It shares the arrays' bytes, which cannot change."""
    body: Body = {}
    for name, record in content.items():
        if isinstance(record, ArrayRecord):
            body[name] = "arrays", {key: _pack_array(array) for key, array in record.items()}
        else:
            kind = "metrics" if isinstance(record, MetricRecord) else "config"
            body[name] = kind, {key: _plain(value) for key, value in record.items()}
    return body


def _pack_array(array: Array) -> tuple:
    return _plain(array.dtype), tuple(map(int, array.shape)), _plain(array.stype), bytes(array.data)


def _plain(value: Any) -> Any:
    """Returns a value without its subclass, such as numpy's float64 or an enumeration."""
    if type(value) in PLAIN:
        return value
    if isinstance(value, list):
        return [_plain(item) for item in value]
    if isinstance(value, np.generic):
        return value.item()
    if isinstance(value, str):
        return str.__str__(value)
    return next(kind for kind in PLAIN if isinstance(value, kind))(value)


def unpack(body: Body) -> RecordDict:
    """Returns a new RecordDict."""
    content = RecordDict()
    for name, (kind, values) in body.items():
        if kind == "arrays":
            content[name] = ArrayRecord({key: Array(*fields) for key, fields in values.items()})
        else:
            copies: Any = {key: list(x) if type(x) is list else x for key, x in values.items()}
            content[name] = {"metrics": MetricRecord, "config": ConfigRecord}[kind](copies)
    return content


def message_of(head: Head, body: Body) -> Message:
    """Returns the message that a ClientApp gets."""
    metadata = _metadata(head, str(head.number), SERVER_ID, FIRST_NODE + head.node, "")
    return Message(content=unpack(body), metadata=metadata)  # type: ignore[call-overload]


def reply_of(head: Head, reply: Reply) -> Message:
    """Returns the reply that the ServerApp gets. Its metadata are the server's, so no site can answer for another."""
    metadata = _metadata(head, f"{head.number}.reply", FIRST_NODE + head.node, SERVER_ID, str(head.number))
    if "error" in reply:
        return Message(error=Error(*reply["error"]), metadata=metadata)  # type: ignore[call-overload]
    return Message(content=unpack(reply["body"]), metadata=metadata)  # type: ignore[call-overload]


def _metadata(head: Head, id: str, source: int, destination: int, answers: str) -> Metadata:
    return Metadata(
        run_id=RUN_ID,
        message_id=id,
        src_node_id=source,
        dst_node_id=destination,
        reply_to_message_id=answers,
        group_id=head.group,
        created_at=time.time(),
        ttl=head.ttl,
        message_type=head.type,
    )
