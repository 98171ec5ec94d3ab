"""The script of the stored run on three machines. With PAUSE_AT it waits before that step until it is ended."""

import hashlib
import os
import signal

import numpy as np

import tributary

settings = {"chunk": 64, "checkpoint": {"every": 10}}
session = tributary.join(None, {"w": np.ones(512)}, rule="adamw", lr=0.01, steps=40, settings=settings)
try:
    while work := session.pull():
        print("pulled", work.step, flush=True)
        if str(work.step) == os.environ.get("PAUSE_AT"):
            signal.pause()
        for rank in work.ranks:
            target = np.arange(512) * (rank + work.step) % 17 / 16
            session.push(rank, {"w": work.params["w"] - target})
except tributary.Done:
    print("result", hashlib.sha256(session.final()["w"].tobytes()).hexdigest())
