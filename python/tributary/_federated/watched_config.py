"""Notices whether a client's `fit` reads the coefficient of FedProx, which only its own loop can apply."""

from typing import Any, Iterator

KEY = "proximal_mu"


class WatchedConfig(dict):
    """A config that knows whether `KEY` may have been read. A copy or a loop over its values counts as a read."""

    was_read = False

    def __getitem__(self, key: Any) -> Any:
        self.was_read |= key == KEY
        return super().__getitem__(key)

    def get(self, key: Any, *default: Any) -> Any:
        self.was_read |= key == KEY
        return super().get(key, *default)

    def pop(self, key: Any, *default: Any) -> Any:
        self.was_read |= key == KEY
        return super().pop(key, *default)

    def setdefault(self, key: Any, *default: Any) -> Any:
        self.was_read |= key == KEY
        return super().setdefault(key, *default)

    def items(self) -> Any:
        self.was_read = True
        return super().items()

    def values(self) -> Any:
        self.was_read = True
        return super().values()

    def __iter__(self) -> Iterator:  # With this method, dict(config), copy() and **config go through __getitem__.
        return super().__iter__()

    def __reduce__(self) -> tuple:
        return dict, (list(self.items()),)
