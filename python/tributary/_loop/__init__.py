"""The parts of `tributary.Optimizer` and `tributary.DiLoCo`, which connect a PyTorch training loop to a job."""
