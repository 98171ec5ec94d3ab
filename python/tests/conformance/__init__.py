"""Compares Trainer, Lightning and Accelerate under `tributary run` with plain DDP, and runs with a failure with those without.

A seed draws a configuration of `script.py`, which records what it reads in each hook. `python -m conformance --help`,
called in python/tests, says how to run further seeds.
"""
