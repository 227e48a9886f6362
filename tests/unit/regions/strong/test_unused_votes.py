"""The rows that voters keep for keys without an object."""

import asyncio
from unittest.mock import patch

import pytest

from dwd.base.errors import NotFound, PermissionDenied
from dwd.meta.core.control.commands import Holder, Quota, SetQuota, SetSetting
from dwd.objects.bodies import GivenBody
from dwd.objects.values import ObjectHeaders, Precondition
from dwd.regions.settings import DEFAULT_ROWS, DELETED_KEYS_MAX
from dwd.regions.strong.reconciler import StrongReconciler
from dwd.regions.strong.unused_votes import UnusedVotes
from tests.sim.regions.nemesis import Nemesis
from tests.sim.regions.site import Site
from tests.support.fakes.regions import BUCKET, USER
from tests.support.regions.outdated_disks import delete, in_two_regions, make_strong, put


@in_two_regions
async def test_a_request_that_changes_nothing_leaves_no_row(eu: Site, us: Site, net: Nemesis) -> None:
    await make_strong(eu)
    await delete(eu, "never written")
    condition, body = Precondition(if_match=("*",)), GivenBody(b"1")
    with pytest.raises(NotFound):
        await eu.objects.put(
            USER, BUCKET, "k", body, headers=ObjectHeaders(), precondition=condition, deadline=eu.soon()
        )
    assert not any(site.rows("SELECT 1 FROM votes UNION SELECT 1 FROM drafts") for site in (eu, us))


@pytest.mark.slow
@in_two_regions
async def test_many_deleted_keys_only_warn_without_a_quota(eu: Site, us: Site, net: Nemesis) -> None:
    await make_strong(eu)
    with patch.object(UnusedVotes, "_read_row_count", return_value=10**9):
        await put(eu, "new")
        assert ["bkt tracks 1000000000 deleted keys:" in line for line in eu.parts.warnings()] == [True]


@pytest.mark.slow
@in_two_regions
async def test_the_smallest_quota_bounds_deleted_keys(eu: Site, us: Site, net: Nemesis) -> None:
    await make_strong(eu)
    owner, many = eu.meta.view.bucket(BUCKET).owner, 2 * DEFAULT_ROWS
    steps = (
        (SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=10**9)), DEFAULT_ROWS),
        (SetQuota(holder=Holder.USER, name=owner, quota=Quota(objects=many + 2)), many + 2),
        (SetQuota(holder=Holder.USER, name=owner, quota=Quota(objects=many + 1), all_regions=True), many + 1),
        (SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(objects=many), all_regions=True), many),
        (SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(objects=50)), DEFAULT_ROWS),
    )
    for step, (command, limit) in enumerate(steps):
        await eu.meta.control(command, deadline=eu.soon())
        with patch.object(UnusedVotes, "_read_row_count", return_value=limit - 1):
            await put(eu, f"below {step}")
        with (
            patch.object(UnusedVotes, "_read_row_count", return_value=limit),
            pytest.raises(PermissionDenied, match="rejects new keys"),
        ):
            await put(eu, "new")


@pytest.mark.slow
@in_two_regions
async def test_deleted_keys_are_counted_and_bounded_until_the_pact_ends(eu: Site, us: Site, net: Nemesis) -> None:
    await put(eu, "earlier")
    await make_strong(eu)
    await us.meta.control(SetSetting(name=DELETED_KEYS_MAX.name, value="2"), deadline=us.soon())
    await put(eu, "a", "b", "c")
    await delete(eu, "a", "c")
    with patch("dwd.meta.core.shard.strong.commands.COUNTED_VOTES_MAX", 2):
        await asyncio.sleep(3 * StrongReconciler.idle_seconds)
    assert ["bkt tracks 2 deleted keys" in line for line in us.parts.warnings()] == [True]
    with pytest.raises(PermissionDenied, match="rejects new keys"):
        await put(us, "new")
    await put(us, "a", "b", "earlier")
    await delete(us, "a", "b", "new")

    await eu.parts.strong.turn_off(eu.meta.view.get_strong_config(BUCKET), deadline=eu.soon())
    await eu.parts.strong.finish_transition(BUCKET, patience_seconds=10, deadline=eu.soon())
    await make_strong(eu)
    await put(us, "new")
    await asyncio.sleep(1.5 * StrongReconciler.idle_seconds)
    assert us.rows("SELECT key FROM votes") == [(b"new",)]
    assert not us.rows("SELECT 1 FROM records WHERE path LIKE 'strong-%'", control=True)
