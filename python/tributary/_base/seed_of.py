"""Derives seeds, without importing torch."""

import hashlib


def seed_of(*of: object) -> int:
    """Returns 64 bits that depend on nothing but some names and numbers."""
    return int.from_bytes(hashlib.sha256(repr(of).encode()).digest()[:8], "little")
