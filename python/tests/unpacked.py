"""Gives tests the float32 shared memory of a script that cannot pack."""

from unittest import mock

from tributary._worker import Worker


def unpacked():
    """Returns a patch under which new sessions do not ask for packed memory."""
    def open_unpacked(self, real=Worker.open, **fields):
        return real(self, **{**fields, "packed": False})

    return mock.patch.object(Worker, "open", open_unpacked)
