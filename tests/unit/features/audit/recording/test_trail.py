"""The trail over real groups: what is recorded on any node is read on any node, and no edited row is."""

from collections.abc import AsyncIterator
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest

from dwd.base.errors import Corrupt, InvalidArgument, InvariantViolation, NotFound, Unavailable
from dwd.base.formats.audit.events import Outcome, encode_event
from dwd.base.formats.audit.records import GENESIS, Record, build_chained_record
from dwd.base.ids import AUDIT_GROUP
from dwd.features.audit.recording.bootstrap import KEY_KIND, BootstrapState
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.recording.ports import AuditReader
from dwd.meta.core.audit.chunks import join_events
from dwd.meta.records import Records
from tests.support.fakes.audit_nodes import AuditNode, act, audit_nodes, raise_control, settled
from tests.support.fakes.manual_clock import EPOCH_MS
from tests.support.fakes.memory_audit_log import MemoryAuditLog, tree_root
from tests.support.fakes.meta_nodes import CLOCK, add_node, soon
from tests.support.fakes.waiting import until

ACTS = [
    act(
        number,
        user=f"user{number % 7}",
        bucket="rare" if number == 555 else "user1",
        address=f"10.0.0.{number % 3}",
        request_id=f"r{number}",
        outcome=Outcome.REFUSED if number % 100 == 0 else Outcome.OK,
    )
    for number in range(700)
]
QUERIES = (
    Query(),
    Query(user="user1"),
    Query(user="user"),
    Query(bucket="rare"),
    Query(request_id="r69"),
    Query(outcome="refused", address="10.0.0.1", action="s3:PutObject"),
    Query(since_ms=EPOCH_MS + 250, until_ms=EPOCH_MS + 300),
    Query(target_prefix="key-6", kind="write"),
    Query(user="\ud800"),
)


@pytest.fixture
async def nodes(tmp_path: Path) -> AsyncIterator[list[AuditNode]]:
    """The last of the four has no replica."""
    async with audit_nodes(tmp_path, 4, holders=3) as made:
        yield made


async def pages(reader: AuditReader, query: Query, limit: int) -> list[int]:
    found, cursor = list[int](), 0
    while True:
        page = await reader.query(query, cursor=cursor, limit=limit)
        assert len(page.records) <= limit
        found += [record.sequence for record in page.records]
        if not (cursor := page.cursor):
            return found


def forge(node: AuditNode, record: Record, user: str) -> None:
    """Rewrites the newest record, which is a chunk of its own, so that the replica's chain is whole again."""
    body = encode_event(replace(record.act, user=user))
    node.sql("UPDATE chunks SET acts = ? WHERE first = ?", join_events([body]), record.sequence)
    node.sql(
        "UPDATE trail SET hash = ?",
        build_chained_record(record.sequence, record.stamp, record.node, record.previous, body).hash,
    )


async def test_acts_of_all_nodes_form_one_chain_under_signed_roots(nodes: list[AuditNode]) -> None:
    outsider = nodes[-1].reader
    assert await outsider.root_now() is None
    for number, one in enumerate(nodes):
        await one.recorder.record(act(number))
    first = await outsider.root_now()
    nodes[-1].recorder.note(act(4))
    second = await outsider.root_now()
    assert first is not None
    assert second is not None
    assert await outsider.root_now() == second, "no records, no root"
    records = await outsider.read(1, 100)
    assert [record.act for record in records] == [act(number) for number in range(5)]
    assert [record.node for record in records] == [1, 2, 3, 4, 4]
    assert [record.previous for record in records] == [GENESIS, *(record.hash for record in records[:-1])]
    assert all(
        one == build_chained_record(one.sequence, one.stamp, one.node, one.previous, one.body) for one in records
    )
    roots, key = await outsider.roots(1, 100), await nodes[0].reader.public_key()
    assert (roots[0].first, roots[-1]) == (1, second)
    assert all((after.first, after.previous) == (root.last + 1, root.digest) for root, after in pairwise(roots))
    for root in roots:
        assert root.is_signed_by(key)
        assert root.tree == tree_root(record.hash for record in records[root.first - 1 : root.last])
    assert (await outsider.root_of(4), await outsider.root_of(6)) == (first, None)
    with pytest.raises(InvariantViolation):
        await outsider.sign(second.message)


