"""Parses the arguments of a restore."""

import re
import shlex
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from enum import StrEnum

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.quantities import parse_rate
from dwd.base.units import format_instant
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.restore.core.sample import SampleSize, check_seed, parse_sample

RESTORE_CONTEXT = b"restore order"
KIND = "backup.restore"
ATTEMPT_KIND = "restore.attempt"
LIST_KIND, LIST_ID_CHARS = "restore.list", 32
_FLAGS = ("overwrite", "accounts", "connect", "instant", "fresh", "drill", "damaged", "pages")
_TEXTS = ("repo", "backup", "at", "policy", "versions", "sample", "seed", "only")
_PLACES = ("bucket", "prefix", "to_bucket", "prefix_map")
_PACING = ("bandwidth", "first")
FIRST_BUCKETS_MAX = 100
_TRUTHS = {"": False, "false": False, "no": False, "true": True, "yes": True}
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class VersionChoice(StrEnum):
    """Which versions of each key are restored."""

    ALL = "all"
    LATEST = "latest"
    CONFLICTS = "conflicts"
    """Restores only the writes that lost a conflict with another region, each as a separate object."""
    NONE = "none"


@frozen
class RestoreSpec:
    """What is to be restored, and where. Keys under the prefix of `scope` go under the prefix of `target`."""

    repo: str
    backup: str
    at: Stamp | None
    policy: str
    scope: Scope
    target: Scope
    versions: VersionChoice
    overwrite: bool
    accounts: bool
    """Also restores users, access keys, tokens and cluster settings."""
    connect: bool
    """Whether to also restore the configurations that contact other servers or act automatically.

    These are remote S3 servers, lifecycle rules, notifications, access logs, alert channels and SIEM sinks.
    """
    instant: bool
    """Serves reads of not yet restored objects from the repository, even in buckets that existed before."""
    fresh: bool
    """Ignores unfinished attempts at the same restore, so objects that clients deleted since then are restored."""
    drill: bool
    """Whether this restore is a recovery drill, after which only this cluster's own credentials give access.

    No saved access key, token, access rule or compliance framework is restored.
    """
    sample: SampleSize | None = None
    """If set, a drill restores only this much of the backup. `seed` determines which keys."""
    seed: str = ""
    first: tuple[str, ...] = ()
    """The buckets to restore before all others, in this order."""
    bytes_per_second: int = 0
    """The limit with which the restore starts, for all nodes together. 0 means no limit."""
    only: str = ""
    """The ID of an uploaded list. If it is set, only the versions in that list are restored."""
    damaged: bool = False
    """Restores only the versions that the cluster cannot read or repair."""
    pages: bool = False
    """Whether the search for damaged versions reads all their data."""

    @property
    def is_selective(self) -> bool:
        """Whether the restore takes single versions, and not all that the backup has in the scope."""
        return bool(self.only) or self.damaged

    @property
    def only_repairs(self) -> bool:
        """Whether every version to restore exists at its destination, and needs only its data."""
        return self.damaged and self.target == self.scope

    @property
    def restores_latest(self) -> bool:
        return self.at is None and not self.backup

    @property
    def reads_all_names(self) -> bool:
        """Whether the restore goes through all names in its scope, so that nodes can divide its work by names."""
        return not self.sample and not self.is_selective and self.versions is not VersionChoice.NONE

    @property
    def writes_for_clients(self) -> bool:
        """Whether clients expect the saved objects in the target. A drill's cluster has no clients."""
        return self.versions in {VersionChoice.ALL, VersionChoice.LATEST} and not self.drill

    @property
    def fills_target(self) -> bool:
        """Whether the target is incomplete until the restore has finished or is abandoned."""
        return self.writes_for_clients and not self.is_selective

    def is_same_restore(self, other: RestoreSpec) -> bool:
        """Returns whether `other` restores the same state to the same destination, or abandons this restore."""
        abandons_any = other.versions is VersionChoice.NONE and not other.is_selective
        selections = {(spec.only, spec.damaged, spec.versions is VersionChoice.CONFLICTS) for spec in (self, other)}
        if len(selections) > 1 and not abandons_any:
            return False
        return all(
            getattr(self, name) == getattr(other, name)
            for name in ("repo", "backup", "at", "policy", "scope", "target", "sample", "seed")
        )

    def bucket_for(self, saved: str) -> str:
        return self.target.bucket or saved

    def key_for(self, saved: str) -> str:
        return self.target.prefix + saved.removeprefix(self.scope.prefix)

    def origin_of(self, bucket: str, key: str) -> tuple[str, str]:
        """Maps a destination bucket and key, which `target` must cover, back to the bucket and key in the backup."""
        return self.scope.bucket or bucket, self.scope.prefix + key.removeprefix(self.target.prefix)


