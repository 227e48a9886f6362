"""The self-tests of classes and cryptography: each finds its refusal, and notices when there is none."""

from dataclasses import replace

import pytest

from dwd.api.admin import users
from dwd.base.formats.compliance import Framework, NotRefused, Scope, State
from dwd.base.units import DAY_MS
from dwd.cluster.keyring_rotation import record_keyring_rotation
from dwd.features.compliance.classification.crypto import KEY_TOO_OLD, KeyAges
from dwd.features.compliance.enforcement.checks.classes import ClassChecks
from dwd.features.compliance.enforcement.checks.crypto import CryptoChecks
from dwd.meta.core.control.commands import CreateAccessKey
from dwd.meta.jobs.kinds import JobPlan
from dwd.net.middleware.request import Interface, Request
from dwd.net.pki.renewal import Life
from tests.support.fakes.iam import iam_world
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.meta_group import CLUSTER
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.features.classification import Job, hold, keys, label, refused, setting

SCOPE = Scope(framework=Framework.SOC2, bucket="bkt")


async def test_self_tests_of_writes_pass_only_while_the_screen_refuses(node: ObjectNode) -> None:
    checks = ClassChecks(view=node.meta.view, objects=node.context)
    await label(node, "internal", "in/")
    for attempt in (checks.verify_classification, checks.verify_card_detection):
        with pytest.raises(NotRefused):
            await attempt(SCOPE)
    await setting(node, "compliance.soc2")
    await setting(node, "compliance.pci")
    assert all(
        ["rejected" in await attempt(SCOPE) for attempt in (checks.verify_classification, checks.verify_card_detection)]
    )
    assert await keys(node) == []

    await label(node, "pci")
    assert "every key has a class" in await checks.verify_classification(SCOPE)
    found = await checks.probe_non_pci(SCOPE)
    assert found is not None
    assert found.state is State.NOT_APPLICABLE


async def test_retention_applies_once_a_class_keeps_something(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    checks = ClassChecks(view=node.meta.view, objects=node.context)
    assert await checks.probe_retention(SCOPE) is not None
    await label(node, "phi", tag=("kind", "chart"))
    await hold(node, "phi")
    assert await checks.probe_retention(SCOPE) is None
    assert "rejected" in await checks.verify_retention(SCOPE)
    assert "rejected" in await checks.verify_disposal(SCOPE)
    monkeypatch.setattr("dwd.features.compliance.enforcement.checks.classes.require_deletable", lambda *_: None)
    with pytest.raises(NotRefused):
        await checks.verify_retention(SCOPE)


async def test_old_keys_are_found_and_old_access_keys_refused_under_iso_27001(node: ObjectNode) -> None:
    clock = ManualClock()
    clock.advance(CLOCK.monotonic())
    ages = KeyAges(node.meta, clock, lambda: Life(begins_unix_ms=0, ends_unix_ms=90 * DAY_MS))
    checks = CryptoChecks(ages=ages, cluster=CLUSTER, clock=CLOCK, signature_v2=False, elsewhere=lambda _: None)
    sealed = node.ring.seal(b"secret", context=b"OLD")
    await node.meta.control(CreateAccessKey(access_key="OLD", user="u", sealed_secret=sealed), deadline=soon())
    request = Request(door=Interface.S3, credential="OLD", bucket="bkt")
    clock.set_unix_ms(CLOCK.unix_ms() + 731 * DAY_MS)
    assert [one.kind for one in ages.iter_oldest_ages() if one.is_too_old] == ["keyring", "access key"]
    ages.check(request)

    await setting(node, "compliance.iso27001@bucket/bkt")
    for door in (Interface.S3, Interface.POSTGRES):
        with refused(KEY_TOO_OLD):
            ages.check(replace(request, door=door))
    assert "rejected" in await checks.verify_key_age(SCOPE)
    job = Job(JobPlan(steps=(), lines=()), {})
    job.node = node
    await record_keyring_rotation(job, clock)
    found = await checks.probe_key_age(SCOPE)
    assert found is not None
    assert "access key OLD" in found.why
    clock.set_unix_ms(CLOCK.unix_ms() + 364 * DAY_MS)
    ages.check(request)


async def test_self_test_of_algorithms_notices_a_weak_suite(node: ObjectNode, monkeypatch: pytest.MonkeyPatch) -> None:
    ages = KeyAges(node.meta, CLOCK, lambda: Life(begins_unix_ms=0, ends_unix_ms=0))
    checks = CryptoChecks(ages=ages, cluster=CLUSTER, clock=CLOCK, signature_v2=False, elsewhere=lambda _: None)
    assert "rejected" in await checks.verify_algorithms(SCOPE)
    assert await replace(checks, signature_v2=True).probe_signatures(SCOPE) is not None
    monkeypatch.setattr("dwd.net.http.tls.TLS_SUITES", "ECDHE")
    with pytest.raises(NotRefused):
        await checks.verify_algorithms(SCOPE)


async def test_child_key_is_as_old_as_its_parent(tmp_path, monkeypatch) -> None:
    async with iam_world(tmp_path) as world:
        parent = (await world.key("owner")).key
        child = await users.create_access_key(world.context, "owner", parent=f":{parent}")
        ages, checked = KeyAges(world.node.meta, CLOCK, lambda: Life(begins_unix_ms=0, ends_unix_ms=1)), []
        monkeypatch.setattr(ages, "check_key_age", lambda key, _: checked.append(key.access_key))
        ages.check(Request(door=Interface.S3, credential=child.id, bucket="one"))
        assert checked == [parent]
