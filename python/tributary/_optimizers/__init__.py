"""`tributary.Optimizer` and `tributary.ZerothOrder`, and models that follow a job without training it."""
