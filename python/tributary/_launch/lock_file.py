"""Named locks that the processes of a machine or of a shared folder take in one empty file."""

import contextlib
import errno
import fcntl
import hashlib
import os
import weakref


class LockFile:
    """Locks one byte for each name. The last process that closes or leaves the file removes it.

    As with `LeadFile`, the locks end with their process, and forked processes do not inherit them. A process must not
    open one path twice, because closing either descriptor would drop all of its locks.
    """

    def __init__(self, path: str) -> None:
        """Raises OSError if the folder cannot be written, or if its file system has no locks."""
        self._path = path
        self._fd = _open(path)
        self.close = weakref.finalize(self, _close, self._fd, path, os.getpid())

    def leave(self) -> None:
        """Lets the last user remove the file although this process has it open. Its marks last as long as the file."""
        if _leave(self._fd, self._path):
            self.close()

    def rejoin(self) -> bool:
        """Undoes `leave`, and reports whether the file is still there."""
        with contextlib.suppress(OSError):  # On NFS, the descriptor of a removed file is stale.
            if self.close.alive and _join(self._fd, self._path):
                return True
        self.close()
        return False

    def try_lock(self, name: object, shared: bool = False) -> bool:
        """Takes a lock unless another process prevents that, and reports whether it did."""
        try:
            fcntl.lockf(self._fd, fcntl.LOCK_NB | (fcntl.LOCK_SH if shared else fcntl.LOCK_EX), 1, _byte_of(name))
        except OSError as e:
            if e.errno not in (errno.EACCES, errno.EAGAIN):
                raise
            return False
        return True

    def unlock(self, name: object) -> None:
        """Releases a lock."""
        fcntl.lockf(self._fd, fcntl.LOCK_UN, 1, _byte_of(name))

    def mark(self, name: object) -> None:
        """Sets a mark, which lasts as long as this process. No other process may have set it."""
        fcntl.lockf(self._fd, fcntl.LOCK_EX, 1, _byte_of(name))

    def is_marked(self, name: object) -> bool:
        """Reports whether another process has set a mark."""
        return self._is_locked(name, shared=True)

    def is_held(self, name: object) -> bool:
        """Reports whether another process has a lock, even a shared one."""
        return self._is_locked(name, shared=False)

    def _is_locked(self, name: object, shared: bool) -> bool:
        if not self.try_lock(name, shared):
            return True
        self.unlock(name)
        return False


def _byte_of(name: object) -> int:
    """Returns the offset of a name's lock. Byte 0 is locked by every process that uses the file."""
    return 1 + int.from_bytes(hashlib.sha256(ascii(name).encode()).digest()[:7], "big")


def _open(path: str) -> int:
    while True:
        with contextlib.ExitStack() as stack:
            fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
            stack.callback(os.close, fd)
            if _join(fd, path):
                stack.pop_all()
                return fd


def _join(fd: int, path: str) -> bool:
    """Makes this process a user of the file, and reports whether it is still there. The last user removes it."""
    fcntl.lockf(fd, fcntl.LOCK_SH, 1)
    try:
        return os.path.samestat(os.fstat(fd), os.stat(path))
    except FileNotFoundError:
        return False


def _leave(fd: int, path: str) -> bool:
    """Removes the file if no other process uses it, and reports whether none does. Then the caller must close it."""
    try:
        fcntl.lockf(fd, fcntl.LOCK_UN, 1)  # Otherwise two processes that leave together would both keep the file.
        fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB, 1)
    except OSError:
        return False
    with contextlib.suppress(OSError):
        if os.path.samestat(os.fstat(fd), os.stat(path)):
            os.unlink(path)
    return True


def _close(fd: int, path: str, pid: int) -> None:
    if os.getpid() == pid:
        _leave(fd, path)
        with contextlib.suppress(OSError):
            os.close(fd)
