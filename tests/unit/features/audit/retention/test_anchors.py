"""Each kind of anchor against its real counterpart, and what happens while one is away."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import AlreadyExists, Corrupt, DwError, InvalidArgument, NotFound, PermissionDenied
from dwd.base.units import DAY_MS
from dwd.base.versions import Versioning
from dwd.features.audit.recording.metrics import ANCHOR_BEHIND
from dwd.features.audit.retention.anchors.ports import AnchorKind, AnchorRow
from dwd.features.audit.retention.settings import RETENTION_YEARS
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.core.control.documents import OBJECT_LOCK
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.requests import Keys
from dwd.objects.s3client.credentials import FixedCredentials
from dwd.objects.s3client.server import Server
from dwd.objects.values import VersionRequest
from dwd.runtime.clock import SystemRng
from tests.support.fakes.alert_bench import Bench
from tests.support.fakes.audit_retention_node import Kept, retention_node
from tests.support.fakes.gateway import ACCESS_KEY, ALICE, SECRET_KEY, gateway
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.proofs import proves
from tests.support.fakes.regions import clusters
from tests.support.fakes.scripted_server import Scripted, scripted
from tests.support.fakes.timestamp_authority import Authority, timestamp_authority
from tests.support.features.alerts import alerts  # noqa: F401 - a fixture


@pytest.fixture
async def kept(tmp_path: Path) -> AsyncIterator[Kept]:
    async with retention_node(tmp_path / "node") as made:
        await made.write("ann")
        yield made


async def held(kept: Kept) -> list[tuple[int, bytes]]:
    return [one for row in await kept.anchors.rows() async for one in kept.anchors.list_anchored_roots(row)]


async def own(kept: Kept, *numbers: int) -> list[tuple[int, bytes]]:
    return [(root.number, root.digest) for root in await kept.trail.roots(1, 999) if root.number in numbers]


def stamping(authority: Authority) -> AnchorRow:
    return AnchorRow(kind=AnchorKind.TIMESTAMP, place=authority.url, authority=authority.certificate.read_bytes())


async def test_remote_holds_locked_roots_that_no_delete_marker_hides(
    kept: Kept, monkeypatch: pytest.MonkeyPatch
) -> None:
    renamed: dict[str, str] = {}
    objects, server = kept.node.service, Server(clock=CLOCK, rng=SystemRng())
    await kept.node.meta.control(CreateUser(name=ALICE.user), deadline=soon())
    await objects.create_bucket(ALICE, "far", deadline=soon())
    async with gateway(None, objects) as running:

        async def bucket(_remote: str, name: str) -> HttpBucket:
            keys = FixedCredentials(Keys(access_key=ACCESS_KEY, secret_key=SECRET_KEY))
            return HttpBucket(
                server, keys, ServerAddress(endpoint=f"http://127.0.0.1:{running.port}"), renamed.get(name, name)
            )

        kept, row = (
            Kept(kept.node, remotes=SimpleNamespace(bucket=bucket)),
            AnchorRow(kind=AnchorKind.REMOTE, place="r/far/a"),
        )
        await kept.write("ann")
        with pytest.raises(InvalidArgument, match="does not support object lock"):
            await kept.anchors.add("far", row)
        await objects.set_versioning(ALICE, "far", Versioning.ENABLED, deadline=soon())
        await objects.set_document(ALICE, "far", OBJECT_LOCK, b"enabled", deadline=soon())
        await kept.anchors.add("far", row)
        await kept.write("bob")
        await kept.anchors.work()
        for version in (await objects.list_versions(ALICE, VersionRequest(bucket="far"), deadline=soon())).versions:
            assert version.object.lock.until_unix_ms > CLOCK.unix_ms() + 2_191 * DAY_MS
            await objects.delete(ALICE, "far", version.object.key, deadline=soon())
        assert await held(kept) == await own(kept, 1, 2)
        monkeypatch.setattr("dwd.features.audit.retention.anchors.remote.RELOCK_PAGE", 1, raising=False)
        await kept.set(RETENTION_YEARS, "10")
        await kept.anchors.work()
        versions = (await objects.list_versions(ALICE, VersionRequest(bucket="far"), deadline=soon())).versions
        assert sum(one.object.lock.until_unix_ms > CLOCK.unix_ms() + 3_650 * DAY_MS for one in versions) == 2
        renamed["far"] = "gone"
        await kept.set(RETENTION_YEARS, "11")
        await kept.anchors.work()
        assert "not been extended to 11 years" in (await kept.anchors.rows())[0].value.error
        await server.close()


async def test_listing_of_versions_goes_on_where_the_server_says() -> None:
    """Source: AWS S3 API Reference, ListObjectVersions, for the markers."""
    more = "<IsTruncated>true</IsTruncated><NextKeyMarker>a</NextKeyMarker><NextVersionIdMarker>7</NextVersionIdMarker>"
    pages = (f"{more}<Version><Key>a</Key></Version>", "<Version><Key>b</Key></Version>")
    answers = [Scripted(body=f"<ListVersionsResult>{page}</ListVersionsResult>".encode()) for page in pages]
    async with scripted(answers) as (bucket, seen):
        assert [key async for key in bucket.iter_version_keys("")] == ["a", "b"]
    assert "key-marker=a" in seen[1].target
    assert "version-id-marker=7" in seen[1].target


async def test_region_follows_the_trail_and_refuses_a_rewritten_one(tmp_path: Path) -> None:
    async with clusters(tmp_path, "eu", "us") as world:
        await world.federate()
        eu = world.sites[0]
        kept, row = Kept(eu.node, links=eu.parts.links), AnchorRow(kind=AnchorKind.REGION, place="us")
        await kept.write("ann")
        with pytest.raises(InvalidArgument, match="no other region"):
            await kept.anchors.add("self", replace(row, place="eu"))
        await kept.anchors.add("us", row)
        for user in ("bob", "eve"):
            await kept.write(user)
        await kept.anchors.work()
        true = await own(kept, 3)
        assert await held(kept) == true
        rewritten = Kept(eu.node, links=eu.parts.links)
        for user in ("ann", "mallory", "eve", "dan"):
            await rewritten.write(user)
        await rewritten.anchors.work()
        assert "does not extend root 3" in (await kept.anchors.rows())[0].value.error
        assert await held(rewritten) == true


async def test_time_stamp_is_checked_kept_and_valid_for_openssl(kept: Kept, tmp_path: Path) -> None:
    with timestamp_authority(tmp_path / "tsa") as authority:
        await kept.anchors.add("tsa", row := stamping(authority))
        ((_, digest),) = await own(kept, 1)
        assert await held(kept) == [(1, digest)]
        (entry,) = [entry async for entry in kept.archive.iter_objects()]
        (authority.directory / "kept").write_bytes(await kept.archive.read(entry))
        assert b"OK" in authority.openssl(f"ts -verify -digest {digest.hex()} -in kept -CAfile root.pem")
        stranger = Authority(tmp_path / "stranger").certificate.read_bytes()
        with pytest.raises(Corrupt, match="invalid timestamp"):
            await kept.anchors.add("other", replace(row, authority=stranger))
        for answer in (authority.last, b"", b"\x30\x05\x30\x03\x02\x01\x02", bytes(1 << 17)):
            authority.canned = answer
            with pytest.raises(Corrupt, match="invalid timestamp"):  # replayed, empty, a refusal, endless
                await kept.anchors.add("other", row)
    assert [one.name for one in await kept.anchors.rows()] == ["tsa"]


async def test_bad_anchor_is_refused_and_changes_nothing(kept: Kept, tmp_path: Path, dead_connector: list[str]) -> None:
    row = replace(stamping(Authority(tmp_path / "tsa")), place="http://127.0.0.1:1/")
    cases: list[tuple[str, dict[str, Any], type[DwError]]] = [
        ("../x", {}, InvalidArgument),
        ("a", {"place": "file:///etc/passwd"}, InvalidArgument),
        ("a", {"place": "http://ann:secret@127.0.0.1/"}, InvalidArgument),
        ("a", {"place": "http://169.254.169.254/"}, PermissionDenied),
        ("a", {"authority": b"no PEM"}, InvalidArgument),
        ("a", {"kind": AnchorKind.REMOTE, "place": "aws"}, InvalidArgument),
    ]
    for name, change, error in cases:
        with pytest.raises(error):
            await kept.anchors.add(name, replace(row, **change))
    with pytest.raises(NotFound):
        await kept.anchors.remove("a")
    assert not await kept.anchors.rows()
    assert not kept.node.meta.view.buckets()
    assert not dead_connector


async def test_silent_anchor_holds_up_no_other_and_one_that_lost_a_root_says_so(kept: Kept) -> None:
    silent, taken = set[str](), asyncio.Queue[str]()

    def opened(name: str, _row: AnchorRow) -> Any:
        async def deposit(_root: object) -> None:
            await (asyncio.Event().wait() if name in silent else taken.put(name))

        async def nothing() -> AsyncIterator[Any]:
            for one in ():
                yield one

        return SimpleNamespace(deposit=deposit, held=nothing)

    kept.anchors._opened = opened
    for name in ("a", "b"):
        await kept.anchors.add(name, AnchorRow(kind=AnchorKind.REGION, place=name))
    with pytest.raises(AlreadyExists):
        await kept.anchors.add("a", AnchorRow(kind=AnchorKind.REGION, place="c"))
    silent.add("a")
    await kept.write("bob")
    async with asyncio.TaskGroup() as tasks:
        working = tasks.create_task(kept.anchors.work())
        assert [await taken.get() for _ in range(3)] == ["a", "b", "b"]
        working.cancel()
    with pytest.raises(Corrupt, match="no longer has it"):
        await held(kept)


@proves("AuditAnchorBehind")
async def test_anchor_alarms_while_it_lacks_a_root_for_hours(alerts: Bench, kept: Kept, tmp_path: Path) -> None:  # noqa: F811
    ANCHOR_BEHIND.watch(kept.anchors.measure_lags)
    with timestamp_authority(tmp_path / "tsa") as authority:
        await kept.anchors.add("tsa", stamping(authority))
        kept.clock.advance(86_400)
        await kept.anchors.work()
        await alerts.is_quiet("AuditAnchorBehind")
        authority.canned = b""
        await kept.write("bob")
        await kept.anchors.work()
        kept.clock.advance(4 * 3_600)
        await alerts.fires("AuditAnchorBehind")
        assert "invalid timestamp" in kept.anchors.list_cached_anchors()[0].value.error
        authority.canned = None
        await kept.anchors.work()
        await alerts.resolves("AuditAnchorBehind")
    assert (
        kept.anchors.list_cached_anchors()[0].value.anchored,
        kept.anchors.list_cached_anchors()[0].value.error,
    ) == (2, "")
