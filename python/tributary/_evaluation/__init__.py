"""Divides the batches of an evaluation among the processes that run it (docs/evaluation.md)."""