def parse_spec(arguments: Mapping[str, str]) -> RestoreSpec:
    """Parses a job's arguments. Raises InvalidArgument."""
    if unknown := sorted(arguments.keys() - {*_FLAGS, *_TEXTS, *_PLACES, *_PACING}):
        raise _invalid_argument(f"unknown restore argument {unknown[0][:40]!r}")
    values = dict.fromkeys((*_FLAGS, *_TEXTS, *_PLACES, *_PACING), "") | dict(arguments)
    if not values["repo"]:
        raise _invalid_argument("a restore requires a repository")
    if values["backup"] and values["at"]:
        raise _invalid_argument("specify a backup or a time, not both")
    if values["versions"] not in {"", *VersionChoice}:
        raise _invalid_argument(f"versions must be one of {', '.join(VersionChoice)}")
    if any(values[name].lower() not in _TRUTHS for name in _FLAGS):
        raise _invalid_argument(f"{', '.join(_FLAGS)} must each be true or false")
    scope, target = _parse_scopes(values)
    check_seed(values["seed"], values["sample"])
    spec = RestoreSpec(
        repo=values["repo"],
        backup=values["backup"],
        at=parse_at(values["at"]),
        policy=values["policy"],
        scope=scope,
        target=target,
        versions=VersionChoice(values["versions"] or VersionChoice.ALL),
        **{name: _TRUTHS[values[name].lower()] for name in _FLAGS},
        sample=parse_sample(values["sample"]),
        seed=values["seed"],
        only=values["only"],
        first=_parse_first_buckets(values),
        bytes_per_second=parse_bandwidth(values["bandwidth"] or "0"),
    )
    if spec.sample and (not spec.drill or scope.bucket or spec.overwrite or spec.versions is not VersionChoice.ALL):
        raise _invalid_argument("a sample requires --drill, all buckets and all versions, and excludes --overwrite")
    _check_selection(spec)
    return spec


def format_abandon_command(arguments: Mapping[str, str]) -> str:
    """Returns the command that abandons the restore with these arguments, or accepts its loss."""
    words = ["dwctl", "restore", arguments["repo"]]
    for name in ("backup", "at", "policy", *_PLACES):
        if arguments.get(name):
            words += [f"--{name.replace('_', '-')}", arguments[name]]
    return shlex.join([*words, "--versions", VersionChoice.NONE])


def parse_bandwidth(text: str) -> int:
    """Parses a limit such as 50MiB into bytes per second. Raises InvalidArgument."""
    if (rate := parse_rate(text)) >= 1 << 63:
        raise _invalid_argument(f"the bandwidth {text[:40]!r} is too large; 0 means no limit")
    return rate


def parse_at(text: str) -> Stamp | None:
    """Parses an ISO 8601 time with a zone, and returns the highest `Stamp` within that millisecond.

    A `Stamp` is a timestamp that is finer than a millisecond. Returns None for "latest" or an empty string. Raises
    InvalidArgument.
    """
    if text in {"", "latest"}:
        return None
    try:
        unix_ms = (datetime.fromisoformat(text) - _EPOCH) // timedelta(milliseconds=1)
    except ValueError, TypeError:
        raise _invalid_argument(
            f"invalid time {text[:40]!r}: use `latest` or a time with a zone, like 2026-11-30T21:40:05Z"
        ) from None
    return Stamp(stamp_from_unix_ms(unix_ms + 1) - 1)


def format_stamp_time(stamp: Stamp) -> str:
    """Formats a stamp as a time that `parse_at` accepts."""
    return format_instant(stamp_ms(stamp))


def _parse_first_buckets(values: Mapping[str, str]) -> tuple[str, ...]:
    if not values["first"]:
        return ()
    names = tuple(dict.fromkeys(name.strip() for name in values["first"].split(",")))
    if "" in names or len(names) > FIRST_BUCKETS_MAX:
        raise _invalid_argument(f"--first takes 1 to {FIRST_BUCKETS_MAX} bucket names, separated by commas")
    if values["bucket"] or values["sample"] or values["versions"] == VersionChoice.NONE:
        raise _invalid_argument("--first orders the objects of all buckets, so omit --bucket, --sample or --versions")
    return names


def _check_selection(spec: RestoreSpec) -> None:
    if spec.pages and not spec.damaged:
        raise _invalid_argument("--pages requires --damaged")
    if spec.only and not re.fullmatch(f"[0-9a-f]{{{LIST_ID_CHARS}}}", spec.only):
        raise _invalid_argument("`only` must be the ID of an uploaded list; `dwctl restore --only FILE` uploads one")
    if spec.damaged and spec.only:
        raise _invalid_argument("specify --only or --damaged, not both")
    is_partial = spec.versions in {VersionChoice.LATEST, VersionChoice.CONFLICTS}
    if spec.is_selective and (is_partial or spec.accounts or spec.connect or spec.instant or spec.drill):
        raise _invalid_argument("--only and --damaged exclude --versions, --accounts, --connect, --instant and --drill")


def _parse_scopes(values: Mapping[str, str]) -> tuple[Scope, Scope]:
    bucket, prefix = values["bucket"], values["prefix"]
    if not bucket and (prefix or values["to_bucket"] or values["prefix_map"]):
        raise _invalid_argument("a prefix, prefix map or destination bucket requires a source bucket")
    old, sign, new = values["prefix_map"].partition("=")
    if old and not sign:
        raise _invalid_argument("a prefix map must have the form OLD=NEW")
    if not prefix.startswith(old) and not old.startswith(prefix):
        raise _invalid_argument("the prefix map cannot match any key under the prefix")
    prefix = max(prefix, old, key=len)
    target = Scope(bucket=values["to_bucket"] or bucket, prefix=new + prefix.removeprefix(old))
    return Scope(bucket=bucket, prefix=prefix), target


def _invalid_argument(message: str) -> InvalidArgument:
    return InvalidArgument("restore.arguments", message, hint="see `dwctl restore --help`")
