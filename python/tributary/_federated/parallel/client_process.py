"""Is the program of a process that `simulate(processes=…)` has started."""

import logging
import mmap
import os
import sys

from ..lanes import Lane
from ..state_files import CallState
from . import outcomes, snapshot
from .script_link import ScriptLink


def serve(script: ScriptLink) -> None:
    """Answers the script's calls, until the run has finished."""
    memory_fd, snapshot_fd, sys.argv[:], levels = script.receive()
    recorder = _record_logs()
    try:
        clients, classes = snapshot.load(memoryview(mmap.mmap(snapshot_fd, 0, access=mmap.ACCESS_COPY)))
    except Exception as e:
        script.receive()
        script.send(outcomes.dumps(outcomes.unloadable(e, "processes"), []))
        return
    for name, level in levels.items():  # This follows the imports, in which libraries set their own levels.
        logging.getLogger(name).setLevel(level)
    memory = mmap.mmap(memory_fd, 0)
    with clients.collector.freezing():
        while call := script.receive():
            state = CallState(call["state"], clients.where(call))
            outcome = outcomes.run_call(clients, Lane.within(memory, clients.arrays, call), call, state)
            outcome.records = recorder.take()
            script.send(outcomes.dumps(outcome, classes))
            del outcome  # It may hold a copy of the model.


def _record_logs() -> outcomes.Recorder:
    """Keeps the records of all loggers for the script."""
    recorder = outcomes.Recorder()
    logging.root.addHandler(recorder)
    os.register_at_fork(after_in_child=lambda: logging.root.removeHandler(recorder))
    return recorder
