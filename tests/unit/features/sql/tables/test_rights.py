"""What scans give to whom, over the real object service and seam. The requests are those of a hostile worker."""

import json
from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.context import OPERATOR
from dwd.base.errors import Busy, DwError, PermissionDenied
from dwd.features.sql.core.pages import BETWEEN, NULL, split_page
from dwd.features.sql.core.ranges import prefix_range
from dwd.features.sql.core.scans import Scan, encode_scan
from dwd.features.sql.files.throttle import ReadThrottle
from dwd.features.sql.ports import Requester
from dwd.features.sql.tables.system_tables import SystemTables, operator_tables
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.core.control.rows import Role, TokenScope
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Audit, Effect, Interface, Request
from dwd.objects.access.facts import RequestFacts
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import Caller, ObjectHeaders
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.objects.bodies import BytesBody

OWNER, GUEST = (Caller(user=name, access_key="K", admin=False) for name in ("u", "guest"))
KEYS = ("team/a", "team/b", "zone")


class Bench:
    """The user `u` owns the bucket `bkt`. `seen` are the requests that passed the seam."""

    def __init__(self, node: ObjectNode) -> None:
        self.node, self.middleware = node, Middleware()
        self.seen: list[Request] = []
        self.middleware.observers.append(self.seen.append)

    async def allow(self, *statements: dict[str, Any]) -> None:
        usual = {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam:::user/guest"}, "Resource": "arn:aws:s3:::bkt"}
        document = {"Version": "2012-10-17", "Statement": [usual | one for one in statements]}
        await self.node.service.access.set_policy(OWNER, "bkt", json.dumps(document).encode(), deadline=soon())

    def pages(self, who: Caller | Role, scan: Scan, scopes: tuple[TokenScope, ...] = ()) -> AsyncIterator[bytes]:
        role, caller = (who, OPERATOR) if isinstance(who, Role) else (None, who)
        request = Request(door=Interface.REST, who="token/t" if role else f"user/{caller.user}")
        requester = Requester(request=request, caller=caller, role=role, confirm=_confirmed, scopes=scopes)
        context: Any = SimpleNamespace(meta=self.node.meta, regions=SimpleNamespace(objects=self.node.context))
        context.middleware = self.middleware
        return SystemTables(context, ReadThrottle(self.middleware, CLOCK), requester).scan(encode_scan(scan))

    async def cells(self, who: Caller | Role, scan: Scan, scopes: tuple[TokenScope, ...] = ()) -> list[str | None]:
        """Returns the last column."""
        columns = [split_page(page)[1][-1] async for page in self.pages(who, scan, scopes)]
        return [
            None if cell == NULL else cell.decode(errors="replace") for one in columns for cell in one.split(BETWEEN)
        ]


async def _confirmed() -> None:
    pass


def of_objects(*columns: str, prefix: str = "", table: str = "objects") -> Scan:
    keys = {"key": (prefix_range(prefix.encode()),)}
    return Scan(table=table, columns=(*columns, "key"), filter=(keys,), named=("bkt", "missing"))


@pytest.fixture
async def bench(tmp_path: Path) -> AsyncIterator[Bench]:
    async with object_node(tmp_path, shards=2) as node:
        await node.meta.control(CreateUser(name="guest"), deadline=soon())
        await node.service.create_bucket(OWNER, "bkt", deadline=soon())
        for key in KEYS:
            headers = ObjectHeaders(tags={"open": "yes" if key == "team/a" else "no"})
            await node.service.put(OWNER, "bkt", key, BytesBody(b"x"), headers=headers, deadline=soon())
        yield Bench(node)


async def test_user_has_their_own_buckets_and_those_that_they_name_and_may_list(bench: Bench) -> None:
    unnamed = replace(of_objects(), named=())
    assert await bench.cells(OWNER, unnamed) == list(KEYS)
    assert await bench.cells(GUEST, unnamed) == await bench.cells(GUEST, Scan(table="buckets", columns=("name",))) == []
    with pytest.raises(PermissionDenied, match="cannot list the objects in bkt/"):
        await bench.cells(GUEST, of_objects())

    await bench.allow({"Action": "s3:ListBucket"})

    assert await bench.cells(GUEST, of_objects("size", "etag", "modified", "storage_class")) == list(KEYS)
    for column in ("content_type", "metadata", "tags", "checksum", "encryption", "version"):
        with pytest.raises(PermissionDenied, match=f"cannot read {column} of bkt/team/a"):
            await bench.cells(GUEST, of_objects(column))
    with pytest.raises(PermissionDenied, match="ListBucketVersions"):
        await bench.cells(GUEST, of_objects(table="object_versions"))


async def test_listing_is_judged_by_the_prefix_of_its_range_and_by_nothing_that_the_caller_says(bench: Bench) -> None:
    await bench.allow(
        {"Action": "s3:ListBucket", "Condition": {"StringLike": {"s3:prefix": "team/*"}}},
        {"Action": "s3:ListBucket", "Condition": {"StringEquals": {"s3:delimiter": "/"}}},
    )
    liar = replace(GUEST, facts=RequestFacts(query={"prefix": "team/", "delimiter": "/"}))
    wider = prefix_range(b"team/")._replace(end=b"z")

    assert await bench.cells(GUEST, of_objects(prefix="team/")) == ["team/a", "team/b"]
    for scan in (of_objects(), of_objects(prefix="team"), replace(of_objects(), filter=({"key": (wider,)},))):
        with pytest.raises(PermissionDenied):
            await bench.cells(liar, scan)


async def test_scan_is_refused_at_the_first_object_whose_columns_may_not_be_read(bench: Bench) -> None:
    condition = {"StringEquals": {"s3:ExistingObjectTag/open": "yes"}}
    await bench.allow(
        {"Action": "s3:ListBucket"},
        {"Action": "s3:GetObject", "Resource": "arn:aws:s3:::bkt/*", "Condition": condition},
    )

    assert await bench.cells(GUEST, of_objects("metadata", prefix="team/a")) == ["team/a"]
    with pytest.raises(PermissionDenied, match="GetObjectTagging"):
        await bench.cells(GUEST, of_objects("tags", prefix="team/a"))
    with pytest.raises(PermissionDenied, match="bkt/team/b"):
        await bench.cells(GUEST, of_objects("metadata"))
    assert (bench.seen[-1].key, bench.seen[-1].refused) == ("team/b", True)


async def test_scan_ends_when_its_right_is_taken_away_between_two_pages(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.features.sql.tables.objects.FIRST_PAGE_ROWS", 1)
    await bench.allow({"Action": "s3:ListBucket"})
    pages = bench.pages(GUEST, of_objects())
    await anext(pages)

    await bench.allow({"Action": "s3:GetBucketTagging"})

    with pytest.raises(PermissionDenied):
        await anext(pages)


async def test_headers_stay_hidden_under_a_customers_key(bench: Bench) -> None:
    sealed = Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=bytes(32))
    put = partial(bench.node.service.put, OWNER, "bkt", "sealed", BytesBody(b"x"), deadline=soon())
    await put(headers=ObjectHeaders(content_type="a/b"), encryption=sealed)
    scan = of_objects(prefix="sealed")

    assert await bench.cells(OWNER, replace(scan, columns=("encryption",))) == ["customer-key"]
    assert await bench.cells(OWNER, replace(scan, columns=("content_type",))) == [None]


async def test_token_reaches_only_its_scopes(bench: Bench) -> None:
    team, elsewhere = (TokenScope(bucket="bkt", prefix="team/"),), (TokenScope(bucket="else"),)

    assert await bench.cells(OWNER, replace(of_objects(prefix="team/"), named=("bkt",)), team) == ["team/a", "team/b"]
    assert await bench.cells(OWNER, replace(of_objects(), named=()), elsewhere) == []
    for scopes in (team, elsewhere):
        with pytest.raises(PermissionDenied, match="the token is not allowed to"):
            await bench.cells(OWNER, of_objects(), scopes)


async def test_token_does_not_learn_whether_a_bucket_outside_its_scopes_exists(bench: Bench) -> None:
    for name in ("bkt", "missing"):
        with pytest.raises(PermissionDenied, match="the token is not allowed to"):
            await bench.cells(OWNER, replace(of_objects(), named=(name,)), (TokenScope(bucket="else"),))


async def test_each_range_passes_the_seam_and_headers_are_audited_as_strictly_as_the_listing(bench: Bench) -> None:
    bench.middleware.demands.append(lambda request: Audit.STRICT if request.effect is Effect.LIST else Audit.OFF)

    await bench.cells(OWNER, of_objects("metadata", prefix="team/"))

    assert [(one.action, one.effect, one.bucket, one.key, one.audit) for one in bench.seen] == [
        ("sql:ListObjects", Effect.LIST, "bkt", "team/", Audit.STRICT),
        ("sql:HeadObjects", Effect.READ, "bkt", "team/", Audit.STRICT),
    ]


async def test_roles_decide_tables_and_columns(bench: Bench) -> None:
    assert await bench.cells(Role.AUDITOR, of_objects("metadata")) == list(KEYS)
    assert await bench.cells(Role.BACKUP, of_objects("tags")) == list(KEYS)
    assert await bench.cells(Role.AUDITOR, Scan(table="buckets", columns=("object_count",))) == ["3"]
    for who, scan in ((Role.AUDITOR, of_objects("tags")), (OWNER, Scan(table="buckets", columns=("size",)))):
        with pytest.raises(DwError, match="invalid scan"):
            await bench.cells(who, scan)
    for table in operator_tables():
        with pytest.raises(PermissionDenied, match="only operators"):
            await bench.cells(
                replace(OWNER, admin=True), Scan(table=table, columns=("name" if table == "slo" else "time",))
            )
    for role in set(Role) - {Role.ADMIN, Role.AUDITOR}:
        with pytest.raises(PermissionDenied, match="is not allowed to read the table audit"):
            await bench.cells(role, Scan(table="audit", columns=("who",)))
        assert (bench.seen[-1].effect, bench.seen[-1].refused) == (Effect.INSPECT, True)


@pytest.mark.parametrize("effect", [Effect.LIST, Effect.READ])
async def test_scan_ends_with_its_grant(bench: Bench, monkeypatch: pytest.MonkeyPatch, effect: Effect) -> None:
    def slowed(_request: Request) -> None:
        raise Busy("test.slowed", "that alone ends no scan")

    def ended(request: Request) -> None:
        if request.effect is effect:
            raise PermissionDenied("test.grant", "the grant has ended")

    monkeypatch.setattr("dwd.features.sql.tables.objects.FIRST_PAGE_ROWS", 1)
    pages = bench.pages(OWNER, of_objects("tags"))
    await anext(pages)
    bench.middleware.checks += [slowed, ended]
    with pytest.raises(PermissionDenied, match="has ended"):
        await anext(pages)
