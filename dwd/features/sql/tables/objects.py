"""Scans the `objects` and `object_versions` tables. Each key range is authorized like an S3 listing."""

from collections.abc import AsyncGenerator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial

from dwd.base.errors import Conflict, DwError, NotFound, PermissionDenied
from dwd.base.limits import CALL_SECONDS
from dwd.base.work import Work
from dwd.features.sql.core.pages import BETWEEN, NULL, join_page
from dwd.features.sql.core.ranges import (
    ALL,
    Range,
    Ranges,
    intersect_ranges,
    merge_ranges,
    prefix_range,
    ranges_contain,
)
from dwd.features.sql.core.scans import Case, Scan
from dwd.features.sql.core.tables import OBJECT_VERSIONS
from dwd.features.sql.files.throttle import ReadThrottle
from dwd.features.sql.tables.rights import Right, ScanGuard
from dwd.meta.core.shard.column_scan.queries import ROWS_MAX, ObjectColumns, ObjectFact, ScanObjects
from dwd.meta.range_scan import PAGE_BYTES, next_page
from dwd.net.keys.data_keys import FORMAT, Scheme
from dwd.net.middleware.request import Request
from dwd.objects.access.actions import Action
from dwd.objects.authorisation import BucketAccess, load_bucket_access
from dwd.objects.bucket_listing import list_own_buckets
from dwd.objects.completeness import require_listable_prefix
from dwd.objects.consistency import begin_listing, require_listable
from dwd.objects.context import ROWS_A_PIECE, Context, bucket_row
from dwd.objects.core.headers import decode_headers
from dwd.objects.encryption import EncryptionMode
from dwd.runtime.turns import run_in_steps

FIRST_PAGE_ROWS = 1_024
_FACTS = {fact.name.lower(): fact for fact in ObjectFact} | {"encryption": ObjectFact.SEALING}
_AUTHORIZATION_FACTS = (ObjectFact.KEY, ObjectFact.VERSION, ObjectFact.HEADERS)
_HEAD_COLUMNS = ("content_type", "metadata", "checksum", "encryption")
_ACTIONS = {Right.HEAD_OBJECTS: Action.GET_OBJECT, Right.READ_TAGS: Action.GET_OBJECT_TAGGING}
_MODES: Mapping[bytes, EncryptionMode] = {
    b"": EncryptionMode.NONE,
    bytes((FORMAT, Scheme.NONE)): EncryptionMode.NONE,
    bytes((FORMAT, Scheme.BUCKET)): EncryptionMode.CLUSTER,
    bytes((FORMAT, Scheme.NAMED)): EncryptionMode.NAMED_KEY,
    bytes((FORMAT, Scheme.CUSTOMER)): EncryptionMode.CUSTOMER_KEY,
}
_NEEDS_THE_KEY = bytes((FORMAT, Scheme.CUSTOMER))
"""Marks SSE-C objects, whose headers S3 reveals only to a caller who supplies the key."""


