"""Notices a rank that adds nothing to the job because all its gradients overflow.

A GradScaler and `on_bad: null` drop such gradients. A scaler's search for its first scale, and steps with `examples=0`,
do not count.
"""

import os
import socket

from ..._base import launchers
from ..._loop.member import Member
from ..._loop.scaling import calling_scaler
from .check import Check, Push

MOST_DROPPED = 50  # gradients in a row; internal/client/dropped.go has the same limit for `on_bad: null`


class Overflows(Check):
    """Refuses a rank whose gradients a scaler keeps dropping."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._in_a_row: dict[int, int] = {}  # by rank
        self._was_finite = False

    def before_push(self, push: Push) -> None:
        """Counts the gradient of the rank that is due."""
        if push.examples == 0:
            return
        rank = self._member.due.rank
        count = self._in_a_row[rank] = self._in_a_row.get(rank, 0) + 1 if push.null else 0
        self._was_finite |= not push.null
        if count < MOST_DROPPED or self._seeks_first_scale():
            return
        self._member.refuse(
            "overflows",
            f"job {self._member.job!r}: the last {count} gradients of rank {rank} in process "
            f"{launchers.local_index() or 0} (pid {os.getpid()} on {socket.gethostname()}) were not finite, so the "
            "job trains without that rank: check its device and data, or the learning rate if all ranks say so",
        )

    def _seeks_first_scale(self) -> bool:
        scaler = None if self._was_finite else calling_scaler()
        return scaler is not None and scaler.get_scale() > 1
