"""Importing versions over HTTP, from one bucket of a real node into another."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock
from uuid import uuid4

import pytest

from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied, Unavailable
from dwd.base.ids import stamp_from_unix_ms
from dwd.base.versions import Origin
from dwd.meta.jobs.kinds import JobPlan
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.answers import ListedVersion
from dwd.objects.s3client.core.requests import Keys
from dwd.objects.s3client.credentials import FixedCredentials
from dwd.objects.s3client.executor import RequestExecutor
from dwd.objects.s3client.server import Server
from dwd.objects.transfer import histories
from dwd.objects.transfer.bucket_pair import BucketOpener
from dwd.objects.transfer.core.progress import SweepProgress
from dwd.objects.transfer.core.version_plan import VersionCopy, plan_key
from dwd.objects.transfer.import_job import SWEEPS_MAX, ImportKind, sweep_until_equal
from dwd.objects.transfer.mirror_records import read_local_findings
from dwd.objects.transfer.own_versions import OwnVersions
from dwd.objects.transfer.version_sweep import VersionSweep
from dwd.runtime.clock import SystemRng
from tests.contract.remote_bucket_contract import Given
from tests.support.fakes.iam import Client, World, policy, serving
from tests.support.fakes.meta_nodes import CLOCK
from tests.support.fakes.mirror_site import Rested, create_kind, list_all
from tests.support.fakes.object_node import object_node
from tests.support.fakes.solo_job import SoloJob, carry_out

ARGUMENTS = {"remote": "r", "there": "old", "here": "new", "versions": "yes"}
LONG_AGO_MS = 1_600_000_000_000
SOON = datetime.fromtimestamp(CLOCK.unix_ms() // 1_000, UTC) + timedelta(days=1)


@dataclass
class Site:
    """The bucket old stands for that of another server, and new is the target. Both have Object Lock."""

    world: World
    s3: Client
    server: Server
    keys: Keys

    def build_kind(self) -> ImportKind:
        async def bucket(_remote: str, name: str) -> HttpBucket:
            return HttpBucket(self.server, FixedCredentials(self.keys), ServerAddress(endpoint=self.world.url), name)

        node, remotes = self.world.node, SimpleNamespace(bucket=bucket)
        return ImportKind(BucketOpener(objects=node.service, remotes=remotes, clock=CLOCK, context=node.context))

    async def run(self, target: str = "new", **more: str) -> str:
        return (await carry_out(self.build_kind(), {**ARGUMENTS, "here": target, **more})).result

    async def differences(self, **more: str) -> set[tuple[str, str, str]]:
        found = await list_all(self.build_kind(), {**ARGUMENTS, **more})
        return {(entry.key, entry.version, entry.kind) for entry in found}

    async def foreign(self, key: str, body: bytes | None, at_ms: int) -> str:
        """Gives the source a version or a delete marker with a UUID, as MinIO has them."""
        node, version = self.world.node, str(uuid4())
        source = ListedVersion(key=key, version=version, modified_unix_ms=at_ms)
        copy = VersionCopy(
            source=source, origin=Origin(version=version, stamp=stamp_from_unix_ms(at_ms)), there=None, is_copied=False
        )
        own = OwnVersions(node.context, node.service, "old")
        await (own.put_marker(copy) if body is None else own.bucket_at_version(copy).put(key, Given(body)))
        return version

    async def state(self, bucket: str) -> list[Any]:
        listed = await self.s3.call("list_object_versions", Bucket=bucket)
        found = []
        for one in listed.get("Versions", []):
            named = {"Bucket": bucket, "Key": one["Key"], "VersionId": one["VersionId"]}
            got = await self.s3.call("get_object", **named)
            del got["ResponseMetadata"]
            tags = (await self.s3.call("get_object_tagging", **named))["TagSet"]
            found.append((one, {**got, "Body": got["Body"].read()}, tags))
        return [*found, *listed.get("DeleteMarkers", [])]


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with object_node(tmp_path) as node, serving(node) as world, Server(clock=CLOCK, rng=SystemRng()) as server:
        await world.admin("CreateUser", name="ann")
        await (s3 := await world.key("ann", id="ann-key", secret="ann-secret")).buckets()
        for bucket in ("old", "new"):
            await s3.call("create_bucket", Bucket=bucket, ObjectLockEnabledForBucket=True)
        yield Site(world, s3, server, Keys(access_key="ann-key", secret_key="ann-secret"))


async def test_every_version_keeps_its_id_time_tags_and_lock(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(histories, "LIST_PAGE_MAX", 2)
    first, marker, _ = [await site.foreign("a", body, LONG_AGO_MS + at) for at, body in enumerate((b"1", None, b"3"))]
    await site.foreign("gone", None, LONG_AGO_MS)
    locked = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": SOON, "ObjectLockLegalHoldStatus": "ON"}
    said = {"Tagging": "t=1", "Metadata": {"of": "old"}, "ServerSideEncryption": "AES256"}
    await site.s3.call("put_object", Bucket="old", Key="b", Body=b"x" * 20_000, **locked, **said)
    rule = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 9}}}
    await site.s3.call("put_object_lock_configuration", Bucket="new", ObjectLockConfiguration=rule)

    assert (await site.run()).startswith("5 versions")
    assert await site.state("new") == await site.state("old")
    oldest = await site.s3.call("head_object", Bucket="new", Key="a", VersionId=first)
    assert (oldest["VersionId"], oldest["LastModified"].timestamp()) == (first, LONG_AGO_MS / 1_000)
    later = await site.s3.call("list_object_versions", Bucket="new", KeyMarker="a", VersionIdMarker=marker, MaxKeys=1)
    assert [one["VersionId"] for one in later["Versions"]] == [first]
    copied = await site.s3.call("copy_object", Bucket="new", Key="a", CopySource=f"new/a?versionId={first}")
    assert (await site.s3.call("head_object", Bucket="new", Key="a"))["VersionId"] == copied["VersionId"] != first
    for _ in range(2):
        await site.s3.call("delete_object", Bucket="new", Key="a", VersionId=first)
    assert await site.s3.code("get_object", Bucket="new", Key="a", VersionId=first) == "NoSuchVersion"


@pytest.mark.slow
async def test_later_changes_follow_but_no_lock_is_weakened_and_no_own_write_deleted(site: Site) -> None:
    versions = [await site.foreign(key, b"x", LONG_AGO_MS) for key in "abc"]
    a, b, c = ({"Bucket": "old", "Key": key, "VersionId": one} for key, one in zip("abc", versions, strict=True))
    await site.run()
    await site.s3.call("put_object_tagging", **a, Tagging={"TagSet": [{"Key": "t", "Value": "2"}]})
    await site.s3.call("put_object_retention", **b, Retention={"Mode": "GOVERNANCE", "RetainUntilDate": SOON})
    await site.s3.call("delete_object", **c)
    await site.run(delete="yes")
    assert await site.state("new") == await site.state("old")

    own = await site.s3.call("put_object", Bucket="new", Key="a", Body=b"own")
    await site.foreign("a", b"late", LONG_AGO_MS + 1)
    await site.s3.call("delete_object", **b, BypassGovernanceRetention=True)
    with pytest.raises(Conflict, match="2 versions differ") as raised:
        await site.run(delete="yes")
    assert (
        f"'b': version {versions[1]}: the source no longer lists it, but the version is locked" in raised.value.message
    )
    assert f"'a': version {own['VersionId']}: it was written here" in raised.value.message
    assert "2 identical, 0 missing or different, and 2 more only in the target" in raised.value.hint
    assert await site.differences(delete="yes") == {("a", own["VersionId"], "extra"), ("b", versions[1], "extra")}
    await site.run(delete="yes", best_effort="yes")
    assert (await site.s3.call("head_object", Bucket="new", Key="a"))["VersionId"] == own["VersionId"]
    assert len(await site.state("new")) == 4


async def test_legal_hold_that_the_source_lacks_stays(site: Site) -> None:
    named = {"Bucket": "new", "Key": "a", "VersionId": await site.foreign("a", b"x", LONG_AGO_MS)}
    await site.run()
    await site.s3.call("put_object_legal_hold", **named, LegalHold={"Status": "ON"})
    with pytest.raises(Conflict, match="it has a legal hold here"):
        await site.run()
    assert await site.differences() == {("a", named["VersionId"], "differs")}
    assert await site.s3.code("delete_object", **named) == "AccessDenied"


async def test_unreadable_version_is_listed_and_costs_no_copy_of_its_key(site: Site, monkeypatch) -> None:
    expired = await site.foreign("a", b"good", LONG_AGO_MS)
    await site.run()
    damaged = await site.foreign("a", b"damaged", LONG_AGO_MS + 1)
    await site.s3.call("delete_object", Bucket="old", Key="a", VersionId=expired)
    await site.foreign("z", b"fine", LONG_AGO_MS)

    def refuse_first_key(method: Any) -> Any:
        async def call(executor: RequestExecutor, request: Any) -> Any:
            if request.key == "a" and f"'{expired}'" not in repr(vars(executor)):
                raise PermissionDenied("remote.denied", "no")
            return await method(executor, request)

        return call

    for name in ("ask", "open"):
        monkeypatch.setattr(RequestExecutor, name, refuse_first_key(getattr(RequestExecutor, name)))
    with pytest.raises(Conflict, match="1 version differs: 'a'") as raised:
        await site.run(delete="yes")
    assert raised.value.hint.startswith("2 versions in the source: 1 identical, 1 missing or different;")
    assert await site.differences() == {("a", damaged, "missing")}
    for key, body in (("a", b"good"), ("z", b"fine")):
        assert (await site.s3.call("get_object", Bucket="new", Key=key))["Body"].read() == body


async def test_legal_hold_that_is_placed_during_an_import_stays(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    named = {"Key": "a", "VersionId": await site.foreign("a", b"x", LONG_AGO_MS)}
    await site.run()
    retention, set_lock = {"Mode": "GOVERNANCE", "RetainUntilDate": SOON}, OwnVersions.set_lock
    await site.s3.call("put_object_retention", Bucket="old", **named, Retention=retention)

    async def overtaken(*given: Any, **more: Any) -> None:
        await site.s3.call("put_object_legal_hold", Bucket="new", **named, LegalHold={"Status": "ON"})
        await set_lock(*given, **more)

    monkeypatch.setattr(OwnVersions, "set_lock", overtaken)
    await site.run(best_effort="yes")
    found = await site.s3.call("head_object", Bucket="new", **named)
    assert (found["ObjectLockMode"], found["ObjectLockLegalHoldStatus"]) == ("GOVERNANCE", "ON")


async def test_target_in_use_keeps_its_objects_and_tags_and_names_them(site: Site) -> None:
    tagged = {"Bucket": "new", "Key": "a", "VersionId": await site.foreign("a", b"x", LONG_AGO_MS)}
    await site.run()
    tags = [{"Key": "of", "Value": "new"}]
    await site.s3.call("put_object_tagging", **tagged, Tagging={"TagSet": tags})
    with pytest.raises(Conflict, match=r"1 version differs: 'a'.* other tags here"):
        await site.run(in_use="yes")
    assert (await site.s3.call("get_object_tagging", **tagged))["TagSet"] == tags

    for bucket in ("here", "there"):
        await site.s3.call("create_bucket", Bucket=bucket)
        await site.s3.call("put_object", Bucket=bucket, Key="k", Body=bucket.encode())
    with pytest.raises(Conflict, match="1 version differs: 'k': it was written here, and later in the source"):
        await site.run("here", there="there", in_use="yes")
    assert (await site.s3.call("get_object", Bucket="here", Key="k"))["Body"].read() == b"here"


@pytest.mark.parametrize("late", ["put_object", "delete_object"])
async def test_late_version_or_marker_does_not_hide_a_write_in_a_target_in_use(site: Site, late: str) -> None:
    earlier = await site.foreign("k", b"earlier", LONG_AGO_MS)
    await site.s3.call("put_object", Bucket="new", Key="k", Body=b"ours")
    await site.s3.call(late, Bucket="old", Key="k")
    with pytest.raises(Conflict, match="1 version differs: 'k': it was written here, and later in the source"):
        await site.run(in_use="yes")
    assert (await site.s3.call("get_object", Bucket="new", Key="k"))["Body"].read() == b"ours"
    assert (await site.s3.call("get_object", Bucket="new", Key="k", VersionId=earlier))["Body"].read() == b"earlier"


@pytest.mark.parametrize("flags", [{}, {"in_use": "yes"}])
async def test_later_null_version_of_the_source_is_named_before_ten_that_were_kept(site: Site, flags) -> None:
    for bucket in ("here", "there"):
        await site.s3.call("create_bucket", Bucket=bucket)
    await site.s3.call("put_bucket_versioning", Bucket="here", VersioningConfiguration={"Status": "Suspended"})
    for bucket, keys in (("there", "abcdefghij"), ("here", "abcdefghijz"), ("there", "z")):
        for key in keys:
            await site.s3.call("put_object", Bucket=bucket, Key=key, Body=bucket.encode())
    with pytest.raises(Conflict, match="1 version differs: 'z': it was written here, and later in the source; 'a'"):
        await site.run("here", there="there", **flags)
    assert (await site.s3.call("get_object", Bucket="here", Key="z"))["Body"].read() == b"here"


async def two_buckets(site: Site, versioning: str = "") -> None:
    for bucket in ("here", "there"):
        await site.s3.call("create_bucket", Bucket=bucket)
        if versioning:
            await set_versioning(site, bucket, versioning)


async def set_versioning(site: Site, bucket: str, status: str) -> None:
    await site.s3.call("put_bucket_versioning", Bucket=bucket, VersioningConfiguration={"Status": status})


async def write(site: Site, bucket: str, body: bytes, key: str = "k") -> None:
    await asyncio.sleep(0.002)  # servers list times in milliseconds
    await site.s3.call("put_object", Bucket=bucket, Key=key, Body=body)


async def body_here(site: Site) -> bytes:
    return (await site.s3.call("get_object", Bucket="here", Key="k"))["Body"].read()


@pytest.mark.parametrize("versioning", ["", "Suspended"])
@pytest.mark.parametrize("step", ["delete", "set_tags"])
async def test_write_just_before_the_import_changes_a_null_version_stays(site, step, versioning, monkeypatch) -> None:
    await two_buckets(site, versioning)
    for key in ("k", "other"):
        await write(site, "there", b"old", key)
    await site.run("here", there="there")
    if step == "delete":
        await site.s3.call("delete_object", Bucket="there", Key="k", VersionId="null")
    else:
        await site.s3.call(
            "put_object_tagging", Bucket="there", Key="k", Tagging={"TagSet": [{"Key": "a", "Value": ""}]}
        )
    change = getattr(OwnVersions, step)

    async def after_a_write(*arguments: Any) -> None:
        await write(site, "here", b"acknowledged")
        await change(*arguments)

    monkeypatch.setattr(OwnVersions, step, after_a_write)
    with pytest.raises(Conflict, match="'k'"):
        await site.run("here", there="there", delete="yes")
    assert await body_here(site) == b"acknowledged"
    assert (await site.s3.call("get_object_tagging", Bucket="here", Key="k"))["TagSet"] == []


async def test_null_marker_of_the_source_deletes_nothing_in_a_target_in_use(site: Site) -> None:
    await two_buckets(site, "Suspended")
    await write(site, "there", b"moved")
    await site.run("here", there="there")
    await site.s3.call("delete_object", Bucket="there", Key="k")
    with pytest.raises(Conflict, match="1 version differs: 'k': it was deleted in the source, and is kept here"):
        await site.run("here", there="there", in_use="yes")
    assert await body_here(site) == b"moved"


async def test_older_version_does_not_become_current_when_the_latest_is_refused(site: Site) -> None:
    await two_buckets(site)
    await write(site, "here", b"ours")
    await set_versioning(site, "here", "Enabled")
    for status in ("Enabled", "Suspended"):
        await set_versioning(site, "there", status)
        await write(site, "there", status.encode())
    with pytest.raises(Conflict, match="2 versions differ"):
        await site.run("here", there="there")
    assert await body_here(site) == b"ours"


@pytest.mark.parametrize(("order", "why"), [(("here", "there"), "and later in"), (("there", "here"), "not in")])
async def test_key_written_on_both_sides_counts_once(site: Site, order, why: str) -> None:
    await two_buckets(site, "Suspended")
    for bucket in order:
        await write(site, bucket, bucket.encode())
    with pytest.raises(Conflict) as caught:
        await site.run("here", there="there", delete="yes")
    assert caught.value.message == f"1 version differs: 'k': it was written here, {why} the source"


async def test_many_versions_of_one_key_leave_room_to_name_another(site: Site) -> None:
    for bucket, keys in (("new", "ab"), ("old", "a" * 9 + "b")):
        for key in keys:
            await write(site, bucket, b"x", key)
    with pytest.raises(Conflict, match=r"^10 versions differ: 'a': [^;]*; 'b': [^;]*$"):
        await site.run(in_use="yes")


async def test_versions_that_stay_above_a_locked_one_are_counted(site: Site) -> None:
    made = [await site.s3.call("put_object", Bucket="old", Key=key, Body=b"x") for key in "kkkz"]
    await site.run()
    held = {"Key": "k", "VersionId": made[0]["VersionId"], "LegalHold": {"Status": "ON"}}
    await site.s3.call("put_object_legal_hold", Bucket="new", **held)
    for one in made[:3]:
        await site.s3.call("delete_object", Bucket="old", Key="k", VersionId=one["VersionId"])
    with pytest.raises(Conflict, match="3 versions differ"):
        await site.run(delete="yes")


async def test_version_from_a_fast_clock_is_not_copied_into_a_target_in_use(site: Site, monkeypatch) -> None:
    await write(site, "old", b"x")
    monkeypatch.setattr(OwnVersions, "unix_ms", lambda _: LONG_AGO_MS)
    with pytest.raises(Conflict, match="younger than this cluster's time"):
        await site.run(in_use="yes")
    assert await site.state("new") == []


async def test_copied_version_that_is_only_listed_now_is_a_failure_and_no_change(site: Site, monkeypatch) -> None:
    await two_buckets(site)
    await write(site, "there", b"x")
    await site.run("here", there="there")

    async def nothing(*_arguments: Any) -> None:
        return None

    monkeypatch.setattr(HttpBucket, "find", nothing)
    with pytest.raises(Conflict, match="1 version differs: 'k': version null: it is listed, but"):
        await site.run("here", there="there", delete="yes")


async def test_kept_object_does_not_hide_that_the_source_changes() -> None:
    async def run() -> SweepProgress:
        return SweepProgress(sweeps=SWEEPS_MAX, changed=1, kept=1, trouble_count=1)

    sweep: Any = SimpleNamespace(tally=SweepProgress(), run=run, noun="version")
    with pytest.raises(Conflict, match="still being written to"):
        await sweep_until_equal(SimpleNamespace(conclude=print), sweep, "new", must_settle=True)


async def test_write_in_the_target_does_not_hide_that_tags_change_in_the_source(site: Site, monkeypatch) -> None:
    await site.s3.call("put_object", Bucket="old", Key="k", Body=b"x")
    await site.s3.call("put_object", Bucket="new", Key="own", Body=b"x")
    run = VersionSweep.run

    async def after_a_change(sweep: VersionSweep) -> Any:
        tags = {"TagSet": [{"Key": "pass", "Value": str(uuid4())}]}
        await site.s3.call("put_object_tagging", Bucket="old", Key="k", Tagging=tags)
        return await run(sweep)

    with monkeypatch.context() as patch:
        patch.setattr(VersionSweep, "run", after_a_change)
        with pytest.raises(Conflict, match="still being written to: 1 version changed"):
            await site.run(delete="yes")
    with pytest.raises(Conflict, match="1 version differs: 'own'"):
        await site.run(delete="yes")


async def test_import_into_a_target_in_use_restores_a_legal_hold(site: Site) -> None:
    held = await site.s3.call("put_object", Bucket="old", Key="k", Body=b"x", ObjectLockLegalHoldStatus="ON")
    named = {"Bucket": "new", "Key": "k", "VersionId": held["VersionId"]}
    await site.run()
    await site.s3.call("put_object_legal_hold", **named, LegalHold={"Status": "OFF"})
    await site.run(in_use="yes")
    assert (await site.s3.call("get_object_legal_hold", **named))["LegalHold"] == {"Status": "ON"}


@pytest.mark.parametrize("flag", ["delete", "in_use"])
async def test_last_import_fails_while_the_source_changes(site: Site, flag: str, monkeypatch) -> None:
    run = VersionSweep.run

    async def after_a_write(sweep: VersionSweep) -> Any:
        await site.s3.call("put_object", Bucket="old", Key="k", Body=b"x")
        return await run(sweep)

    monkeypatch.setattr(VersionSweep, "run", after_a_write)
    with pytest.raises(Conflict, match="still being written to"):
        await site.run(**{flag: "yes"})


async def test_import_is_refused_where_versions_or_locks_would_be_lost(site: Site) -> None:
    await site.foreign("a", b"x", LONG_AGO_MS)
    await site.s3.call("create_bucket", Bucket="plain")
    with pytest.raises(InvalidArgument, match="keeps none"):
        await site.run("plain")
    await site.s3.call("put_bucket_versioning", Bucket="plain", VersioningConfiguration={"Status": "Enabled"})
    with pytest.raises(InvalidArgument, match="has Object Lock"):
        await site.run("plain")
    with pytest.raises(Unavailable, match="younger than this cluster's time"):
        await site.foreign("a", b"x", CLOCK.unix_ms() + 60_000)
    blind = policy(("Allow", "*", "*"), ("Deny", "GetObjectRetention", "*"))
    await site.world.key("ann", id="blind", secret="blind-secret", policy=blind)
    site.keys = Keys(access_key="blind", secret_key="blind-secret")
    with pytest.raises(PermissionDenied):
        await site.run()
    assert await site.state("new") == []


def test_versions_of_the_same_second_keep_their_order() -> None:
    listed = [ListedVersion(key="k", version=name, modified_unix_ms=5_000, latest=name == "c") for name in "bca"]
    planned = [(one.source.version, one.origin.stamp - stamp_from_unix_ms(5_000)) for one in plan_key(listed, [])]
    assert planned == [("c", 2), ("b", 1), ("a", 0)]


async def create_plain_pair(site: Site) -> dict[str, str]:
    for bucket in ("far", "near"):
        await site.s3.call("create_bucket", Bucket=bucket)
    await site.s3.call("put_object", Bucket="far", Key="k", Body=b"old", Tagging="by=first")
    return {"remote": "r", "there": "far", "here": "near"}


@pytest.mark.parametrize("versions", ["no", "yes"])
async def test_repeated_import_keeps_and_reports_tags_that_were_edited_here(site: Site, versions: str) -> None:
    arguments = {**await create_plain_pair(site), "versions": versions, "best_effort": "yes"}

    async def import_after_edit(bucket: str, value: str, **more: str) -> tuple[str, bool]:
        tagging = {"TagSet": [{"Key": "by", "Value": value}]}
        await site.s3.call("put_object_tagging", Bucket=bucket, Key="k", Tagging=tagging)
        result = await site.run(**arguments, **more)
        return (await site.s3.call("get_object_tagging", Bucket="near", Key="k"))["TagSet"][0]["Value"], "'k'" in result

    await site.run(**arguments)
    for value in ("second", "third"):
        assert await import_after_edit("far", value) == (value, False)
    assert await import_after_edit("near", "client") == ("client", True)
    assert await import_after_edit("near", "client", replace="all") == ("third", False)


@pytest.mark.slow
async def test_mirror_of_versions_keeps_and_counts_what_clients_wrote_after_its_start(site: Site) -> None:
    arguments = {**await create_plain_pair(site), "versions": "yes", "every": "600", "delete": "yes"}
    await site.s3.call("put_object", Bucket="near", Key="k", Body=b"before")
    await asyncio.sleep(0.01)
    kind, job = create_kind(site.build_kind()._places), SoloJob(JobPlan(steps=("follow",)), arguments)
    meta = kind._records._meta
    meta.live, meta.created, job.wait = [job], stamp_from_unix_ms(CLOCK.unix_ms()), AsyncMock(side_effect=Rested)
    for expected, failed in ((b"old", 0), (b"client", 1)):
        with pytest.raises(Rested):
            await kind.run(job)
        assert (await site.s3.call("get_object", Bucket="near", Key="k"))["Body"].read() == expected
        assert read_local_findings(meta, job.id).failed == failed
        await asyncio.sleep(0.01)
        await site.s3.call("put_object", Bucket="near", Key="k", Body=b"client")
        kind._taken_up.clear()


@pytest.mark.slow
@pytest.mark.parametrize("is_made_again", [False, True])
async def test_mirror_of_versions_deletes_nothing_for_a_source_that_was_made_again(site: Site, is_made_again) -> None:
    arguments = {**await create_plain_pair(site), "versions": "yes", "every": "600", "delete": "yes"}
    places, created_ms = site.build_kind()._places, CLOCK.unix_ms() - 1_000
    places.find_creation_ms = AsyncMock(side_effect=lambda _: created_ms)
    kind, job = create_kind(places), SoloJob(JobPlan(steps=("follow",)), arguments)
    meta = kind._records._meta
    meta.live, meta.created, job.wait = [job], stamp_from_unix_ms(CLOCK.unix_ms()), AsyncMock(side_effect=Rested)
    with pytest.raises(Rested):
        await kind.run(job)
    await site.s3.call("delete_object", Bucket="far", Key="k")
    if is_made_again:
        await site.s3.call("delete_bucket", Bucket="far")
        await site.s3.call("create_bucket", Bucket="far")
        created_ms = CLOCK.unix_ms()
    await site.s3.call("put_object", Bucket="far", Key="other", Body=b"new")
    kind._taken_up.clear()
    for _ in range(2 if is_made_again else 1):  # the runner retries after an error
        with pytest.raises(Unavailable, match="made again") if is_made_again else pytest.raises(Rested):
            await kind.run(job)
    keys = [entry["Key"] for entry in (await site.s3.call("list_objects_v2", Bucket="near"))["Contents"]]
    assert keys == (["k", "other"] if is_made_again else ["other"])
