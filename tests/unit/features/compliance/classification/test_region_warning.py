"""A new protection names the regions in which it may not be in force yet."""

from __future__ import annotations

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
from dwd.objects.documents import store_document
from dwd.pb.admin.v1 import classes_pb2 as pb
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.site import Site
from tests.support.fakes.regions import BUCKET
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
