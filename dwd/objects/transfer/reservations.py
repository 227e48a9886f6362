"""Describes the locations that repositories, remote tiers and audit anchors keep for themselves.

Nothing else in this cluster may write or delete there. A reservation names only the key prefixes that its owner uses,
so a repository at the top of a bucket can share that bucket with a tier in a folder of another name.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable
from dataclasses import replace
from urllib.parse import urlsplit

from dwd.base.errors import Conflict, DwError
from dwd.base.frozen import frozen
from dwd.meta.view import ControlView
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.transfer.lookup import read_first_page
from dwd.objects.transfer.remotes import Remotes
from dwd.objects.transfer.same_bucket import PROBE_SECONDS
from dwd.objects.values import SOURCE_ETAG

OVERLAP = "remote.overlap"
_AWS_DOMAINS = (".amazonaws.com", ".amazonaws.com.cn")


@frozen
class Reservation:
    """The key prefixes of one owner in a remote's bucket. On a disk, they are paths, and `remote` is empty."""

    owner: str
    """The owner's kind and name, for messages."""
    remote: str
    bucket: str
    prefixes: tuple[str, ...]
    keys: tuple[str, ...] = ()
    """Single keys outside the prefixes."""
    is_retired: bool = False
    """Whether the owner no longer adds data. Some may remain."""
    recognize: Callable[[HttpBucket], Awaitable[bool]] | None = None
    """Returns whether a bucket holds the owner's data. By default, any key under the prefixes proves that."""
    key_pattern: str = ""
    """A regular expression that the start of some of the owner's keys matches, and that of ordinary keys does not."""

    def holds(self, key: str) -> bool:
        return key.startswith(self.prefixes) or key in self.keys

    def overlaps(self, *prefixes: str) -> bool:
        owned = (*self.prefixes, *self.keys)
        return any(self.holds(prefix) or own.startswith(prefix) for prefix in prefixes for own in owned)


def is_same_server(view: ControlView, first: str, second: str) -> bool:
    """Returns whether two remotes are one, or have the same address. All of AWS counts as one server."""
    return first == second or _find_server(view, first) == _find_server(view, second) is not None


async def is_reserved_in(
    reservation: Reservation, remote: str, bucket: str, view: ControlView, remotes: Remotes
) -> bool:
    """Returns whether the reservation lies in this bucket of this remote. Raises that server's errors.

    One server can have several addresses. So a bucket of the same name at another address is searched for the owner's
    data. The owner's own remote is not asked, and need not be reachable.
    """
    if reservation.bucket != bucket:
        return False
    if is_same_server(view, reservation.remote, remote):
        return True
    opened = await remotes.bucket(remote, bucket)
    if reservation.recognize:
        return await reservation.recognize(opened)
    return any([await read_first_page(opened, prefix=prefix, after="") for prefix in reservation.prefixes])


async def find_local_owner(
    reservation: Reservation, local: RemoteBucket, remotes: Remotes, *, ignores_imported: bool = False
) -> Reservation | None:
    """Returns the reservation if the owner's remote leads back to this local bucket, and the owner has files there.

    The bucket may hold a mere copy of them, so the owner's remote is asked for one. If it does not answer, the files
    count as the owner's, provided that one is named as the owner names its files. The result's `owner` then says so.
    An imported version has the time and metadata of its original, so only its origin shows that it is a copy.
    """
    if reservation.bucket != local.name:
        return None
    pages = [await read_first_page(local, prefix=prefix, after="") for prefix in reservation.prefixes]
    files = [file for page in pages if page and (file := await local.find(page[0].key))]
    if all(ignores_imported and file.headers.origin is not None for file in files):
        return None
    try:
        async with asyncio.timeout(PROBE_SECONDS):
            for ours in files:
                theirs = await (await remotes.bucket(reservation.remote, reservation.bucket)).find(ours.key)
                if _is_same_write(ours, await local.find(ours.key)):  # the owner has not changed it meanwhile
                    return reservation if _is_same_write(ours, theirs) else None
    except DwError, TimeoutError:
        owner = f"{reservation.owner} (or a copy of it: remote {reservation.remote} did not answer)"
        reservation = replace(reservation, owner=owner)
    is_typical = any(re.match(reservation.key_pattern, file.key) for page in pages for file in page)
    return reservation if is_typical else None


def _is_same_write(first: RemoteObject, second: RemoteObject | None) -> bool:
    """Compares two HEAD responses, whose times may be in whole seconds."""
    if second is None or abs(first.modified_unix_ms - second.modified_unix_ms) >= 1_000:
        return False
    return (first.size, first.headers.user.get(SOURCE_ETAG)) == (second.size, second.headers.user.get(SOURCE_ETAG))


def make_overlap_error(location: str, owner: str, *, hint: str = "choose another bucket, prefix or folder") -> Conflict:
    return Conflict(OVERLAP, f"{location} overlaps the data of {owner}", hint=hint)


def _find_server(view: ControlView, remote: str) -> str | None:
    """Returns the remote's host and port, "" for AWS, or None if the remote is unknown."""
    if (row := view.remote(remote)) is None:
        return None
    address = urlsplit(row.endpoint)
    return "" if (address.hostname or "").endswith(_AWS_DOMAINS) else address.netloc
