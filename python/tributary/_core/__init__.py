"""A process's session with a job, and the tensors, seeds and process groups that all kinds of training share."""
