"""Notices that multiprocessing runs the script again in a child, as it does for a loader's processes."""

import traceback

from ..errors import Invalid


def refuse_reimport() -> None:
    """Raises `Invalid` in such a child, which would join the job and wait for a rank while its parent waits for it."""
    for frame, _ in traceback.walk_stack(None):
        if frame.f_code.co_name == "<module>" and frame.f_globals.get("__name__") == "__mp_main__":
            raise Invalid(
                "a child process, such as a loader's, imports the script and would join the job again: put the "
                'training under if __name__ == "__main__":, or set num_workers=0'
            )
