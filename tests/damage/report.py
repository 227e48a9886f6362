"""Runs a restore, and collects what it tells its user."""

from dataclasses import dataclass, field

from dwd.base.errors import DwError
from dwd.base.versions import DRAFTED
from dwd.features.backup.core.saved import VersionName
from dwd.features.backup.repository.salvage.entries import MISSING, RANGE, MissingEntry
from dwd.features.backup.restore.history import restorations
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.records import zero_padded_name
from dwd.objects.core.names import parse_version
from tests.support.fakes.missing_list import read_missing
from tests.support.fakes.restore_site import Site


@dataclass
class Report:
    """The account that a restore gives of itself."""

    message: str
    succeeded: bool = False
    finished: bool = False
    """Whether it got to its end and gave counts. The fields below apply only then."""
    backup: str = ""
    recovered: int = 0
    restored: int = 0
    missing: int = 0
    listed: list[VersionName] = field(default_factory=list)
    unnamed: list[tuple[VersionName | None, VersionName | None]] = field(default_factory=list)
    """The ranges of names in which it says that unknown versions are missing or outdated. None is an open end."""


async def run_restore(site: Site, **arguments: str) -> Report:
    try:
        job = await site.start(**arguments)
    except DwError as error:
        return Report(error.message)
    row = await site.node.ended(job)
    record = await restorations(site.parts).find(zero_padded_name(job))
    if record is None or (proof := record.value.proof) is None:
        return Report(row.error)
    entries = await read_missing(site, job) if record.value.ended_unix_ms else []
    return Report(
        row.error or row.result,
        succeeded=row.state is JobState.DONE,
        finished=True,
        backup=record.value.backup,
        recovered=record.value.recovered,
        restored=proof.proven,
        missing=proof.unsaved + proof.missing,
        listed=[
            VersionName(bucket=entry.bucket, key=entry.key, version=parse_version(entry.version))
            for entry in entries
            if entry.state == MISSING
        ],
        unnamed=[
            _parse_range(entry)
            for entry in entries
            if entry.state == RANGE and entry.reason != record.value.lost_changes
        ],
    )


def _parse_range(entry: MissingEntry) -> tuple[VersionName | None, VersionName | None]:
    if not entry.bucket:
        return None, None
    first = VersionName(bucket=entry.bucket, key=entry.key, version=0)
    return first, VersionName(bucket=entry.last_bucket, key=entry.last_key, version=DRAFTED)
