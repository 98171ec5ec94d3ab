"""The checks of the optimizers that a script passes to `wrap`."""
