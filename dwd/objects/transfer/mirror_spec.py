"""Parses the arguments of the job `bucket.mirror`."""

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.units import DAY_SECONDS
from dwd.objects.transfer.bucket_pair import BucketPair, read_flag, read_pair

NAME = "bucket.mirror"
EVERY_SECONDS_MIN = 10
EVERY_SECONDS_MAX = 7 * DAY_SECONDS
_OPTIONS = frozenset({"outward", "every", "delete", "versions", "no_tags", "no_encryption", "empties"})


@frozen
class MirrorSpec:
    """The arguments of a mirror. `outward` means from this cluster to the remote."""

    between: BucketPair
    outward: bool
    every_seconds: int
    deletes: bool
    versions: bool = False
    tags: bool = True
    """Whether the copies must have their source's tags."""
    encryption: bool = True
    """Whether the copies of encrypted objects must be encrypted."""
    empties: bool = False
    """Whether the first check deletes although the source is empty."""


def read_spec(arguments: Mapping[str, str]) -> MirrorSpec:
    """Parses a mirror's arguments. Raises InvalidArgument."""
    between = read_pair(NAME, arguments, _OPTIONS)
    every = parse_number(arguments.get("every", ""))
    if every is None or not EVERY_SECONDS_MIN <= every <= EVERY_SECONDS_MAX:
        message = f"the mirror interval must be {EVERY_SECONDS_MIN} to {EVERY_SECONDS_MAX} s"
        raise InvalidArgument("transfer.arguments", message)
    outward, versions, tags = (
        read_flag(arguments, "outward"),
        read_flag(arguments, "versions"),
        not read_flag(arguments, "no_tags"),
    )
    if outward and versions:
        message = "versions can be mirrored only into this cluster"
        raise InvalidArgument("transfer.arguments", message, hint="omit `--versions`")
    if not (outward or tags):
        raise InvalidArgument("transfer.arguments", "this cluster keeps all tags", hint="omit `--no-tags`")
    encryption = not read_flag(arguments, "no_encryption")
    if not (outward or encryption):
        raise InvalidArgument("transfer.arguments", "this cluster can always encrypt", hint="omit `--no-encryption`")
    deletes, empties = read_flag(arguments, "delete"), read_flag(arguments, "empties")
    return MirrorSpec(
        between=between,
        outward=outward,
        every_seconds=every,
        deletes=deletes,
        versions=versions,
        tags=tags,
        encryption=encryption,
        empties=empties,
    )
