"""Disabling the named key of held data is allowed, destroys nothing, and is not silent."""

from typing import Any

from dwd.api.admin.keys import create_named_key
from dwd.api.admin.rpc.keys import KeysServicer
from dwd.base.formats.classification import DataClass, Hold
from dwd.base.formats.compliance import State
from dwd.base.versions import Versioning
from dwd.features.backup.context import dr_context
from dwd.features.compliance.classification.classifier import Classifier
from dwd.features.compliance.classification.core.changes import Selector
from dwd.features.compliance.enforcement.checks.classes import ClassChecks
from dwd.meta.core.control.events.commands import ListEvents
from dwd.objects.bodies import GivenBody
from dwd.objects.core.object_lock import LockRule, encode_rule
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import ObjectHeaders
from dwd.pb.admin.v1.keys_pb2 import SetNamedKeyRequest
from tests.support.fakes.features import FakeContext
from tests.support.fakes.meta_nodes import soon
from tests.unit.features.compliance.enforcement.conftest import OWNER, PHI, Clinic


async def test_disabling_the_key_of_held_data_is_told_and_can_be_undone(clinic: Clinic) -> None:
    async def switch(*, enabled: bool) -> str:
        return (await KeysServicer(context).SetNamedKey(SetNamedKeyRequest(name="k", enabled=enabled), context)).warning

    context: Any = FakeContext(
        components={dr_context: clinic.dr}, meta=clinic.meta, deadline=soon, keyring=lambda: clinic.dr.ring
    )
    classifier, checks = Classifier(clinic.dr.objects), ClassChecks(view=clinic.meta.view, objects=clinic.dr.objects)
    await create_named_key(context, "k")
    named = Encryption(mode=EncryptionMode.NAMED_KEY, named_key="k")
    await clinic.objects.set_bucket_at_rest(OWNER, "phi", encryption=named, deadline=soon())
    await clinic.objects.put(OWNER, "phi", "a", GivenBody(b"chart"), headers=ObjectHeaders(), deadline=soon())
    assert "hold" not in await switch(enabled=False)
    await switch(enabled=True)
    await classifier.set_label("phi", Selector(prefix="", tag=None), DataClass.PHI, lower=False)
    await classifier.place_hold("phi", Hold(name="case", data_class=DataClass.PHI))

    assert "hold or retention in phi" in await switch(enabled=False)
    events = (await clinic.meta.read(ListEvents(), deadline=soon())).events
    assert ["phi" in one.text for one in events if one.kind == "protection.key_disabled"] == [True]
    found = await checks.probe_retention(PHI)
    assert found is not None
    assert found.state is State.VIOLATED

    await switch(enabled=True)
    assert await checks.probe_retention(PHI) is None
    reader = await clinic.objects.open(OWNER, "phi", "a", deadline=soon())
    assert b"".join([chunk async for chunk in reader.chunks()]) == b"chart"


async def test_bucket_with_object_lock_is_named_when_the_key_is_not_its_default(clinic: Clinic) -> None:
    context: Any = FakeContext(
        components={dr_context: clinic.dr}, meta=clinic.meta, deadline=soon, keyring=lambda: clinic.dr.ring
    )
    await create_named_key(context, "k")
    await clinic.objects.set_versioning(OWNER, "phi", Versioning.ENABLED, deadline=soon())
    await clinic.objects.set_document(OWNER, "phi", "object-lock", encode_rule(LockRule()), deadline=soon())
    reply = await KeysServicer(context).SetNamedKey(SetNamedKeyRequest(name="k", enabled=False), context)
    assert "hold or retention in phi may need" in reply.warning
