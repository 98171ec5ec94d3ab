"""Runs unchanged Flower apps for the command `tributary flower` (docs/flower.md)."""
