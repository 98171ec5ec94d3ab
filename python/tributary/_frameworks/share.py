"""Shows a framework's hooks the training data as one process of DDP has it."""

from typing import Any, Iterator


class Share:
    """Stands for the training DataLoader, with the length that one rank sees."""

    def __init__(self, loader: Any, length: int) -> None:
        self._loader = loader
        self._length = length

    def __len__(self) -> int:
        return self._length

    def __iter__(self) -> Iterator:
        yield from self._loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)


class LoaderShare(Share):
    """A share that also passes for an instance of its loader's class."""

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return self._loader.__class__
