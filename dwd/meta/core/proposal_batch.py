"""Encodes a batch of commands, which is routed, forwarded and proposed as one message.

The format is `[0][envelopes, as dwd.base.byte_lists]`, where each envelope is one encoded command. The zero byte
identifies a batch: zero is not a valid protobuf tag, so no single command starts with it.

The leader splits the batch and gives each command its own log entry. Database rows and change feeds are keyed by log
index, so two commands cannot share an index. No log or database therefore ever holds a batch.
Invariant: the process that encodes a batch must first validate its commands (`dwd.meta.admission`). The daemons that
forward and propose the batch do not decode them.
"""

from collections.abc import Sequence

from dwd.base import gates
from dwd.base.byte_lists import pack_list, unpack_list
from dwd.base.errors import Corrupt, InvalidArgument

VERSION = gates.PROPOSAL_BATCHES
"""The cluster version, as activated in the control Raft group, from which every node accepts batches."""
COMMANDS_MAX = 256

_TAG = b"\0"


def is_batch(proposal: bytes) -> bool:
    return proposal.startswith(_TAG)


def encode_batch(envelopes: Sequence[bytes]) -> bytes:
    return pack_list(envelopes, prefix=_TAG)


def split_batch(batch: bytes) -> tuple[bytes, ...]:
    """Splits a batch into its commands, which stay encoded. Raises InvalidArgument if the batch is malformed."""
    try:
        envelopes = unpack_list(batch, offset=len(_TAG))
    except Corrupt as error:
        raise InvalidArgument("meta.command_malformed", f"the proposal is not a valid batch: {error}") from error
    if not (0 < len(envelopes) <= COMMANDS_MAX and all(envelopes)):
        raise InvalidArgument("meta.command_malformed", f"a batch must have 1 to {COMMANDS_MAX} commands, none empty")
    return tuple(envelopes)
