"""Runs the clients of a simulation in other processes, for `processes=` and `executor=`."""
