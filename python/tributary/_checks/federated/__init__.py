"""Observes what the user's code does with its variables. No check calls that code, or changes a result."""
