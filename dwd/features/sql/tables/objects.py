"""The tables `objects` and `object_versions`: each range of keys is a listing, with the rights that S3 asks for it."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial

from dwd.base.errors import Conflict, DwError, NotFound, PermissionDenied, VersionRefused
from dwd.base.limits import CALL_SECONDS
from dwd.base.work import Work
from dwd.features.sql.core.pages import BETWEEN, NULL, join_page
from dwd.features.sql.core.ranges import ALL, Range, Ranges, beginning, common, holds, united
from dwd.features.sql.core.scans import Case, Scan
from dwd.features.sql.core.tables import OBJECT_VERSIONS
from dwd.features.sql.files.throttle import ReadThrottle
from dwd.features.sql.tables.rights import Right, ScanGuard
from dwd.meta.core.shard.column_scan.queries import ROWS_MAX, ObjectColumns, ObjectFact, ScanObjects
from dwd.meta.range_scan import PAGE_BYTES, next_page
from dwd.net.keys.data_keys import FORMAT, Scheme
from dwd.net.middleware.request import Request
from dwd.objects.access.actions import Action
from dwd.objects.authorisation import BucketAccess, visit
from dwd.objects.bucket_listing import own_buckets
from dwd.objects.consistency import begin_listing, require_listable
from dwd.objects.context import ROWS_A_PIECE, Context, bucket_row, upgrade_under_way
from dwd.objects.core.headers import decode_headers
from dwd.objects.encryption import EncryptionMode
from dwd.runtime.turns import in_turns

FIRST_PAGE_ROWS = 1_024
_FACTS = {fact.name.lower(): fact for fact in ObjectFact} | {"encryption": ObjectFact.SEALING}
_JUDGED_BY = (ObjectFact.KEY, ObjectFact.VERSION, ObjectFact.HEADERS)
_OF_HEAD = ("content_type", "metadata", "checksum", "encryption")
_ACTIONS = {Right.HEAD_OBJECTS: Action.GET_OBJECT, Right.READ_TAGS: Action.GET_OBJECT_TAGGING}
_MODES: Mapping[bytes, EncryptionMode] = {
    b"": EncryptionMode.NONE,
    bytes((FORMAT, Scheme.NONE)): EncryptionMode.NONE,
    bytes((FORMAT, Scheme.BUCKET)): EncryptionMode.CLUSTER,
    bytes((FORMAT, Scheme.NAMED)): EncryptionMode.NAMED_KEY,
    bytes((FORMAT, Scheme.CUSTOMER)): EncryptionMode.CUSTOMER_KEY,
}
_NEEDS_THE_KEY = bytes((FORMAT, Scheme.CUSTOMER))
"""S3 tells the headers of such an object only to whoever sends its key."""


class ObjectScan:
    """One scan of one of the two tables."""

    def __init__(self, context: Context, access: ScanGuard, throttle: ReadThrottle, scan: Scan) -> None:
        self._context, self._access, self._throttle, self._scan = context, access, throttle, scan
        self._versions = scan.table == OBJECT_VERSIONS.name
        self._facts = tuple(_FACTS[column] for column in scan.columns if column != "bucket")
        guarded = {
            Right.HEAD_OBJECTS: _OF_HEAD if self._versions else (*_OF_HEAD, "version"),
            Right.READ_TAGS: ("tags",),
        }
        self._guarded = {
            right: used for right, names in guarded.items() if (used := [one for one in scan.columns if one in names])
        }
        """The columns that a listing does not tell, by the right that they need."""
        self._requests: list[Request] = []
        """The requests by which the present range was admitted."""

    async def pages(self) -> AsyncGenerator[bytes, None]:
        """Raises PermissionDenied at the first range or object that the caller may not see."""
        for bucket in await self._buckets():
            cases = [case for case in self._scan.filter if holds(case.get("bucket", ALL), bucket)]
            for keys in united(one for case in cases for one in _keys_of(case)):
                query: ScanObjects | None = await self._admitted(bucket, keys)
                name = (self._scan.table, bucket, keys.prefix, *self._scan.columns)
                self._access.remember(name, partial(self._admitted, bucket, keys))
                while query is not None:
                    page, query = await self._page(query, keys.prefix)
                    if page.rows:
                        yield self._written(bucket, page)

    async def _buckets(self) -> list[str]:
        own = await own_buckets(self._context, self._access.caller, deadline=self._deadline())
        found = {one.name for one in own if self._access.reaches(one.name)}
        for name in set(self._scan.named) - found:
            with suppress(NotFound):
                if self._access.reaches(name):  # else its listing is refused, which must not tell whether it exists
                    await bucket_row(self._context, name, deadline=self._deadline())
                found.add(name)
        wanted = self._scan.ranges("bucket")
        return sorted(name for name in found if holds(wanted, name))

    async def _admitted(self, bucket: str, keys: Range) -> ScanObjects:
        """Takes the listing through the seam, and then each further right as a request for all keys of the prefix."""
        access, prefix = self._access, keys.prefix
        try:
            async with access.passing(
                Right.LIST_VERSIONS if self._versions else Right.LIST_OBJECTS, bucket, prefix
            ) as it:
                at = await self._visit(bucket, prefix)
                away = await begin_listing(self._context, access.caller, at.row, prefix, "", deadline=self._deadline())
                require_listable(away)
        except (PermissionDenied, Conflict) as error:
            advice = f"add bucket <> '{bucket}', or narrow the keys with starts_with(key, ...)"
            raise _advised(error, f"cannot list the objects in {bucket}/{prefix}", advice) from error
        self._requests = [it]
        for right in self._guarded:
            try:
                async with access.passing(right, bucket, prefix, audit=it.audit) as further:
                    self._requests.append(further)
            except PermissionDenied as error:
                raise self._unreadable(error, right, f"{bucket}/{prefix}") from error
        return ScanObjects(
            bucket=bucket,
            first=keys.first,
            end=keys.end,
            facts=self._facts,
            versions=self._versions,
            secret=_NEEDS_THE_KEY,
            limit=FIRST_PAGE_ROWS,
        )

    async def _visit(self, bucket: str, prefix: str) -> BucketAccess:
        at = await visit(self._context, self._access.caller, bucket, deadline=self._deadline())
        # All three are said, so that no parameter of the query's own request passes for one of a listing.
        said = {"s3:prefix": (prefix,), "s3:delimiter": (), "s3:max-keys": ()}
        at.require(Action.LIST_BUCKET_VERSIONS if self._versions else Action.LIST_BUCKET, said=said)
        return at

    async def _page(self, query: ScanObjects, prefix: str) -> tuple[ObjectColumns, ScanObjects | None]:
        """Judges again, for a policy may change or a grant may end while a long scan runs."""
        for request in self._requests:
            await self._access.check_again(request)
        at = await self._visit(query.bucket, prefix)
        judged = at.rules is not None and bool(self._guarded)
        try:
            async with self._throttle.turn(PAGE_BYTES, query=id(self._access)) as allowed:
                limit = min(query.limit, ROWS_MAX * allowed // PAGE_BYTES)
                query = replace(query, facts=self._facts + (_JUDGED_BY if judged else ()), limit=limit)
                page, following = await next_page(self._context.meta, query, deadline=self._deadline())
        except VersionRefused as error:
            raise upgrade_under_way() from error
        if judged and page.rows and (refused := await in_turns(self._first_refusal(at, page))):
            right, key, denial = refused
            try:
                async with self._access.passing(right, query.bucket, key):
                    raise denial
            except PermissionDenied as error:
                raise self._unreadable(error, right, f"{query.bucket}/{key}") from error
        return page, following

    def _first_refusal(self, at: BucketAccess, page: ObjectColumns) -> Work[tuple[Right, str, PermissionDenied] | None]:
        rows = zip(*(column.split(BETWEEN) for column in page.columns[len(self._facts) :]), strict=True)
        for count, (key, version, headers) in enumerate(rows, 1):
            for right in () if headers == NULL else self._guarded:
                action, name = _ACTIONS[right], version.decode() if self._versions else ""
                decision = at.decide(action, key.decode(), decode_headers(headers), version=name)
                if not decision.allowed:
                    return right, key.decode(), PermissionDenied("objects.access_denied", f"{action.label}: {decision}")
            if count % ROWS_A_PIECE == 0:
                yield
        return None

    def _written(self, bucket: str, page: ObjectColumns) -> bytes:
        found = dict(zip(self._facts, page.columns, strict=False))
        for sealing, mode in _MODES.items() if ObjectFact.SEALING in found else ():
            written = f"[{sealing.hex().upper()}]".encode()
            found[ObjectFact.SEALING] = found[ObjectFact.SEALING].replace(written, mode.value.encode())
        columns = (bucket.encode() if name == "bucket" else found[_FACTS[name]] for name in self._scan.columns)
        return join_page(page.rows, columns)

    def _unreadable(self, error: DwError, right: Right, where: str) -> DwError:
        names = ", ".join(self._guarded[right])
        return _advised(error, f"cannot read {names} of {where}", "select other columns, or filter by bucket and key")

    def _deadline(self) -> float:
        return self._context.clock.monotonic() + CALL_SECONDS


def _keys_of(case: Case) -> Ranges:
    """A key whose first folder is `prefix` begins with it."""
    keys, prefixes = case.get("key", ALL), case.get("prefix", ALL)
    if all(one.is_point for one in prefixes):
        return common(keys, united(beginning(one.first) for one in prefixes))
    return keys


def _advised(error: DwError, what: str, advice: str) -> DwError:
    hint = f"{advice}; or {error.hint}" if error.hint else advice
    return type(error)(error.code, f"{what}: {error.message}", hint=hint)
