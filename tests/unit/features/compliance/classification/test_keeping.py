"""Retention and legal holds by class, on every path that deletes; and how a class may be lowered."""

import asyncio
from dataclasses import replace

from dwd.base.formats.classification import DataClass
from dwd.base.units import DAY_MS
from dwd.base.versions import LockMode, Versioning
from dwd.features.compliance.classification.audit_levels import is_regulated, required_level
from dwd.features.compliance.classification.classifier import Classifier
from dwd.features.compliance.classification.core.changes import Selector
from dwd.net.middleware.request import Audit, Effect, Interface, Request
from dwd.objects.bulk_delete.core.spec import EMPTY
from dwd.objects.bulk_delete.job import EmptyingKind
from dwd.objects.service import ObjectService
from dwd.objects.values import Caller
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.features.classification import (
    ADMIN,
    OWNER,
    Job,
    hold,
    keys,
    label,
    put,
    refused,
    retain,
)
from tests.support.features.compliance import destroy


async def untag(node: ObjectNode, caller: Caller) -> None:
    await node.service.describe(caller, "bkt", "a", lambda old: replace(old, tags={}), deadline=soon())


async def test_hold_keeps_what_was_there_before_until_it_is_released(node: ObjectNode) -> None:
    await put(node, "phi/a")
    await put(node, "other")
    await label(node, "phi", "phi/")
    await hold(node, "phi")
    await put(node, "phi/a", b"overwritten")
    await node.service.delete(OWNER, "bkt", "phi/a", deadline=soon())
    with refused("classification.held"):
        await destroy(node, "phi/a")
    with refused("objects.locked_bucket"):
        await node.service.set_versioning(OWNER, "bkt", Versioning.SUSPENDED, deadline=soon())
    await destroy(node, "other")
    assert await keys(node) == ["phi/a!", "phi/a", "phi/a"]
    await Classifier(node.context).release_hold("case")
    await destroy(node, "phi/a")


async def test_retention_locks_new_versions_and_keeps_old_ones_for_its_time(node: ObjectNode) -> None:
    old = await put(node, "old")
    await label(node, "internal")
    await retain(node, "internal")
    await put(node, "new")
    assert (await node.service.head(OWNER, "bkt", "new", deadline=soon())).lock.mode is LockMode.COMPLIANCE
    clock = ManualClock()
    clock.advance(CLOCK.monotonic())
    later = replace(node, service=ObjectService(replace(node.context, clock=clock)))
    clock.set_unix_ms(old.modified_unix_ms + DAY_MS - 1)
    with refused("classification.retained"):
        await destroy(later, "old")
    clock.set_unix_ms(old.modified_unix_ms + DAY_MS)
    await destroy(later, "old")
    with refused("classification.shortening"):
        await retain(node, "internal", 60)


async def test_emptying_leaves_what_is_on_hold(node: ObjectNode) -> None:
    await put(node, "a", kind="chart")
    await put(node, "b")
    await label(node, "phi", tag=("kind", "chart"))
    await hold(node, "phi")
    kind = EmptyingKind(EMPTY, node.meta, CLOCK)
    job = Job(await kind.plan({"bucket": "bkt"}, force=False), {"bucket": "bkt"})
    job.node = node
    with refused("emptying.locked"):
        await kind.run(job)
    assert await keys(node) == ["a"]


async def test_tags_lower_a_class_only_for_an_admin_and_never_under_a_hold(node: ObjectNode) -> None:
    await label(node, "phi", tag=("kind", "chart"))
    await put(node, "a", kind="chart")
    with refused("classification.lowering"):
        await untag(node, OWNER)
    await hold(node, "phi")
    with refused("classification.held"):
        await untag(node, ADMIN)
    await Classifier(node.context).release_hold("case")
    await untag(node, ADMIN)


async def test_label_is_lowered_only_when_that_is_said(node: ObjectNode) -> None:
    await label(node, "internal")
    await label(node, "phi")
    await label(node, "pci")
    assert node.meta.view.classification("bkt").possible_classes() == {DataClass.PHI, DataClass.PCI}
    with refused("classification.lowering"):
        await label(node, "confidential")
    await label(node, "confidential", lower=True)
    await retain(node, "confidential")
    with refused("classification.lowering"):  # a higher class, but its retention would be lost
        await label(node, "phi")
    await hold(node, "confidential")
    with refused("classification.held"):
        await label(node, "phi", lower=True)


async def test_bucket_takes_over_holds_and_retentions_when_it_gains_their_class(node: ObjectNode) -> None:
    await label(node, "phi")
    await hold(node, "phi")
    await retain(node, "phi")
    await node.service.create_bucket(OWNER, "later", deadline=soon())
    await Classifier(node.context, preview=True).set_label("later", Selector(), DataClass.PHI, lower=False)
    assert node.meta.view.documents("later").keys() == {"owner-grant"}
    (change,) = await Classifier(node.context).set_label("later", Selector(), DataClass.PHI, lower=False)
    assert change.gains_lock
    assert node.meta.view.classification("later") == node.meta.view.classification("bkt")


async def test_no_label_is_lost_when_operators_classify_at_once(node: ObjectNode) -> None:
    await asyncio.gather(*(label(node, "phi", prefix) for prefix in "abcd"))
    assert [one.prefix for one in node.meta.view.classification("bkt").labels] == list("abcd")


async def test_access_fails_closed_wherever_phi_may_be(node: ObjectNode) -> None:
    def level(effect: Effect, key: str, action: str = "") -> Audit:
        return required_level(
            node.meta.view, Request(door=Interface.S3, effect=effect, bucket="bkt", key=key, action=action)
        )

    await label(node, "confidential", tag=("kind", "plan"))
    assert (level(Effect.READ, "a"), level(Effect.WRITE, "a", "DeleteObjectTagging")) == (Audit.OFF, Audit.WRITES)
    assert not is_regulated(node.meta.view, "bkt")
    await label(node, "phi", "phi/")
    assert (level(Effect.READ, "phi/a"), level(Effect.LIST, "p")) == (Audit.STRICT, Audit.STRICT)
    assert level(Effect.READ, "other") is Audit.OFF
    assert is_regulated(node.meta.view, "bkt")
