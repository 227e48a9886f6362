"""Storage classes on remotes as operators deal with them: tried before they are set, kept while anything is there."""

from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin import remotes, storage_classes
from dwd.base.errors import Busy, Conflict, InvalidArgument, Unavailable
from dwd.features.backup.context import dr_context
from dwd.meta.core.control.rows import KeySource
from dwd.meta.records import Records
from dwd.objects.values import ObjectHeaders
from dwd.runtime.clock import SystemClock
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.tier_node import ADMIN, DEPOT, TierNode, tier_node
from tests.support.objects.bodies import BytesBody


class Later(SystemClock):
    def unix_ms(self) -> int:
        return super().unix_ms() + 600_000


@pytest.fixture
async def tiered(tmp_path: Path) -> AsyncIterator[TierNode]:
    async with tier_node(tmp_path) as found:
        yield found


def context(at: TierNode, clock: SystemClock) -> Any:
    dr = SimpleNamespace(meta=at.node.meta, records=partial(Records, meta=at.node.meta, ring=at.node.ring, clock=clock))
    return SimpleNamespace(
        meta=at.node.meta,
        clock=clock,
        depots=at.depots,
        remotes=at.depots._remotes,
        components={dr_context: dr},
        deadline=soon,
    )


@pytest.mark.usefixtures("no_trash")
async def test_remote_is_kept_while_a_class_or_a_block_needs_it(tiered: TierNode) -> None:
    now, later = context(tiered, SystemClock()), context(tiered, Later())
    headers = ObjectHeaders(storage_class="GLACIER")
    await tiered.service.put(ADMIN, "bkt", "k", BytesBody(b"x" * 50_000), headers=headers, deadline=soon())
    await tiered.settle()
    with pytest.raises(Conflict, match="GLACIER"):
        await storage_classes.require_unused_tiers(later, "far")
    await storage_classes.set_storage_class(later, "GLACIER", "", by="ann")
    with pytest.raises(Conflict, match="1 block in use"):
        await storage_classes.require_unused_tiers(later, "far")
    await tiered.service.delete(ADMIN, "bkt", "k", deadline=soon())
    with pytest.raises(Conflict, match="1 block pending deletion"):
        await storage_classes.require_unused_tiers(later, "far")
    await tiered.settle()
    with pytest.raises(Busy, match="in transit"):
        await storage_classes.require_unused_tiers(now, "far")
    assert await storage_classes.require_unused_tiers(later, "far") == (DEPOT.scheme,)
    assert await storage_classes.require_unused_tiers(later, "other") == ()


async def test_remote_with_blocks_gets_new_keys_and_no_other_endpoint(tiered: TierNode) -> None:
    def wish(endpoint: str, region: str = "") -> remotes.RemoteSpec:
        source = KeySource.ENVIRONMENT
        return remotes.RemoteSpec(
            name="far", endpoint=endpoint, region=region, virtual_host=False, authority=b"", source=source
        )

    found = context(tiered, Later())
    await remotes.set_remote(found, wish("https://far.example", "eu-west-1"), by="ann")
    known = await remotes.set_remote(found, wish(""), by="bob")
    assert (known.endpoint, known.region, known.changed_by) == ("https://far.example", "eu-west-1", "bob")
    assert (await remotes.set_remote(found, wish("far.example:443"), by="ann")).endpoint == "https://far.example"
    with pytest.raises(Conflict, match="GLACIER"):
        await remotes.set_remote(found, wish("https://other.example"), by="ann")
    await storage_classes.set_storage_class(found, "GLACIER", "", by="ann")
    moved = await remotes.set_remote(found, wish("https://other.example"), by="ann")
    assert moved.endpoint == "https://other.example"


async def test_depot_is_tried_before_a_class_is_kept_there(tiered: TierNode) -> None:
    found = context(tiered, SystemClock())
    for text in ("far", "far/Cold", "far/cold/with space", "/cold"):
        with pytest.raises(InvalidArgument):
            await storage_classes.set_remote_tier(found, "DEEP_ARCHIVE", text, by="ann")
    with pytest.raises(InvalidArgument, match="standard storage class"):
        await storage_classes.set_remote_tier(found, "STANDARD", "far/cold", by="ann")
    tiered.far.failure = Unavailable("remote.unreachable", "the server cannot be reached")
    with pytest.raises(Unavailable, match="cannot be reached"):
        await storage_classes.set_remote_tier(found, "DEEP_ARCHIVE", "far/cold/other", by="ann")
    assert tiered.node.meta.view.topology().setting("storage_class.DEEP_ARCHIVE") == ""
    tiered.far.failure = None
    await storage_classes.set_remote_tier(found, "DEEP_ARCHIVE", "far/cold/other", by="ann")
    assert await tiered.keys_there() == ()
    data = b"y" * 50_000
    headers = ObjectHeaders(storage_class="DEEP_ARCHIVE")
    await tiered.service.put(ADMIN, "bkt", "deep", BytesBody(data), headers=headers, deadline=soon())
    await tiered.settle()
    (key,) = await tiered.keys_there()
    assert key.startswith("other/")
