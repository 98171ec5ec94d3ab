"""Recognizes a ServerApp that asks the same question in a loop, while it waits for nodes or replies."""

import dataclasses
import time
import types

BUSY_POLLS = 100  # A loop without a sleep counts as waiting after this many questions.
HOPELESS_SECONDS = 2.0
HOPELESS_BUSY_POLLS = 1_000_000


@dataclasses.dataclass
class Poll:
    """The questions from one place in the code that have brought no news."""

    sleeps: bool  # The function mentions `sleep`.
    count: int = 0
    since: float = dataclasses.field(default_factory=time.monotonic)
    cpu_since: float = dataclasses.field(default_factory=time.thread_time)

    @property
    def is_waiting(self) -> bool:
        """Whether a replay may leave out this question, and so the time until the answer changed."""
        return self.count > (1 if self.sleeps else BUSY_POLLS)

    @property
    def insists(self) -> bool:
        """Whether the app evidently does nothing but wait for another answer."""
        seconds = time.monotonic() - self.since
        is_idle = seconds >= HOPELESS_SECONDS and time.thread_time() - self.cpu_since < seconds / 10
        return (self.sleeps and self.count >= 3 and is_idle) or self.count >= HOPELESS_BUSY_POLLS


class Polls:
    """Counts the questions since the latest news."""

    def __init__(self) -> None:
        self._places: dict[tuple[types.CodeType, int], Poll] = {}

    def note_question(self, caller: types.FrameType) -> Poll:
        """Counts a question that has brought no news."""
        place = caller.f_code, caller.f_lasti
        if place not in self._places:
            self._places[place] = Poll("sleep" in caller.f_code.co_names)
        self._places[place].count += 1
        return self._places[place]

    def note_news(self) -> None:
        self._places.clear()
