"""Weights and gradients with the statistics of a transformer's, for benchmarks whose compute is a sleep.

Links code tensors without loss, so their values decide how many bytes travel. Zero weights or a repeated gradient would
flatter that. bench_lossless.py compares these with a real model's, under AdamW with the learning rate RATE.
"""

from __future__ import annotations

import numpy

RATE = 3e-4
SPREAD = 0.7  # of the logarithms of the gradients' scales, which differ between parameters
DRIFT = 0.1  # the part of a gradient that all ranks and steps share, beside noise of size 1


def weights(count: int) -> numpy.ndarray:
    """Returns the same weights in every process."""
    return 0.02 * numpy.random.default_rng(0).standard_normal(count, numpy.float32)


class Gradients:
    """Draws gradients for `count` weights. One costs about as much as a copy."""

    def __init__(self, count: int) -> None:
        shared = numpy.random.default_rng(1)
        self._scales = 1e-3 * numpy.exp(SPREAD * shared.standard_normal(count, numpy.float32))
        self._drift = DRIFT * self._scales * shared.standard_normal(count, numpy.float32)
        self._own = numpy.random.default_rng()
        self._noise = self._own.standard_normal(count + (1 << 16), numpy.float32)

    def draw(self, out: numpy.ndarray | None = None) -> numpy.ndarray:
        count = len(self._scales)
        noise = self._noise[self._own.integers(len(self._noise) - count) :][:count]
        gradient = numpy.multiply(noise, self._scales, out=out)
        gradient += self._drift
        return gradient
