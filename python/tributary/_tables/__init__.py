"""Embedding tables whose rows live on the servers, and the files that they are exported to."""
