"""The checks of a training loop. Each is a `Check`, and `LoopChecks` lists them."""
