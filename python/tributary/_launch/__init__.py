"""Starts, queries and deletes jobs, and coordinates the processes of one launch. No module here needs torch."""
