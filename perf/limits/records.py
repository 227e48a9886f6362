"""Adds records to the control group of a stopped store, and provides texts of the largest size."""

import itertools
from collections.abc import Iterable

from dwd.base.ids import CONTROL_GROUP
from dwd.base.json_form import to_json
from dwd.meta.core.control.records.commands import SetRecord, SetRecords
from perf.harness.seeding import StoppedCluster
from perf.limits.store import apply_offline

WIDE = "\U00020000"
"""A printable character that takes four bytes."""
RECORDS_A_COMMAND = 100


def widen(start: object, characters: int) -> str:
    return str(start).ljust(characters, WIDE)


def add_records(cluster: StoppedCluster, values: Iterable[tuple[str, object]]) -> None:
    """Stores each value under its path."""
    records = (SetRecord(path=path, body=to_json(value)) for path, value in values)
    batches = iter(lambda: tuple(itertools.islice(records, RECORDS_A_COMMAND)), ())
    apply_offline(cluster, CONTROL_GROUP, (SetRecords(records=batch) for batch in batches))
