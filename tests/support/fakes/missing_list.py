"""Reads the whole list of what a restore could not restore."""

from dwd.base.ids import JobId
from dwd.features.backup.repository.salvage.entries import MissingEntry
from dwd.features.backup.restore.missing import list_missing
from dwd.features.backup.restore.sources import Sources
from tests.support.fakes.restore_site import Site


async def read_missing(site: Site, job: JobId) -> list[MissingEntry]:
    """Reads each page with new sources, as if another node served it."""
    entries, token = await list_missing(Sources(site.parts), job)
    while token:
        page, token = await list_missing(Sources(site.parts), job, token)
        entries += page
    return entries
