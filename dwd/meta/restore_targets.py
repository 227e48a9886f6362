"""Tells which buckets may lack objects because of a restore, without the code of the backup feature.

Invariant: the answer errs only by including too much. `dwd.features.backup.restore.gaps` decides about each key.
"""

from __future__ import annotations

import json
from collections.abc import Mapping

from dwd.base.frozen import frozen
from dwd.meta.core.control import read
from dwd.meta.core.control.records import table
from dwd.meta.core.control.records.commands import ListRecords
from dwd.meta.core.tx import Reader

ALL_BUCKETS = ""


@frozen
class RestoreTargets:
    """The buckets that restores write to. A set may have ALL_BUCKETS among its names."""

    unfinished: frozenset[str]
    """The targets of the restores that are awaited, run, failed or were cancelled."""
    affected: frozenset[str]
    """Those, and the targets of the restores that ended with a loss."""

    def includes(self, bucket: str) -> bool:
        return bool(self.affected) and (bucket in self.affected or ALL_BUCKETS in self.affected)

    def is_unfinished(self, bucket: str) -> bool:
        return bucket in self.unfinished or ALL_BUCKETS in self.unfinished


def read_restore_targets(reader: Reader) -> RestoreTargets:
    def read_bodies(kind: str) -> list[bytes]:
        return [row.body for row in table.list_records(reader, ListRecords(prefix=f"{kind}/")).records]

    jobs = (row for row in read.live_jobs(reader) if row.kind == "backup.restore")
    unfinished = {_get_target({argument.name: argument.value for argument in row.arguments}) for row in jobs}
    for attempt in map(json.loads, read_bodies("restore.attempt")):
        if not attempt.get("has_ended"):
            unfinished.add(_get_target(attempt["arguments"]))
    if read_bodies("restore.pending"):
        unfinished.add(ALL_BUCKETS)
    incomplete = {json.loads(body)["target"]["bucket"] for body in read_bodies("restore.incomplete")}
    return RestoreTargets(unfinished=frozenset(unfinished), affected=frozenset(unfinished | incomplete))


def _get_target(arguments: Mapping[str, str]) -> str:
    return arguments.get("to_bucket") or arguments.get("bucket") or ALL_BUCKETS
