"""Parses which entries of the trash an operator means, and finds them."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, hex_id, stamp_from_unix_ms, stamp_ms
from dwd.base.instants import parse_time
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import counted, format_bytes, format_instant
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketState
from dwd.meta.core.shard.trash.commands import ListTrash, TrashCursor, TrashId, TrashPage
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.trash.buckets import DeletedBucket, list_deleted_buckets
from dwd.meta.trash.client import Trash
from dwd.objects.bulk_delete.core.spec import DeleteSpec
from dwd.objects.bulk_delete.listing import Listing
from dwd.objects.bulk_delete.walk import read_latest_shard_time
from dwd.objects.core.names import BUCKET_NAME, KEY
from dwd.objects.restore_plan import Scope
from dwd.objects.trash_entries import format_entry_id, parse_entry_id

PAGE_ENTRIES = 1_000
COUNTED_PAGES_MAX = 20
"""The most pages that a plan reads to count a filter's entries."""
_CODE = "trash.arguments"
_ARGUMENTS = ("bucket", "bucket_id", "prefix", "exact", "entry")


@frozen
class Amount:
    entries: int
    size: int
    is_complete: bool = True

    def __str__(self) -> str:
        return f"{'' if self.is_complete else 'at least '}{format_entries(self.entries)}, {format_bytes(self.size)}"


class Selection:
    """The entries that a job's arguments select. docs/jobs.md describes those."""

    def __init__(
        self, meta: MetaClient, clock: Clock, arguments: Mapping[str, str], *, allows: Sequence[str] = ()
    ) -> None:
        """Parses the common arguments and those in `allows`. Raises InvalidArgument."""
        if unknown := sorted(arguments.keys() - {*_ARGUMENTS, *allows}):
            raise _build_error(f"unknown argument {unknown[0][:40]!r}")
        if empty := sorted(name for name, text in arguments.items() if not text):
            raise _build_error(f"the {empty[0]} is empty")  # a script's unset variable must not select everything
        self._meta, self._clock, self.trash = meta, clock, Trash(meta, clock)
        self.bucket, self._bucket_id = arguments.get("bucket", ""), arguments.get("bucket_id", "")
        self.prefix, self.exact = arguments.get("prefix", ""), parse_flag(arguments, "exact")
        self.entry: TrashId | None = parse_entry_id(arguments["entry"]) if "entry" in arguments else None
        self._since, self._replaces = 0, parse_flag(arguments, "replace")
        if "since" in arguments:
            self._since = stamp_from_unix_ms(parse_time(arguments["since"], clock.unix_ms(), code=_CODE))
        BUCKET_NAME.check(self.bucket)
        KEY.check(self.prefix)
        if self.exact and not self.prefix:
            raise _build_error("exact needs a key as the prefix")
        if self.entry and not self.exact:
            raise _build_error("the ID of an entry needs its key")

    def __str__(self) -> str:
        what = f"entry {format_entry_id(self.entry)}" if self.entry else "entries"
        where = f" of key {self.prefix!r}" if self.exact else f" under {self.prefix!r}" if self.prefix else ""
        when = f" removed since {format_instant(stamp_ms(Stamp(self._since)))}" if self._since else ""
        return f"{what}{where}{when} in the trash of bucket {self.bucket}"

    async def find_buckets(self) -> dict[Stamp, DeletedBucket | None]:
        """Returns the selected buckets by creation time: the existing one as None, then the last deleted, and so on.

        Raises NotFound if there is none.
        """
        await self._meta.refresh_view(deadline=self._clock.monotonic() + CALL_SECONDS)
        row, buckets = self._meta.view.bucket(self.bucket), dict[Stamp, DeletedBucket | None]()
        if row is not None and row.state is BucketState.ACTIVE:
            buckets[row.created] = None
        for deleted in await list_deleted_buckets(self._meta.view, self.bucket):
            buckets.setdefault(deleted.created, deleted)
        if selected := {created: each for created, each in buckets.items() if self._bucket_id in {"", hex_id(created)}}:
            return selected
        name = f"{self.bucket} with the ID {self._bucket_id[:40]!r}" if self._bucket_id else self.bucket
        raise NotFound(
            "objects.no_such_bucket", f"bucket {name} neither exists nor is in the trash", hint="see `dwctl trash list`"
        )

    def build_scope(self, created: Stamp) -> Scope:
        return Scope(
            bucket=self.bucket,
            created=created,
            prefix=self.prefix,
            exact=self.exact,
            entry=self.entry,
            since=self._since,
            replaces=self._replaces,
        )

    async def read_page(self, created: Stamp, after: TrashCursor | None, limit: int) -> TrashPage:
        query = ListTrash(
            bucket=self.bucket,
            created=created,
            prefix=self.prefix,
            exact=self.exact,
            since=self._since,
            after=after,
            limit=limit,
        )
        page = await self.trash.page(query)
        return replace(page, entries=tuple(entry for entry in page.entries if self.entry in {None, entry.id}))

    async def measure(self, buckets: Collection[Stamp]) -> Amount:
        """Counts the entries in the buckets with these creation times. Raises NotFound if there are none."""
        if self.prefix:
            amount = await self._count_pages(list(buckets))
        else:
            totals = [total for total in await self.trash.totals(self.bucket) if total.created in buckets]
            amount = Amount(entries=sum(total.entries for total in totals), size=sum(total.size for total in totals))
        if amount.is_complete and not amount.entries:
            raise await self.build_no_match_error(buckets)
        return amount

    async def _count_pages(self, buckets: list[Stamp]) -> Amount:
        entries, size, after = 0, 0, None
        for _ in range(COUNTED_PAGES_MAX):
            page = await self.read_page(buckets[-1], after, PAGE_ENTRIES)
            entries, size = entries + len(page.entries), size + sum(entry.object.size for entry in page.entries)
            if (after := page.next) is None:
                buckets.pop()
            if not buckets:
                break
        return Amount(entries=entries, size=size, is_complete=not buckets)

    async def build_no_match_error(self, searched: Collection[Stamp]) -> NotFound:
        hint = await self.explain_absence(searched) or f"see `dwctl trash list {self.bucket}`"
        return NotFound("trash.no_match", f"found no {self}", hint=hint)

    async def explain_absence(self, searched: Collection[Stamp]) -> str:
        """Returns why a deleted object may not be in the searched buckets' trash, or "" if no reason is known."""
        view = self._meta.view
        for other in await list_deleted_buckets(view, self.bucket):
            if other.created not in searched:
                return f"a deleted bucket of this name has entries: pass --bucket-id {hex_id(other.created)}"
        if view.bucket(self.bucket) is None:
            return ""
        if not self.trash.seconds(self.bucket):
            return f"the bucket keeps no trash: run `dwctl settings set trash.period 7d --bucket {self.bucket}`"
        return ""

    async def read_shard_time(self, job: RunningJob) -> Stamp:
        """Returns a timestamp at or after every removal so far."""
        spec = DeleteSpec(bucket=self.bucket, prefix=self.prefix, all_versions=True, pace=0)
        return await read_latest_shard_time(job, Listing(meta=self._meta, clock=self._clock, spec=spec))


def format_entries(count: int) -> str:
    return counted(count, "entry", "entries", commas=True)


def parse_flag(arguments: Mapping[str, str], name: str) -> bool:
    if (text := arguments.get(name, "false")) not in {"true", "false"}:
        raise _build_error(f"{name} must be true or false")
    return text == "true"


def _build_error(message: str) -> InvalidArgument:
    return InvalidArgument(_CODE, message, hint="see `dwctl trash --help`")
