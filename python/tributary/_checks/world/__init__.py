"""The checks of code that depends on the number of processes, which is not the number of a job's ranks."""
