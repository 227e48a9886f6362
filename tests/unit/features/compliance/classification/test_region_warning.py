"""A new protection names the regions in which it may not be in force yet."""

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from dwd.base.regions import RegionState
from dwd.base.replication import REPLICATION, Replication, encode_replication
from dwd.features.compliance.classification.api import servicer
from dwd.features.compliance.classification.classifier import Classifier
from dwd.features.compliance.classification.disposal.job import DisposalKind
from dwd.objects.bodies import GivenBody
from dwd.objects.documents import store_document
from dwd.objects.values import ObjectHeaders
from dwd.pb.admin.v1 import classes_pb2 as pb
from dwd.regions.replication.send_queues import PARKED_MS
from tests.sim.regions.nemesis import Nemesis, leap
from tests.sim.regions.site import Site
from tests.support.fakes.regions import BUCKET, USER
from tests.support.regions.conflicts import lose
from tests.support.regions.outdated_disks import SETTLE_SECONDS, in_two_regions


@pytest.mark.slow
@in_two_regions
async def test_hold_warns_of_a_cut_off_region_and_reaches_a_paused_one(eu: Site, us: Site, net: Nemesis) -> None:
    context: Any = SimpleNamespace(meta=eu.meta, clock=eu.clock, regions=eu.parts, deadline=eu.soon)
    classes = servicer.DataClassesServicer(context)
    label = pb.ClassifyRequest(bucket=BUCKET, label=pb.ClassLabel(data_class="internal"))
    hold = pb.PlaceLegalHoldRequest(name="case", data_class="internal", reason="a lawsuit")
    await lose(us, net, RegionState.PAUSED)
    with patch.object(servicer, "peer_of", return_value="ann"):
        assert not (await classes.Classify(label, context)).warnings
        (warning,) = (await classes.PlaceLegalHold(hold, context)).warnings
    assert "can still be deleted in us" in warning
    net.heal(eu, us)
    await asyncio.sleep(SETTLE_SECONDS)
    assert (await Classifier(us.context).read_classifications(BUCKET))[BUCKET].holds


@pytest.mark.slow
@in_two_regions
async def test_disposal_warns_of_a_region_that_left_the_bucket(eu: Site, *_: object) -> None:
    unused: Any = dict.fromkeys(("cluster", "rewriter", "recount", "purging", "topology", "signer", "audit", "backups"))
    kind, arguments = DisposalKind(objects=eu.context, **unused), {"bucket": BUCKET, "reason": "expired"}
    assert len((await kind.plan(arguments, force=False)).warnings) == 1
    settings = encode_replication(Replication(regions=("eu",)))
    await store_document(eu.context, BUCKET, REPLICATION, settings, deadline=eu.soon())
    assert "does not reach us" in (await kind.plan(arguments, force=False)).warnings[1]


@pytest.mark.slow
@in_two_regions
async def test_held_version_outlasts_its_deletion_in_a_cut_off_region(eu: Site, us: Site, net: Nemesis) -> None:
    context: Any = SimpleNamespace(meta=eu.meta, clock=eu.clock, regions=eu.parts, deadline=eu.soon)
    classes = servicer.DataClassesServicer(context)
    for key in ("case/held", "other"):
        await eu.objects.put(USER, BUCKET, key, GivenBody(b"data"), headers=ObjectHeaders(), deadline=eu.soon())
    await asyncio.sleep(SETTLE_SECONDS)
    net.cut(eu, us)
    with patch.object(servicer, "peer_of", return_value="ann"):
        label = pb.ClassLabel(data_class="internal", prefix="case/")
        await classes.Classify(pb.ClassifyRequest(bucket=BUCKET, label=label), context)
        await classes.PlaceLegalHold(
            pb.PlaceLegalHoldRequest(name="case", data_class="internal", reason="suit"), context
        )
        for key in ("case/held", "other"):
            await us.objects.delete(USER, BUCKET, key, deadline=us.soon())
        net.heal(eu, us)
        await asyncio.sleep(SETTLE_SECONDS)
        assert eu.rows("SELECT key FROM objects") == [(b"case/held",)]
        await classes.ReleaseLegalHold(pb.ReleaseLegalHoldRequest(name="case", reason="settled"), context)
    leap((eu, us), PARKED_MS)
    await asyncio.sleep(SETTLE_SECONDS)
    assert not eu.rows("SELECT key FROM objects")
