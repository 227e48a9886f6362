"""The trail gets a new key, and begins again after all its replicas were lost."""

from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import Conflict, Corrupt
from dwd.base.formats.audit.verifier import Broken, verify
from dwd.base.ids import AUDIT_GROUP
from dwd.features.audit.recording.bootstrap import Restart
from dwd.features.audit.retention.anchors.ports import AnchorKind, AnchorRow
from dwd.features.audit.retention.anchors.registry import Anchors
from dwd.features.audit.retention.full_log import FullLog
from tests.support.fakes.audit_nodes import AuditNode, act, audit_nodes
from tests.support.fakes.audit_retention_node import UNUSED, exported
from tests.support.fakes.meta_nodes import CLOCK


async def rooted(node: AuditNode) -> None:
    await node.recorder.record(act())
    await node.reader.root_now()


async def test_new_key_verifies_the_whole_trail_and_the_former_signs_no_later_root(tmp_path: Path) -> None:
    async with audit_nodes(tmp_path, 2, holders=1) as (voter, other):
        await rooted(voter)
        stolen, digest = voter.keys.cached_key(), (await other.reader.roots(1, 1))[0].digest
        for _ in range(2):
            await voter.reader.rotate_key()
            await rooted(other)
        await other.reader.head(fresh=True)
        roots = await other.reader.roots(1, 9)
        data = await exported(FullLog(cluster=roots[0].cluster, reader=other.reader, archive=UNUSED, clock=CLOCK))
        assert verify([data], await other.reader.public_key(), [(1, digest)]).roots == 3
        with pytest.raises(Broken, match="SignatureInvalid"):
            verify([data], stolen.public)
        assert other.reader.tag_secret() == stolen.tag_secret
        voter.sql("UPDATE roots SET signature = ? WHERE number = 2", stolen.private.sign(roots[1].message))
        with pytest.raises(Corrupt, match="root 2 has an invalid signature"):
            await other.reader.roots(1, 9)


async def test_leader_finishes_a_rotation_that_was_cut_off(tmp_path: Path) -> None:
    async with audit_nodes(tmp_path, 1) as (node,):
        await rooted(node)
        await node.keys.rotate()
        assert len(await node.reader.roots(1, 9)) == 1
        await node.root_signer.work()
        assert [one.last_root for one in node.reader.former_keys()] == [1]


async def test_restarted_trail_begins_with_the_note_and_is_anchored_from_root_1(tmp_path: Path) -> None:
    async with audit_nodes(tmp_path, 1) as (node,):
        meta, note = node.node.client, act(action="audit:TrailRestarted")
        anchors = Anchors(meta=meta, reader=node.reader, clock=CLOCK, opened=UNUSED)
        row = AnchorRow(kind=AnchorKind.REGION, place="us", anchored=7)
        await anchors._records.put("far", row)
        await rooted(node)
        key, restart = await node.reader.public_key(), Restart(meta=meta, clock=CLOCK)
        founded = await restart.find_group_record()
        assert founded is not None
        await node.node.host.drop_replica(AUDIT_GROUP)
        await restart.request_restart(founded, node.node.id, note)
        node.recorder.note(act(5))
        await node.founder.work()
        root = await node.reader.root_now()
        assert root is not None
        assert (root.number, root.is_signed_by(key), restart.count()) == (1, True, 1)
        assert [record.act for record in await node.reader.read(1, 9)] == [note, act(5)]
        assert [kept.value for kept in anchors.list_cached_anchors()] == [replace(row, anchored=0, restarts=1)]
        with pytest.raises(Conflict):
            await restart.request_restart(founded, node.node.id, note)
