"""Finds the restores that may have brought back what a disposal has deleted."""

from __future__ import annotations

from collections.abc import AsyncIterator

from dwd.base.ids import JobId, Stamp, job_name
from dwd.features.backup.restore.core.spec import KIND, parse_spec
from dwd.meta.core.control.queries import NEWEST, ListJobs
from dwd.objects.bulk_delete.listing import Listing


async def restores_meanwhile(listing: Listing, disposal: JobId, began: Stamp) -> AsyncIterator[str]:
    """Yields their names. The disposal has waited for earlier ones, but copies made by `--overwrite` count as new."""
    place, before, more = listing.spec, NEWEST, True
    while more:
        page = await listing.meta.read(ListJobs(kind=KIND, over=True, before=before), deadline=listing.soon())
        for row in page.jobs:
            spec, before = parse_spec({one.name: one.value for one in row.arguments}), row.job
            narrower = max(place.prefix, spec.target.prefix, key=len)
            overlaps = narrower.startswith(place.prefix) and spec.target.covers(place.bucket, narrower)
            if overlaps and (row.job > disposal or (spec.overwrite and row.updated > began)):
                yield job_name(row.job)
        more = page.more
