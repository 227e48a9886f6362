"""Determines the writer that a new version, a delete marker or a change to a bucket's settings records."""

from dwd.base.ids import JobId, job_name
from dwd.base.versions import Versioning
from dwd.base.writers import ANONYMOUS, CLUSTER, Writer, add_writer
from dwd.meta.client import MetaClient
from dwd.net.middleware.current import get_writing_request
from dwd.objects.values import Caller


def identify_writer(caller: Caller) -> Writer:
    """Returns the writer to record for the caller."""
    if caller.user:
        return Writer(caller.user, caller.access_key)
    if not caller.admin:
        return ANONYMOUS
    request = get_writing_request()  # all operators share one Caller
    return Writer(request.who) if request and request.who else CLUSTER


def identify_job(meta: MetaClient, user: str, job: JobId) -> Writer:
    """Returns the writer to record for a job. Its key names the region too, because each region numbers its jobs."""
    federation = meta.view.federation()
    return Writer(user, job_name(job) + (f"@{federation.own.name}" if federation else ""))


def encode_marker_headers(versioning: Versioning, writer: Writer) -> bytes:
    """Returns the headers for the delete marker of a deletion, which has none without versioning."""
    return b"" if versioning is Versioning.OFF else add_writer(b"", writer)
