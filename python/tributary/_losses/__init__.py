"""`tributary.loss`, which offers the losses of the Go registry as torch modules."""
