"""The differences that we accept in a loop for Accelerate or Fabric. All of them need a failure."""


def several_ranks(d, run):
    if not run.failure or d.role not in ("survivor", "restarted"):
        return False
    return d.place in ("batch", "stepped") and d.kind == "repeats" or d.place == "stepped" and d.field in (("weights",), ("rate",))


def repeated_iteration(d, run):
    if d.role == "restarted":
        return d.place == "batch" and d.field == ("weights",)
    if d.role != "survivor" or d.step > run.failure.step + 1:
        return False
    if run.failure.how != "rollback" and "this process takes the lead after epoch" not in run.log:
        return False
    is_left_epoch = d.place == "epoch_end" and d.field in (("epoch",), ("saved",), ("rate",))  # The scheduler is put back afterwards.
    return d.kind == "repeats" or is_left_epoch or (d.place, d.field) == ("batch", ("weights",))


def killed_after_the_end(d, run):
    if "after the job had ended: signal: killed" not in run.log:
        return False
    if "its leader was lost before the script's end" in run.log:
        return d.kind == "status" or d.kind == "lacks" and d.role in ("file", "run") or d.path == "out/best.pt"
    return d.kind == "status" and d.got == 1


ROWS = [
    (several_ranks,
     "A process that serves several ranks, as after a failure, runs the loop's body once for each rank. Until its last rank, "
     "the code after `step()` sees the weights and the learning rate from before the update."),
    (repeated_iteration,
     "A restarted process, and one that takes the lead between two epochs or goes back to a checkpoint, repeats an "
     "iteration without an update. It may first pass the end of an epoch that it has just begun, and does not lead there."),
    (killed_after_the_end,
     "A process that is killed after the last step is not restarted. If it was the leader, the launcher fails, and says how "
     "to export the weights."),
]
