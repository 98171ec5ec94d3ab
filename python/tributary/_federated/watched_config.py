"""Notices whether a client's `fit` reads the coefficient of FedProx, which only its own loop can apply."""

import sys
from typing import Any, Iterator

KEY = "proximal_mu"


class WatchedConfig(dict):
    """A config that knows whether `KEY` may have been read. A copy or a loop over its values counts as a read."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.was_read = False
        if yaml := sys.modules.get("yaml.representer"):  # PyYAML takes only the exact class dict for a mapping.
            for representer in (yaml.SafeRepresenter, yaml.Representer):
                representer.add_representer(WatchedConfig, representer.represent_dict)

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
