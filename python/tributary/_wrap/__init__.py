"""`tributary.wrap`, which turns a torch optimizer and its schedulers into the optimizer of a job."""
