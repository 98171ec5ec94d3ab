"""The thresholds by which lm_acecoder.py keeps tests and pairs programs. Pass rates are fractions, so that no rounding decides a comparison."""

from fractions import Fraction
from typing import Callable, Sequence

MIN_TESTS = 5
Passes = Callable[[str, str], bool]


def trusted_tests(passes: Passes, solution: str, tests: Sequence[str]) -> list[str]:
    """Returns the tests that a strong model's solution passes, or none if they are too few to keep the question."""
    passed = [test for test in tests if passes(solution, test)]
    return passed if len(passed) >= MIN_TESTS else []


def pass_rate(passes: Passes, program: str, tests: Sequence[str]) -> Fraction:
    return Fraction(sum(passes(program, test) for test in tests), len(tests))


def preferred(rate: Fraction, other: Fraction) -> bool:
    """Reports whether a program with the first pass rate is preferred to a program with the second."""
    return rate > Fraction("0.8") and other > 0 and rate > other + Fraction("0.4")
