"""Observes the user's code, and warns of what a job or a restart would not honour.

Checks compare values by `samples` where rounding must not count, and otherwise by `checksums`. `_base/script_files.py`
says which code is the user's, and `_base/once.py` keeps a warning from being repeated. The computation
of a warning runs within `_base/guard.py`, so that its errors do not end the run.
"""