class ObjectScan:
    """One scan of the table `objects` or `object_versions`."""

    def __init__(self, context: Context, access: ScanGuard, throttle: ReadThrottle, scan: Scan) -> None:
        self._context, self._access, self._throttle, self._scan = context, access, throttle, scan
        self._versions = scan.table == OBJECT_VERSIONS.name
        self._facts = tuple(_FACTS[column] for column in scan.columns if column != "bucket")
        guarded = {
            Right.HEAD_OBJECTS: _HEAD_COLUMNS if self._versions else (*_HEAD_COLUMNS, "version"),
            Right.READ_TAGS: ("tags",),
        }
        self._guarded = {
            right: used
            for right, names in guarded.items()
            if (used := [name for name in scan.columns if name in names])
        }
        """The requested columns that need more than permission to list, grouped by the permission that they need."""
        self._requests: list[Request] = []
        """The requests that authorized the current key range."""

    async def iter_pages(self) -> AsyncGenerator[bytes]:
        """Yields encoded pages. Raises PermissionDenied at the first range or object that the caller may not see."""
        for bucket in await self._list_buckets():
            cases = [case for case in self._scan.filter if ranges_contain(case.get("bucket", ALL), bucket)]
            for keys in merge_ranges(key_range for case in cases for key_range in _get_key_ranges(case)):
                query: ScanObjects | None = await self._start_range_scan(bucket, keys)
                name = (self._scan.table, bucket, keys.prefix, *self._scan.columns)
                self._access.register_access(name, partial(self._start_range_scan, bucket, keys))
                while query is not None:
                    page, query = await self._read_page(query, keys.prefix)
                    if page.rows:
                        yield self._encode_page(bucket, page)

    async def _list_buckets(self) -> list[str]:
        own = await list_own_buckets(self._context, self._access.caller, deadline=self._deadline())
        names = {bucket.name for bucket in own if self._access.reaches(bucket.name)}
        for name in set(self._scan.named) - names:
            with suppress(NotFound):
                if self._access.reaches(name):  # else its listing is refused, which must not tell whether it exists
                    await bucket_row(self._context, name, deadline=self._deadline())
                names.add(name)
        wanted = self._scan.ranges("bucket")
        return sorted(name for name in names if ranges_contain(wanted, name))

    async def _start_range_scan(self, bucket: str, keys: Range) -> ScanObjects:
        """Authorizes the scan of a key range, and returns the metadata query for its first page.

        It checks permission to list the range's whole prefix, and each further permission that the columns need.
        """
        access, prefix = self._access, keys.prefix
        try:
            async with access.passing(
                Right.LIST_VERSIONS if self._versions else Right.LIST_OBJECTS, bucket, prefix
            ) as request:
                listed = await self._authorize(bucket, prefix)
                unavailable = await begin_listing(
                    self._context, access.caller, listed.row, prefix, "", deadline=self._deadline()
                )
                require_listable(unavailable)
                await require_listable_prefix(
                    self._context, listed.row, prefix, with_versions=self._versions, deadline=self._deadline()
                )
        except (PermissionDenied, Conflict) as error:
            advice = f"add bucket <> '{bucket}', or narrow the keys with starts_with(key, ...)"
            raise _add_hint(error, f"cannot list the objects in {bucket}/{prefix}", advice) from error
        self._requests = [request]
        for right in self._guarded:
            try:
                async with access.passing(right, bucket, prefix, audit=request.audit) as further:
                    self._requests.append(further)
            except PermissionDenied as error:
                raise self._explain_denial(error, right, f"{bucket}/{prefix}") from error
        return ScanObjects(
            bucket=bucket,
            first=keys.first,
            end=keys.end,
            facts=self._facts,
            versions=self._versions,
            secret=_NEEDS_THE_KEY,
            limit=FIRST_PAGE_ROWS,
        )

    async def _authorize(self, bucket: str, prefix: str) -> BucketAccess:
        access = await load_bucket_access(self._context, self._access.caller, bucket, deadline=self._deadline())
        # All three are set, so that no parameter of the query's own request is mistaken for a listing's.
        conditions = {"s3:prefix": (prefix,), "s3:delimiter": (), "s3:max-keys": ()}
        access.require(Action.LIST_BUCKET_VERSIONS if self._versions else Action.LIST_BUCKET, said=conditions)
        return access

    async def _read_page(self, query: ScanObjects, prefix: str) -> tuple[ObjectColumns, ScanObjects | None]:
        """Reauthorizes and reads the next page. A policy may change or a grant may expire during a long scan."""
        for request in self._requests:
            await self._access.check_again(request)
        access = await self._authorize(query.bucket, prefix)
        checks_each_row = access.rules is not None and bool(self._guarded)
        async with self._throttle.take_turn(PAGE_BYTES, query=id(self._access)) as allowed:
            limit = min(query.limit, ROWS_MAX * allowed // PAGE_BYTES)
            query = replace(query, facts=self._facts + (_AUTHORIZATION_FACTS if checks_each_row else ()), limit=limit)
            page, following = await next_page(self._context.meta, query, deadline=self._deadline())
        if checks_each_row and page.rows and (refused := await run_in_steps(self._find_denial(access, page))):
            right, key, denial = refused
            try:
                async with self._access.passing(right, query.bucket, key):
                    raise denial
            except PermissionDenied as error:
                raise self._explain_denial(error, right, f"{query.bucket}/{key}") from error
        return page, following

    def _find_denial(
        self, access: BucketAccess, page: ObjectColumns
    ) -> Work[tuple[Right, str, PermissionDenied] | None]:
        rows = zip(*(column.split(BETWEEN) for column in page.columns[len(self._facts) :]), strict=True)
        for count, (key, version, headers) in enumerate(rows, 1):
            for right in () if headers == NULL else self._guarded:
                action, name = _ACTIONS[right], version.decode() if self._versions else ""
                decision = access.decide(action, key.decode(), decode_headers(headers), version=name)
                if not decision.allowed:
                    return right, key.decode(), PermissionDenied("objects.access_denied", f"{action.label}: {decision}")
            if count % ROWS_A_PIECE == 0:
                yield
        return None

    def _encode_page(self, bucket: str, page: ObjectColumns) -> bytes:
        """Encodes a page of object columns for the query worker."""
        by_fact = dict(zip(self._facts, page.columns, strict=False))
        for sealing, mode in _MODES.items() if ObjectFact.SEALING in by_fact else ():
            written = f"[{sealing.hex().upper()}]".encode()
            by_fact[ObjectFact.SEALING] = by_fact[ObjectFact.SEALING].replace(written, mode.value.encode())
        columns = (bucket.encode() if name == "bucket" else by_fact[_FACTS[name]] for name in self._scan.columns)
        return join_page(page.rows, columns)

    def _explain_denial(self, error: DwError, right: Right, where: str) -> DwError:
        names = ", ".join(self._guarded[right])
        return _add_hint(error, f"cannot read {names} of {where}", "select other columns, or filter by bucket and key")

    def _deadline(self) -> float:
        return self._context.clock.monotonic() + CALL_SECONDS


def _get_key_ranges(case: Case) -> Ranges:
    """Returns the key ranges to scan, narrowed by exact filters on the `prefix` column."""
    keys, prefixes = case.get("key", ALL), case.get("prefix", ALL)
    if all(bounds.is_point for bounds in prefixes):
        return intersect_ranges(keys, merge_ranges(prefix_range(bounds.first) for bounds in prefixes))
    return keys


def _add_hint(error: DwError, what: str, advice: str) -> DwError:
    hint = f"{advice}; or {error.hint}" if error.hint else advice
    return type(error)(error.code, f"{what}: {error.message}", hint=hint)
