"""Labels, retentions and holds outlive their bucket, a restore, and the upgrade from version 18."""

from pathlib import Path
from unittest.mock import AsyncMock

from dwd.base.formats.classification import (
    CLASSIFICATION,
    RECORDS_VERSION,
    UNCLASSIFIED,
    Classification,
    DataClass,
    Hold,
    Label,
    Retention,
    encode_classification,
)
from dwd.base.ids import CONTROL_GROUP
from dwd.features.compliance.classification.classifier import Classifier
from dwd.features.compliance.classification.core.changes import Selector
from dwd.features.compliance.enforcement.ended_protections import ACTION, EndedProtections
from dwd.meta.core.control.commands import SetBucketDocument
from dwd.meta.records import Records
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.features.classification import OWNER, hold, label, put, refused, retain, setting
from tests.support.features.compliance import destroy

PHI, DAY = DataClass.PHI, 86_400


async def classified(node: ObjectNode, bucket: str) -> Classification:
    await node.service.create_bucket(OWNER, bucket, deadline=soon())
    await Classifier(node.context).set_label(bucket, Selector(), PHI, lower=False)
    return node.meta.view.classification(bucket)


async def make_again(node: ObjectNode) -> None:
    await node.service.delete_bucket(OWNER, "bkt", deadline=soon())
    await node.service.create_bucket(OWNER, "bkt", deadline=soon())


async def test_bucket_that_is_made_again_has_its_classes_and_holds(node: ObjectNode) -> None:
    await label(node, "phi")
    await Classifier(node.context).place_hold("bkt", Hold(name="own", data_class=PHI))
    before = node.meta.view.classification("bkt")
    await make_again(node)
    assert node.meta.view.classification("bkt") == before
    written = await put(node, "a")
    with refused("classification.held"):
        await destroy(node, "a", written.version)


async def test_hold_and_retention_for_all_buckets_outlive_the_last_of_their_class(node: ObjectNode) -> None:
    await label(node, "phi")
    await hold(node, "phi")
    await retain(node, "phi")
    await node.service.delete_bucket(OWNER, "bkt", deadline=soon())
    later = await classified(node, "later")
    assert (later.find_hold(frozenset({PHI})).name, later.retention_seconds(PHI)) == ("case", DAY)
    await Classifier(node.context).release_hold("case")
    for bucket in ("bkt", "later"):
        await Classifier(node.context).set_label(bucket, Selector(), None, lower=True)
    assert await Classifier(node.context).read_classifications() == {}
    last = await classified(node, "last")
    assert (last.holds, last.retention_seconds(PHI)) == ((), DAY)
    await Classifier(node.context).set_label("last", Selector(), None, lower=True)
    await retain(node, "phi", 0, shorten=True)
    assert await Classifier(node.context).read_cluster_rules() == UNCLASSIFIED


async def test_restored_document_ends_nothing_and_gains_what_came_since(node: ObjectNode) -> None:
    await label(node, "phi")
    await hold(node, "phi")
    await retain(node, "phi")
    await node.service.create_bucket(OWNER, "copy", deadline=soon())
    saved = encode_classification(Classification(labels=(Label(data_class=PHI, prefix="old/"),)))
    for bucket in ("bkt", "copy"):
        command = SetBucketDocument(bucket=bucket, kind=CLASSIFICATION, document=saved, fenced=True)
        await node.meta.control(command, deadline=soon())
        found = node.meta.view.classification(bucket)
        assert (len(found.holds), found.retention_seconds(PHI)) == (1, DAY)
        assert node.meta.view.bucket(bucket).object_lock
    assert [one.prefix for one in node.meta.view.classification("bkt").labels] == ["", "old/"]


async def test_the_name_of_the_record_for_all_buckets_is_no_bucket(node: ObjectNode) -> None:
    with refused("objects.no_such_bucket"):
        await Classifier(node.context).set_label("*", Selector(), PHI, lower=False)


async def test_each_end_is_in_the_audit_trail_once(node: ObjectNode) -> None:
    trail = MemoryAuditLog(CLOCK)
    await label(node, "internal")
    await label(node, "phi")
    await hold(node, "phi")
    await retain(node, "phi")
    await make_again(node)
    await Classifier(node.context).release_hold("case")
    await Classifier(node.context).set_label("bkt", Selector(), None, lower=True)
    for _ in ("this leader", "the next"):
        await EndedProtections(meta=node.meta, clock=CLOCK, audit=trail).work()
    assert [(one.action, one.bucket, one.detail) for one in trail.acts] == [
        (ACTION, "", "The hold case on phi ended for all buckets"),
        (ACTION, "bkt", "The class phi ended for bucket bkt"),
        (ACTION, "bkt", "The retention of phi for 1d ended for bucket bkt"),
    ]


async def test_rules_that_version_18_stored_only_in_buckets_come_over_whole(tmp_path: Path, monkeypatch) -> None:
    async with object_node(tmp_path, version=RECORDS_VERSION - 1) as node:
        put = Records.put
        monkeypatch.setattr(Records, "put", AsyncMock())  # release 1.1 wrote no records of classes
        for bucket in ("bkt", "brief"):
            await classified(node, bucket)
        await hold(node, "phi")
        await retain(node, "phi")
        await Classifier(node.context).set_retention("brief", Retention(data_class=PHI, seconds=60), shorten=True)
        await setting(node, "compliance.soc2@bucket/bkt")
        before = await Classifier(node.context).read_classifications()
        assert not node.meta.view.has_records("classes")
        monkeypatch.setattr(Records, "put", put)
        await node.meta.set_version(CONTROL_GROUP, RECORDS_VERSION, deadline=soon())
        await make_again(node)
        assert await Classifier(node.context).read_classifications() == before
        assert node.meta.view.topology().setting("compliance.soc2@bucket/bkt") == "on"
        await Classifier(node.context).set_retention("bkt", Retention(data_class=PHI, seconds=1), shorten=True)
        assert await classified(node, "later") == before["bkt"]
        assert node.meta.view.classification("brief") == before["brief"]
        await Classifier(node.context).release_hold("case")
        assert not any(one.holds for one in (await Classifier(node.context).read_classifications()).values())
