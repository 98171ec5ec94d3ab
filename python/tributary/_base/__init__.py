"""Helpers for arguments, messages and nested arrays. They need neither torch nor a worker process."""
