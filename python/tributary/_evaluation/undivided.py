"""The reason why an evaluation runs as it would without Tributary."""


class Undivided(Exception):
    """An evaluation cannot be divided. The text follows "because", and says what to try, if anything helps."""
