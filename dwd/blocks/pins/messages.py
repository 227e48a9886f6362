"""Defines the query that asks which blocks are pinned, and its response.

A running read pins the blocks that it needs, so that garbage collection keeps them. The query is answered both by nodes
and by their gateway worker processes, which serve S3 requests.
"""

from collections.abc import Awaitable, Callable, Sequence

from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, GroupId

ASK_SECONDS = 5.0


@frozen
class PinQuery:
    blocks: tuple[BlockId, ...] = ()
    """The blocks to check for pins."""
    disposed_buckets: tuple[str, ...] = ()
    """The buckets being permanently deleted. Their running reads unpin `blocks` before the query is answered."""
    draining_shards: tuple[GroupId, ...] = ()
    """The shards that are about to remove deleted objects' block lists. Running reads must load their lists now."""
    checks_space: bool = False


@frozen
class PinAnswer:
    pinned: tuple[BlockId, ...] = ()
    is_loading: bool = False
    """Whether a read is still loading its block list from one of the query's `draining_shards`."""
    full_devices: tuple[DeviceId, ...] = ()
    """The devices that are nearly full. It is filled in only if the query has `checks_space` set."""


type AskPins = Callable[[PinQuery], Awaitable[PinAnswer]]


def merge_answers(answers: Sequence[PinAnswer]) -> PinAnswer:
    return PinAnswer(
        pinned=tuple({block for answer in answers for block in answer.pinned}),
        is_loading=any(answer.is_loading for answer in answers),
        full_devices=tuple(device for answer in answers for device in answer.full_devices),
    )
