"""Makes the processes of a torch process group one site. The first talks to the job, and the others follow it."""

import datetime
import pickle
from typing import Any, Callable

import numpy as np
import torch
import torch.distributed as dist

from .. import errors
from .._core.site import Site
from .client_arrays import Arrays
from .client_calls import Calls
from .lanes import Lane
from .round_seeds import SecretSeed
from .state_files import CallState

# Between calls, the others wait for the job, which may take days. If the first process dies, its socket closes.
PATIENCE = datetime.timedelta(days=365)


class SiteGroup:
    """Carries calls from the first process to the others. They trust each other, as under DDP, so it uses pickles."""

    def __init__(self, group: Any) -> None:
        own: dict[str, Any] = {}
        if group is not dist.group.WORLD:
            own = {"ranks": dist.get_process_group_ranks(group), "use_local_synchronization": True}
        self._site = Site(dist.new_group(backend="gloo", timeout=PATIENCE, **own), torch.device("cpu"))
        self._in_call = False

    def run(self, lead: Callable[[], list[np.ndarray]], client: Any, arrays: Arrays) -> list[np.ndarray]:
        """Calls `lead` in the first process. All processes return its result, or raise its error."""
        try:
            return self._lead(lead) if self._site.me == 0 else self._follow(client, arrays)
        finally:
            if not self._in_call:
                dist.destroy_process_group(self._site.group)

    def invoke(self, calls: Calls, client: Any, call: dict, state: CallState) -> Any:
        """Makes a call in all processes, and returns the first one's result. Only that process calls this method."""
        secret = SecretSeed() if calls.secret_seeds else None
        shift = getattr(calls, "shift", None)
        message = {"call": call, "secret": secret, "state": state.copy(), "has_shift": shift is not None}
        self._exchange(message)
        self._share([x.copy() for x in (calls.vector(), shift) if x is not None])  # gloo may keep them for a while.
        self._in_call = True
        result = calls.invoke(client, call, secret)
        self._site.any(False)  # An update counts only if all processes have finished.
        self._in_call = False
        return result

    def _lead(self, lead: Callable[[], list[np.ndarray]]) -> list[np.ndarray]:
        try:
            final = lead()
        except errors.TributaryError as e:
            if not self._in_call:  # Otherwise the others may be in a collective of the model.
                self._exchange({"error": (type(e).__name__, str(e))})
            raise
        self._exchange({"final": final})
        return final

    def _follow(self, client: Any, arrays: Arrays) -> list[np.ndarray]:
        while "call" in (message := self._exchange(None)):
            given = np.empty(arrays.size, np.float32)
            shift = np.empty_like(given) if message["has_shift"] else None
            self._share([x for x in (given, shift) if x is not None])
            lane = Lane.apart(arrays, given, shift)
            lane.secret_seeds = message["secret"] is not None
            self._in_call = True
            with message["state"].current():
                lane.invoke(client, message["call"], message["secret"])
            self._site.any(False)
            self._in_call = False
        if "error" in message:
            kind, text = message["error"]
            raise getattr(errors, kind, errors.TributaryError)(text)
        return message["final"]

    def _exchange(self, message: dict | None) -> dict:
        """Returns the first process's message in all processes."""
        data = np.frombuffer(bytearray(pickle.dumps(message)), np.uint8)
        size = np.array([len(data)])
        try:
            self._share([size])
        except RuntimeError as e:
            raise errors.Lost("another process of this site's process group has ended: start all of them again") from e
        if message is None:
            data = np.empty(size[0], np.uint8)
        self._share([data])
        return message or pickle.loads(data.data)

    def _share(self, arrays: list[np.ndarray]) -> None:
        self._site.share([torch.from_numpy(x) for x in arrays])
