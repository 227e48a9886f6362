"""The events of replicated and strong buckets, as one region's shard records them."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from dwd.base.crdt.clock import next_dot
from dwd.base.crdt.register import NO_DOT, Register
from dwd.base.ids import RegionId, Stamp
from dwd.base.notifications import OFFERED, Rule, encode_rules
from dwd.base.strong_buckets import Pact, PactState
from dwd.base.versions import NULL_VERSION, Versioning, draft_stamp
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.commands import DeleteObject, HoldFence, Precondition, PutObject
from dwd.meta.core.shard.outbox.commands import PeekQueue, SetSubscription
from dwd.meta.core.shard.outbox.rows import decode_details
from dwd.meta.core.shard.replication.commands import MergeRemote, SetWriteGate, ShareBucket
from dwd.meta.core.shard.replication.rows import Content
from dwd.meta.core.shard.strong.commands import DropDraft, EnactDecree
from dwd.meta.core.shard.strong.rows import Decree
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.regions.strong.core.decrees import Motion, amended
from tests.support.fakes.meta_group import Group

HERE, THERE = RegionId(1), RegionId(2)


@pytest.fixture
def shard(tmp_path: Path) -> Iterator[Group]:
    group = Group(tmp_path)
    for version in range(OLDEST + 1, NEWEST + 1):
        group.send(SetVersion(version=version))
    group.send(ShareBucket(bucket="b", created=Stamp(1), identity=1, own=HERE, peers=(THERE,)))
    rules = encode_rules([Rule(rule_id="all", form="", webhook="hook", events=tuple(OFFERED))])
    group.send(SetSubscription(bucket="b", revision=1, owner="u", rules=rules))
    yield group
    waiting = group.sql("SELECT * FROM outbox_drafts")
    group.close()
    assert waiting == []


@pytest.fixture
def strong(shard: Group) -> Group:
    pact = Pact(bucket="b", identity=1, era=1, holders=(HERE, THERE), state=PactState.ACTIVE)
    shard.send(SetWriteGate(revision=1, refusal="", pacts=(pact,)))
    return shard


def told(shard: Group) -> list[str]:
    """Returns the etag of each event, which is empty for a deletion."""
    return [
        decode_details(one.details).etag for one in shard.ask(PeekQueue(bucket="b", webhook="hook", limit=9)).events
    ]


def own(shard: Group, etag: str | None, *, if_match: tuple[str, ...] = ()) -> Motion:
    put = PutObject(bucket="b", key="k", bucket_epoch=1, size=1, etag=etag or "", inline=b"x", era=1)
    receipt = shard.send(put if etag else DeleteObject(bucket="b", key="k", bucket_epoch=1, era=1))
    return Motion(draft=draft_stamp(receipt.count), etag=etag, condition=Precondition(if_match=if_match))


def remote(shard: Group, etag: str | None, after: Stamp = NO_DOT) -> Motion:
    return Motion(draft=next_dot(after, shard.send(HoldFence()).stamp, THERE), etag=etag)


def replicate(shard: Group, decree: Decree) -> None:
    shard.send(
        MergeRemote(
            bucket="b",
            key="k",
            bucket_epoch=1,
            created=Stamp(1),
            versioning=Versioning.OFF,
            slot=NULL_VERSION,
            register=Register(dot=decree.dot, vector=decree.vector, deleted=not decree.etag),
            source=THERE,
            vouched=decree.dot,
            content=Content(size=1, etag=decree.etag, modified=decree.dot) if decree.etag else None,
            inline=b"x" if decree.etag else None,
        )
    )


def enact(shard: Group, decree: Decree) -> None:
    shard.send(EnactDecree(bucket="b", key="k", era=1, ballot=len(decree.verdicts), decree=decree))


def test_replicated_change_is_one_event_when_it_arrives_twice(shard: Group) -> None:
    decree = Decree()
    for etag in ("a", "b", None):
        decree = amended(decree, remote(shard, etag, decree.dot))
        replicate(shard, decree)
        replicate(shard, decree)
    assert told(shard) == ["a", "b", ""]


def test_chosen_writes_are_told_in_their_order_when_only_the_last_is_shown(strong: Group) -> None:
    last, decree = own(strong, "last"), Decree()
    refused = own(strong, "refused", if_match=("other",))
    for motion in (own(strong, None), own(strong, "first"), refused, own(strong, None), last):
        decree = amended(decree, motion)
    assert told(strong) == []
    enact(strong, decree)
    enact(strong, decree)
    assert told(strong) == ["first", "", "last"]


@pytest.mark.parametrize("order", [["own", "remote"], ["remote", "own"]])
def test_order_is_that_of_the_votes_when_replication_comes_before_the_verdict(strong: Group, order: list[str]) -> None:
    motions, decree = {"own": own(strong, "own"), "remote": remote(strong, "remote")}, Decree()
    for name in order:
        decree = amended(decree, motions[name])
        if name == "remote":
            replicate(strong, decree)
    enact(strong, decree)
    assert told(strong) == order


def test_replicated_write_is_told_when_the_draft_before_it_is_given_up(strong: Group) -> None:
    motion = own(strong, "own")
    replicate(strong, amended(Decree(), remote(strong, "remote")))
    strong.send(DropDraft(bucket="b", key="k", draft=motion.draft))
    assert told(strong) == ["remote"]
