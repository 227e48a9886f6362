"""Copies into replicated records whatever is stored only in the forms of earlier releases."""

from dwd.api.admin.deleted_keys import convert_pages
from dwd.base.clock import Clock
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.replicated.records import DEFAULT, ReplicatedRecords
from dwd.net.keys.keyring import Keyring
from dwd.objects.iam.directory import DIRECTORY
from dwd.objects.iam.revoked_sessions import convert_revocations
from dwd.objects.revoked_links import convert_revoked_links


async def convert_records(meta: MetaClient, clock: Clock, ring: Keyring) -> None:
    """Writes the records that are missing or outdated. Raises the errors of a proposal.

    No step changes what a node of this release or of 1.5 reads. So it can be interrupted and repeated at any point.
    """
    await meta.refresh_view(deadline=clock.monotonic() + CALL_SECONDS)
    await convert_revocations(meta, clock)
    await convert_revoked_links(meta, clock)
    await convert_pages(meta, clock, ring)
    await ReplicatedRecords(DIRECTORY, meta=meta, clock=clock, ring=ring).copy_to_record(DEFAULT)
