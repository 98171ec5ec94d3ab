"""Describes the tensors that each process makes for itself, where DDP would broadcast those of its first process."""

from ..._loop.description import JobDescription
from ..._loop.sharded import AnySite
from ..._loop.siblings import siblings
from ..._core.model import Named, digest, own_name
from ..samples import can_sample

FROZEN = "the digest of frozen layers"
UNSAVED = "the digest of non-persistent buffers"  # Release 0.6.0 lacks this key, and its workers ignore it.
SEED_ADVICE = "call torch.manual_seed with the same seed in every process before you make the model"


def frozen_of(description: JobDescription) -> Named:
    """Returns the parameters that no job of this loop trains."""
    elsewhere = siblings.tensor_ids()  # Their values depend on the step of another job.
    return {name: t for name, t in description.tensors.kept.items() if id(t) not in elsewhere}


def digests_of(description: JobDescription, site: AnySite) -> dict[str, str]:
    """Returns the digests by the words that a warning uses. All processes of a group must call it together."""
    roles = description.tensors
    known = {id(t) for t in (*roles.buffers.values(), *roles.kept.values())}
    buffers = description.model.named_buffers()
    unsaved = {own_name(name): t for name, t in buffers if id(t) not in known and can_sample(t) and t.numel()}
    frozen = frozen_of(description)
    digests = {what: digest(tensors, site) for what, tensors in ((FROZEN, frozen), (UNSAVED, unsaved)) if tensors}
    return {what: text for what, text in digests.items() if text}
