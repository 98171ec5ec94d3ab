"""Federated learning with Python clients, on a cluster or in a simulation."""
