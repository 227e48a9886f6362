"""Recognizes a mirror's remote bucket that was deleted, and made again under its name.

S3 gives a bucket no ID. Its creation date proves little alone: many keys may not read it, and AWS moves it when a
bucket's policy changes. So the evidence is that the objects of earlier times are gone.
"""

from collections.abc import Collection, Sequence
from contextlib import aclosing

from dwd.base.errors import DwError
from dwd.meta.jobs.core.retries import is_outage
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.transfer.bucket_pair import BucketOpener, BucketPair
from dwd.objects.transfer.core.target_history import TargetHistory
from dwd.objects.transfer.lookup import read_first_page

MADE_AGAIN = "the source's bucket may have been deleted and made again"


class SourceEvidence:
    """Shows, during one check, that a remote source is still the same bucket. It searches again only if it must."""

    def __init__(self, places: BucketOpener, between: BucketPair) -> None:
        self._places, self._between = places, between
        self._old_key: str | None = None
        """The key of an old object, "" if there is none, or None before the search."""

    async def may_be_new(self, known_ms: int) -> bool:
        """Returns True unless an object or the creation date shows that the bucket existed at its time `known_ms`."""
        if self._old_key != "":
            source = await self._places.there(self._between)
            nearby = await read_first_page(source, prefix=self._old_key, after="") if self._old_key else ()
            self._old_key = _pick_old_key(nearby, known_ms) or await self._search(source, known_ms)
        if self._old_key:
            return False
        created_ms = await self._places.find_creation_ms(self._between)
        return created_ms is None or created_ms > known_ms

    async def _search(self, source: RemoteBucket, known_ms: int) -> str:
        async with aclosing(source.pages(prefix=self._between.prefix)) as pages:
            async for page in pages:
                if key := _pick_old_key(page, known_ms):
                    return key
        return ""


class Witness:
    """An object that a mirror has copied. Its copy shows that the remote target is still the same bucket."""

    def __init__(self, prefix: str) -> None:
        self._prefix, self._key = prefix, ""

    async def find_lost_key(
        self, sides: tuple[RemoteBucket, RemoteBucket], history: TargetHistory, changed: Collection[str]
    ) -> str:
        """Returns the object's key if the target lacks it, or "". It takes one request. No key must be pending."""
        source, target = sides
        try:
            known = await source.find(self._key) if self._key and self._key not in changed else None
            if known is None or not history.was_copied(known):
                page = await read_first_page(source, prefix=self._prefix, after="")
                self._key = next((one.key for one in page if history.was_copied(one) and one.key not in changed), "")
            return self._key if self._key and await target.find(self._key) is None else ""
        except DwError as error:
            if is_outage(error):
                raise
            return ""  # one unreadable object must block no other


def _pick_old_key(page: Sequence[RemoteObject], known_ms: int) -> str:
    return next((entry.key for entry in page if entry.modified_unix_ms <= known_ms), "")
