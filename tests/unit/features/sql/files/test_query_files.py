"""Finding and reading the files of a query: rights, records, pinned versions, bounds and yielding."""

import asyncio
from dataclasses import replace

import pytest

from dwd.base.errors import Conflict, Corrupt, InvalidArgument, NotFound, PermissionDenied, Unavailable
from dwd.base.limits import BLOCK_BYTES
from dwd.features.sql.files import query_files, range_cache, throttle
from dwd.features.sql.files.query_files import JUDGED_SECONDS
from dwd.features.sql.files.throttle import SMALL_PIECE_BYTES
from dwd.meta.core.control.rows import Role, ScopeAccess, TokenScope
from dwd.net.middleware.request import Audit, Effect, Interface, Request
from dwd.objects import read
from dwd.objects.access.facts import RequestFacts
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import CompletedPart, ObjectHeaders
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.waiting import until
from tests.support.objects.bodies import ADMIN, BytesBody, pattern
from tests.unit.features.sql.files.conftest import OWNER, Lake, operator, user

LARGE = pattern(2 * BLOCK_BYTES + 1_000)


async def test_ranges_are_exact_and_cost_no_more_than_their_bytes(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(read, "BLOCKS_PER_LOOK", 2)  # the last block is beyond the first look
    service, place = lake.node.service, (ADMIN, "bkt", "large")
    upload = (
        await service.create_upload(*place, headers=ObjectHeaders(), checksum_kind=None, deadline=soon())
    ).upload_id
    part = await service.put_part(*place, upload, 1, BytesBody(LARGE), deadline=soon())
    await service.complete_upload(*place, upload, [CompletedPart(number=1, etag=part.etag)], deadline=soon())
    await lake.put("small", b"0123456789")
    files = lake.files()
    assert [(one.path, one.size) for one in await files.find("bkt/*")] == [("bkt/large", len(LARGE)), ("bkt/small", 10)]
    ranges = [(0, 10), (BLOCK_BYTES - 5, 10), (BLOCK_BYTES, 7), (2 * BLOCK_BYTES - 1, 3), (len(LARGE) - 4, 99)]
    read_at_once = await asyncio.gather(*(files.read("bkt/large", *one) for one in ranges))
    assert read_at_once == [LARGE[offset : offset + length] for offset, length in ranges]
    assert sum(length for _, _, length in lake.node.shelf.reads) == sum(map(len, read_at_once))
    assert [await files.read("bkt/small", *one) for one in ((2, 3), (10, 1), (99, 1))] == [b"234", b"", b""]


async def test_listing_and_each_file_that_is_read_are_one_request_each(lake: Lake) -> None:
    await lake.put("d/read", b"abc")
    await lake.put("d/unread")
    files = lake.files()
    await files.find("bkt/d/*")
    await asyncio.gather(*(files.read("bkt/d/read", offset, 1) for offset in range(3)))
    lake.clock.now += JUDGED_SECONDS
    await files.read("bkt/d/read", 0, 1)
    assert [(one.action, one.effect, one.key, one.size) for one in lake.told] == [
        ("sql:ListFiles", Effect.LIST, "d/", 0),
        ("sql:ReadFile", Effect.READ, "d/read", 3),
    ]
    assert {(one.id, one.bucket, one.headers["x-dwd-purpose"]) for one in lake.told} == {("q1", "bkt", "legal")}
    assert lake.rated == [ADMIN.user] * 2


class SilentTrail:
    async def begin(self, request: Request) -> None:
        raise AssertionError(request)

    async def conclude(self, request: Request) -> None:
        raise Unavailable("audit.unavailable", f"{request.action} cannot be recorded")


async def test_nothing_is_read_or_listed_when_a_strict_record_cannot_be_made(lake: Lake) -> None:
    await lake.put("large", LARGE[:200_000])
    files = lake.files()
    await files.find("bkt/*")
    lake.middleware.witness = SilentTrail()
    lake.middleware.demands.append(lambda _: Audit.STRICT)
    for _ in range(2):
        with pytest.raises(Unavailable, match="sql:ReadFile"):
            await files.read("bkt/large", 0, 10)
    with pytest.raises(Unavailable, match="sql:ListFiles"):
        await files.find("bkt/l*")
    assert not lake.node.shelf.reads


async def test_policy_decides_what_is_listed_and_read(lake: Lake) -> None:
    for key in ("open/a", "open/secret", "closed/a"):
        await lake.put(key)
    await lake.allow_ann(get="*/a", prefix="open/*")
    ann = user("ann")
    forged = replace(ann, caller=replace(ann.caller, facts=RequestFacts(query={"prefix": "open/"})))
    files = lake.files(forged)
    assert len(await files.find("bkt/open/*")) == 2
    assert await files.read("bkt/open/a", 0, 1) == b"x"
    with pytest.raises(PermissionDenied, match="bkt/open/secret"):
        await files.read("bkt/open/secret", 0, 1)
    for hidden in ("bkt/closed/*", "bkt/*/a", "bkt/missing"):
        with pytest.raises(PermissionDenied):
            await files.find(hidden)
    with pytest.raises(PermissionDenied, match="none of its patterns"):
        await files.read("bkt/closed/a", 0, 1)
    assert len(await files.find("bkt/closed/a")) == 1, "a whole key needs no right to list"
    assert sum(one.refused for one in lake.told) == 4


async def test_roles_and_scopes_of_tokens_hold(lake: Lake) -> None:
    await lake.put("a/k")
    await lake.put("b/k")
    auditor = lake.files(operator(Role.AUDITOR))
    await auditor.find("bkt/a/*")
    with pytest.raises(PermissionDenied):
        await auditor.read("bkt/a/k", 0, 1)
    confined = lake.files(replace(OWNER, scopes=(TokenScope(bucket="bkt", prefix="a/", access=ScopeAccess.READ),)))
    await confined.find("bkt/a/k")
    for outside in ("bkt/b/k", "bkt/*/k"):
        with pytest.raises(PermissionDenied):
            await confined.find(outside)


def _locked_out(request: Request) -> None:
    raise PermissionDenied("security.locked_out", f"{request.who} is locked out")


@pytest.mark.parametrize("by_the_seam", [False, True])
async def test_reading_stops_when_a_right_is_withdrawn(lake: Lake, by_the_seam: bool) -> None:
    await lake.put("k")
    await lake.allow_ann(get="k")
    files = lake.files(user("ann"))
    await files.find("bkt/k")
    if by_the_seam:
        lake.middleware.checks.append(_locked_out)
    else:
        await lake.allow_ann()
    lake.clock.now += JUDGED_SECONDS
    with pytest.raises(PermissionDenied):
        await files.read("bkt/k", 0, 1)
    assert [one.refused for one in lake.told] == [False, True]


async def test_file_is_the_old_one_or_an_error_when_it_changes(lake: Lake) -> None:
    old, keys = b"o" * 100_000, ("open", "unopened", "deleted", "collected")
    for key in keys:
        await lake.put(key, old)
    files = lake.files()
    await files.find("bkt/*")
    await files.read("bkt/open", 0, 1)
    await files.read("bkt/collected", 0, 1)
    for key in keys:
        await lake.put(key, b"n" * len(old))
    await lake.node.service.delete(ADMIN, "bkt", "deleted", deadline=soon())
    assert await files.read("bkt/open", 1, 3) == b"ooo"
    lake.node.shelf.held.clear()
    for key in ("unopened", "unopened", "deleted", "collected"):
        with pytest.raises(Conflict, match="file_changed"):
            await files.read(f"bkt/{key}", 0, 1)
    again = lake.files()
    await again.find("bkt/open")
    with pytest.raises(Corrupt):
        await again.read("bkt/open", 0, 1)


async def test_query_is_bounded_in_files_keys_and_open_readers(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> None:
    for key in ("a1", "a2", "a3", "deep/1", "deep/2", "deep/3"):
        await lake.put(key)
    for name, most in {"FILES_MAX": 3, "LISTED_MAX": 8, "OPEN_MAX": 2}.items():
        monkeypatch.setattr(query_files, name, most)
    files = lake.files()
    for one in (await files.find("bkt/*")) * 2:  # the folder counts as one key, and so does each kind of log
        assert await files.read(one.path, 0, 1) == b"x"
    assert (len(files._open), len(lake.told)) == (2, 4)
    with pytest.raises(InvalidArgument, match="at most 3 files"):
        await files.find("bkt/deep/1")
    monkeypatch.setattr(query_files, "LISTED_MAX", 5)
    with pytest.raises(InvalidArgument, match="more than 5 keys"):
        await lake.files().find("bkt/**/none")
    with pytest.raises(NotFound, match="no_files"):
        await lake.files().find("bkt/none*")
    with pytest.raises(NotFound) as folder:
        await lake.files().find("bkt/deep/")
    assert "**" in folder.value.hint


async def test_recent_range_is_given_only_of_the_same_version_to_who_may_read_it(lake: Lake) -> None:
    size, lake.cache_bytes = 100_000, 250_000

    async def fetches(key: str, expected: bytes = b"o") -> bool:
        files, before = lake.files(), len(lake.node.shelf.reads)
        await files.find("bkt/*")
        assert await files.read(f"bkt/{key}", 0, size) == expected * size
        return len(lake.node.shelf.reads) > before

    for key in "abc":
        await lake.put(key, b"o" * size)
    assert [await fetches(key) for key in "abacab"] == [True, True, False, True, False, True]
    assert sum(one.effect is Effect.READ for one in lake.told) == 6
    auditor = lake.files(operator(Role.AUDITOR))
    await auditor.find("bkt/*")
    with pytest.raises(PermissionDenied):
        await auditor.read("bkt/b", 0, size)
    await lake.put("b", b"n" * size)
    assert await fetches("b", b"n")


async def test_recent_ranges_go_by_themselves_when_unused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(range_cache, "UNUSED_SECONDS", 0.01)
    clock = ManualClock()
    ranges = range_cache.RangeCache(clock, lambda: 10_000)
    ranges.put("range", b"x")
    assert ranges.get("range") == b"x"
    clock.advance(1)
    await until(lambda: ranges.get("range") is None)


async def test_error_is_clear_when_an_object_needs_a_customers_key(lake: Lake) -> None:
    await lake.put("k", encryption=Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=bytes(32)))
    with pytest.raises(InvalidArgument, match="bkt/k is encrypted with a customer-provided key"):
        await lake.files().find("bkt/k")


async def test_query_waits_when_its_user_is_over_the_rate(lake: Lake) -> None:
    await lake.put("k")
    lake.slow_downs = 2
    await lake.files().find("bkt/k")
    assert len(lake.rated) == 3


async def test_queries_read_one_small_piece_at_a_time_while_clients_are_served(lake: Lake) -> None:
    await lake.put("large", LARGE[:BLOCK_BYTES])
    shelf, one, other, length = lake.node.shelf, lake.files(), lake.files(), 2 * SMALL_PIECE_BYTES
    for files in (one, other):
        await files.find("bkt/large")
        await files.read("bkt/large", 0, length)
    assert [size for _, _, size in shelf.reads] == [length] * 2, "queries do not yield to each other"
    lake.middleware.finish(Request(door=Interface.S3, action="GetObject", effect=Effect.READ))
    shelf.reads.clear()
    shelf.read_gate = asyncio.Event()
    reading = asyncio.gather(one.read("bkt/large", 0, length), other.read("bkt/large", 1, length))
    await until(lambda: shelf.reads and lake.throttle._room.waiter_count)
    shelf.read_gate.set()
    assert await reading == [LARGE[:length], LARGE[1 : length + 1]]
    assert [size for _, _, size in shelf.reads] == [SMALL_PIECE_BYTES] * 4
    lake.clock.now += 2 * throttle.AHEAD_SECONDS_MAX
    lake.middleware.finish(Request(door=Interface.S3, action="GetObject", effect=Effect.READ))
    assert lake.middleware.observers == [lake.told.append], "nothing watches requests once queries have stopped"


@pytest.mark.parametrize("left", [{"get": "open/*"}, {"prefix": "open/*"}])
async def test_accesses_of_a_kept_result_are_refused_once_a_right_is_withdrawn(lake: Lake, left: dict) -> None:
    await lake.put("open/k")
    await lake.allow_ann(get="open/*", prefix="open/*")
    ann = user("ann", accesses={})
    files = lake.files(ann)
    await files.read((await files.find("bkt/open/*"))[0].path, 0, 1)

    async def judge() -> None:
        for one in ann.accesses.values():
            await one()

    await judge()
    await lake.allow_ann(**left)
    with pytest.raises(PermissionDenied):
        await judge()


async def test_cache_counts_the_buffer_that_a_view_keeps_alive():
    block = memoryview(bytes(range(250)) * 40)
    small, large = range_cache.join_pieces([block[:100]]), range_cache.join_pieces([block[:8_000]])
    assert (small, type(small)) == (block[:100], bytes)
    assert large.obj is block.obj
    ranges = range_cache.RangeCache(ManualClock(), lambda: 9_000 + range_cache.ENTRY_BYTES)
    ranges.put("large", large)
    assert ranges.get("large") is None


async def test_cache_counts_a_replaced_range_at_its_new_size():
    block = memoryview(bytes(10_000))
    ranges = range_cache.RangeCache(ManualClock(), lambda: 9_000 + range_cache.ENTRY_BYTES)
    ranges.put("range", bytes(block[:8_000]))
    ranges.put("range", block[:8_000])
    assert ranges.get("range") is None
    ranges.put("other", bytes(9_001))
    assert ranges.get("other") is None
