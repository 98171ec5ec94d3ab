"""Conversions of arguments, messages and nested arrays. These modules need neither torch nor a worker process."""
