"""Parses the arguments of a bulk deletion job."""

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.objects.core.names import BUCKET_NAME, KEY

EMPTY, DELETE = "bucket.empty", "object.delete"
PACE_DEFAULT = 1
PACE_MAX = 100
_ARGUMENTS = {EMPTY: frozenset({"bucket", "pace"}), DELETE: frozenset({"bucket", "pace", "prefix", "versions"})}


@frozen
class DeleteSpec:
    bucket: str
    prefix: str
    all_versions: bool
    """Whether to also delete old versions, delete markers and uploads. Otherwise, the job acts like DeleteObject."""
    pace: int
    """The seconds to pause for each second of work."""

    @property
    def description(self) -> str:
        return f"bucket {self.bucket}" + (f" under {self.prefix!r}" if self.prefix else "")


def read_spec(kind: str, arguments: Mapping[str, str]) -> DeleteSpec:
    """Parses and validates the job's arguments. Raises InvalidArgument."""
    if unknown := set(arguments) - _ARGUMENTS[kind]:
        raise _build_argument_error(kind, f"{kind} does not accept {', '.join(sorted(unknown))[:80]}")
    bucket, prefix = arguments.get("bucket", ""), arguments.get("prefix", "")
    BUCKET_NAME.check(bucket)
    if kind == DELETE:
        if not prefix:  # more often an unset variable of a script than intended
            raise InvalidArgument(
                "emptying.no_prefix",
                "the prefix is empty",
                hint=f"to delete all objects, run `dwctl bucket empty {bucket}`",
            )
        KEY.check(prefix)
    versions = arguments.get("versions", "all" if kind == EMPTY else "current")
    if versions not in {"all", "current"}:
        raise _build_argument_error(kind, f"versions must be all or current, not {versions[:40]!r}")
    pace = parse_number(arguments.get("pace", str(PACE_DEFAULT)))
    if pace is None or not 0 <= pace <= PACE_MAX:
        raise _build_argument_error(kind, f"the pace must be a whole number from 0 to {PACE_MAX}")
    return DeleteSpec(bucket=bucket, prefix=prefix, all_versions=versions == "all", pace=pace)


def _build_argument_error(kind: str, message: str) -> InvalidArgument:
    return InvalidArgument(
        "emptying.arguments", message, hint=f"valid arguments: {', '.join(sorted(_ARGUMENTS[kind]))}"
    )
