"""Notices which keys of its config a client reads, such as the coefficient of FedProx, which only it can apply."""

import sys
from typing import Any, Iterator

KEY = "proximal_mu"


class WatchedConfig(dict):
    """A config that knows which keys were asked for, in `asked`. A copy of the config asks for all of them."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.asked: set = set()
        self._was_listed = False
        if yaml := sys.modules.get("yaml.representer"):  # PyYAML takes only the exact class dict for a mapping.
            for representer in (yaml.SafeRepresenter, yaml.Representer):
                representer.add_representer(WatchedConfig, representer.represent_dict)

    @property
    def was_read(self) -> bool:
        """Whether `KEY` may have been read. A loop over the values counts as a read."""
        return self._was_listed or KEY in self.asked

    def __contains__(self, key: Any) -> bool:
        if not (found := super().__contains__(key)):  # The client then takes its default, and reads nothing.
            self.asked.add(key)
        return found

    def __getitem__(self, key: Any) -> Any:
        self.asked.add(key)
        return super().__getitem__(key)

    def get(self, key: Any, *default: Any) -> Any:
        self.asked.add(key)
        return super().get(key, *default)

    def pop(self, key: Any, *default: Any) -> Any:
        self.asked.add(key)
        return super().pop(key, *default)

    def setdefault(self, key: Any, *default: Any) -> Any:
        self.asked.add(key)
        return super().setdefault(key, *default)

    def items(self) -> Any:
        self._was_listed = True
        return super().items()

    def values(self) -> Any:
        self._was_listed = True
        return super().values()

    def __iter__(self) -> Iterator:  # With this method, dict(config), copy() and **config go through __getitem__.
        return super().__iter__()

    def __reduce__(self) -> tuple:
        return dict, (list(self.items()),)
