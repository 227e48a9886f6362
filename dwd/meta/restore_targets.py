"""Tells which buckets may lack objects because of a restore, without the code of the backup feature.

Invariant: the answer errs only by including too much. `dwd.features.backup.restore.gaps` decides about each key.
"""

import json
from collections.abc import Iterator, Mapping
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.ids import JobId, RegionId
from dwd.base.json_form import from_json
from dwd.base.regions import Federation, Region, RegionState
from dwd.meta.core.control import read
from dwd.meta.core.control.records import table
from dwd.meta.core.control.records.commands import ListRecords, RecordRow
from dwd.meta.core.control.replication.record_accounts import FOLDER, PREFIX
from dwd.meta.core.tx import Reader

ALL_BUCKETS = ""
NOTICE_KIND = "restore.notice"
"""The replicated records in which each region, under its cluster's ID, lists the targets of its restores."""
_INCOMPLETE, _ATTEMPT, _PENDING = "restore.incomplete", "restore.attempt", "restore.pending"
RECORD_KINDS = (_INCOMPLETE, _ATTEMPT, _PENDING, FOLDER)
"""The first names in the paths of the records that `read_restore_targets` reads."""


class Lack(StrEnum):
    """Why the target of a restore lacks objects in the region that restores."""

    OBJECTS = "objects"
    """The restore runs."""
    STOPPED = "stopped"
    LOST = "lost"
    NOTHING = "nothing"


@frozen
class RestorePlace:
    """The target of one restore."""

    job: JobId
    bucket: str
    prefix: str
    lack: Lack
    reached: tuple[RegionId, ...] = ()
    """The other regions that have all that the restore has written. It is empty while the restore runs."""
    has_buckets: bool = True
    """Whether the restore has created the saved buckets."""
    first: tuple[str, str] = ("", "")
    last: tuple[str, str] | None = None
    """Two pairs of a bucket and a key prefix that enclose all that the restoring region lacks, if that is known."""

    @property
    def is_running(self) -> bool:
        return self.lack is Lack.OBJECTS

    @property
    def is_unfinished(self) -> bool:
        return self.is_running or self.lack is Lack.STOPPED

    def overlaps(self, bucket: str, prefix: str = "") -> bool:
        is_same_bucket = ALL_BUCKETS in {bucket, self.bucket} or bucket == self.bucket
        return is_same_bucket and (prefix.startswith(self.prefix) or self.prefix.startswith(prefix))


@frozen
class RestorePlaces:
    """The value of a record of NOTICE_KIND."""

    places: tuple[RestorePlace, ...] = ()


@frozen
class RestoreNotice:
    """A restore in another region, because of which this region may lack objects."""

    region: Region
    place: RestorePlace
    is_awaited: bool
    """Whether restored objects may still be on their way to this region."""

    @property
    def is_unfinished(self) -> bool:
        return self.is_awaited or self.place.is_unfinished


@frozen
class RestoreTargets:
    """The buckets that restores write to. A set may have ALL_BUCKETS among its names."""

    unfinished: frozenset[str]
    """The targets of this cluster's restores that are awaited or run, or that stopped before they had filled them."""
    affected: frozenset[str]
    """Those, and the targets of other stopped restores, of those that ended with a loss, and of `notices`."""
    notices: tuple[RestoreNotice, ...] = ()

    def includes(self, bucket: str) -> bool:
        return bool(self.affected) and (bucket in self.affected or ALL_BUCKETS in self.affected)

    def is_unfinished(self, bucket: str) -> bool:
        return bucket in self.unfinished or ALL_BUCKETS in self.unfinished


def read_restore_targets(reader: Reader, federation: Federation | None) -> RestoreTargets:
    jobs = (row for row in read.live_jobs(reader) if row.kind == "backup.restore")
    unfinished = {_get_target({argument.name: argument.value for argument in row.arguments}) for row in jobs}
    affected = {json.loads(row.body)["target"]["bucket"] for row in _list_records(reader, f"{_INCOMPLETE}/")}
    for attempt in (json.loads(row.body) for row in _list_records(reader, f"{_ATTEMPT}/")):
        if not attempt.get("has_ended"):
            (unfinished if _fills_target(attempt["arguments"]) else affected).add(_get_target(attempt["arguments"]))
    if _list_records(reader, f"{_PENDING}/"):
        unfinished.add(ALL_BUCKETS)
    notices = tuple(_read_notices(reader, federation)) if federation else ()
    affected.update(unfinished, (notice.place.bucket for notice in notices))
    return RestoreTargets(unfinished=frozenset(unfinished), affected=frozenset(affected), notices=notices)


def _read_notices(reader: Reader, federation: Federation) -> Iterator[RestoreNotice]:
    """An unplanned failover gives up what a region has not sent, and so ends its notices."""
    prefix = f"{PREFIX}{NOTICE_KIND}/"
    peers = {peer.cluster: peer for peer in federation.peers() if peer.state is not RegionState.FENCED}
    for row in _list_records(reader, prefix):
        if row.body and (peer := peers.get(row.path.removeprefix(prefix))):
            for place in from_json(RestorePlaces, row.body.splitlines()[-1]).places:
                is_awaited = federation.own.number not in place.reached
                if is_awaited or place.lack is not Lack.NOTHING:
                    yield RestoreNotice(region=peer, place=place, is_awaited=is_awaited)


def _list_records(reader: Reader, prefix: str) -> tuple[RecordRow, ...]:
    return table.list_records(reader, ListRecords(prefix=prefix)).records


def _get_target(arguments: Mapping[str, str]) -> str:
    return arguments.get("to_bucket") or arguments.get("bucket") or ALL_BUCKETS


def _fills_target(arguments: Mapping[str, str]) -> bool:
    """Agrees with `RestoreSpec.fills_target`."""
    has_flag = any(arguments.get(flag, "").lower() in {"true", "yes"} for flag in ("damaged", "drill"))
    return arguments.get("versions", "") in {"", "all", "latest"} and not has_flag and not arguments.get("only")