async def test_queries_and_trimming_do_what_the_fake_does(nodes: list[AuditNode]) -> None:
    fake, real = MemoryAuditLog(), nodes[-1]
    for part in (ACTS[:300], ACTS[300:]):
        for one in part:
            fake.note(one)
            real.recorder.note(one)
        await fake.root_now()
        await real.reader.root_now()
    for trimmed in (False, True):
        for query in (*QUERIES, *(replace(one, newest_first=True) for one in QUERIES)):
            assert await pages(real.reader, query, 97) == await pages(fake, query, 97), query
        if not trimmed:
            root = await real.reader.root_of(300)
            assert root is not None
            await real.reader.trim(root.number)
            await fake.trim(1)
    for reader in (fake, real.reader):
        assert (await reader.head()).first == 301
        assert [record.act for record in await reader.read(333, 2)] == ACTS[332:334]
        assert await reader.read(701, 5) == ()
        assert await reader.root_of(1) is not None
        with pytest.raises(NotFound, match=r"audit\.trimmed"):
            await reader.read(300, 5)
        with pytest.raises(InvalidArgument, match=r"audit\.no_such_root"):
            await reader.trim(99)
    with pytest.raises(InvalidArgument, match=r"audit\.bad_query"):
        await real.reader.query(Query(since_ms=-1))


async def test_edited_replica_is_outvoted_and_reported_and_two_that_differ_are_refused(nodes: list[AuditNode]) -> None:
    for number in range(3):
        await nodes[0].recorder.record(act(number, user="mallory"))
    await settled(nodes)
    true = await nodes[0].reader.read(1, 10)
    assert not nodes[0].suspected
    forge(nodes[0], true[-1], "alice")
    assert await nodes[0].reader.read(1, 10) == true
    assert nodes[0].suspected == {1, 2, 3}
    nodes[0].sql("UPDATE spans SET terms = x''")
    assert (await nodes[0].reader.query(Query(user="mallory"))).records == true, "nor can it hide records"
    assert (await nodes[0].reader.head(fresh=True)).hash == true[-1].hash
    nodes[0].sql("DELETE FROM chunks WHERE first = 3")
    nodes[0].sql("UPDATE trail SET last = 2, hash = ?", true[1].hash)
    assert (await nodes[0].reader.query(Query())).records == true, "nor cut the end off"
    nodes[1].sql("DELETE FROM chunks WHERE first = 2")
    with pytest.raises(Corrupt, match=r"audit\.chain_broken"):
        await nodes[-1].reader.query(Query(user="mallory"))


async def test_only_replica_refuses_edited_records_and_roots(tmp_path: Path) -> None:
    async with audit_nodes(tmp_path, 1) as (node,):
        for number in range(3):
            await node.recorder.record(act(number))
        await node.reader.root_now()
        node.sql("UPDATE chunks SET node = 9 WHERE first = 1")
        node.sql("UPDATE roots SET tree = zeroblob(32)")
        for reading in (node.reader.read(1, 1), node.reader.query(Query()), node.reader.roots(1, 1)):
            with pytest.raises(Corrupt, match=r"audit\.chain_broken"):
                await reading
        assert node.suspected == {1}
        assert len(await node.reader.read(2, 10)) == 2


async def test_hour_gets_its_root_when_it_is_over_and_an_empty_one_costs_nothing(tmp_path: Path) -> None:
    async with audit_nodes(tmp_path, 1) as (node,):
        await node.recorder.record(act())
        node.clock.ahead_ms = -3_600_000
        await node.root_signer.work()
        assert (await node.reader.head()).roots == 0
        node.clock.ahead_ms = 3_600_000
        await node.root_signer.work()
        assert (await node.reader.head()).rooted == 1
        position = node.node.client.position(AUDIT_GROUP)
        node.clock.ahead_ms *= 5
        await node.root_signer.work()
        assert node.node.client.position(AUDIT_GROUP) == position


async def test_trail_begins_with_what_was_noted_before(tmp_path: Path) -> None:
    async with audit_nodes(tmp_path, 1, founded=False) as (node,):
        await raise_control([node])
        node.recorder.note(act())
        assert not node.recorder.available()
        with pytest.raises(Unavailable, match="still being created"):
            await node.reader.head()
        await node.founder.work()
        await until(lambda: not node.recorder.status().waiting)
        assert [record.act for record in await node.reader.read(1, 5)] == [act()]
        assert node.node.client.groups()[-1] == AUDIT_GROUP


@pytest.mark.parametrize(("founder", "founded"), [(2, False), (77, True)])
async def test_founder_is_replaced_only_when_it_has_left_the_cluster(
    tmp_path: Path, founder: int, founded: bool
) -> None:
    async with audit_nodes(tmp_path, 1, founded=False) as (node,):
        client = node.node.client
        await raise_control([node])
        await client.control(add_node(2), deadline=soon())
        await Records(KEY_KIND, BootstrapState, meta=client, clock=CLOCK).put(
            "current", BootstrapState(node=founder, at_ms=0)
        )
        await node.founder.work()
        assert (AUDIT_GROUP in node.node.host.groups()) == founded
