"""A remote tier in a cloud's bucket: old versions, and occasional server errors."""

import random  # noqa: TID251 - seeded, in a test

import pytest

from dwd.api.admin.storage_classes import list_tier_warnings
from dwd.objects.s3client.core.features import Feature
from dwd.objects.s3client.old_versions import keeps_versions_forever
from dwd.objects.s3client.probe import MemoryFeatures
from dwd.objects.tiering.remote_tiers import RemoteTiers
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.cloud import AFTER, FAULTS, serve_cloud
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.scripted_server import MODIFIED, Scripted, scripted
from tests.support.fakes.tier_node import ADMIN, DEPOT, tier_node
from tests.support.objects.bodies import BytesBody

pytestmark = pytest.mark.usefixtures("no_trash")
DATA = random.Random(0).randbytes(50_000)
EXPIRY = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>"


@pytest.fixture
async def cloud(monkeypatch):
    async with serve_cloud(monkeypatch, conditions=False, versioned=True) as served:
        yield served


@pytest.fixture
async def tiered(tmp_path, cloud, monkeypatch):
    async def open_bucket(_):
        return cloud.bucket

    async with tier_node(tmp_path) as node:
        monkeypatch.setattr(node.depots, "_open_bucket", open_bucket)
        yield node


async def put(tiered, key):
    headers = ObjectHeaders(storage_class="GLACIER")
    await tiered.service.put(ADMIN, "bkt", key, BytesBody(DATA + key.encode()), headers=headers, deadline=soon())
    await tiered.settle()


async def delete(tiered, key):
    await tiered.service.delete(ADMIN, "bkt", key, deadline=soon())
    await tiered.settle()


async def test_deletion_frees_every_version_when_an_upload_was_repeated(tiered, cloud):
    faults = iter([AFTER])
    cloud.fault = lambda *_: next(faults, None)
    await put(tiered, "a")
    assert cloud.stored_bytes() > 2 * len(DATA)
    assert not tiered.depots.resting
    await delete(tiered, "a")
    assert not any(cloud.versions.values())
    assert not await list_tier_warnings(tiered, str(DEPOT))


async def test_scan_finds_the_versions_that_a_plain_deletion_left(tiered, cloud):
    key = tiered.depots.object_key(DEPOT, name := "0" * 32)
    cloud.store(key, b"block")
    cloud.store(key, None)
    assert await tiered.depots.list_names(DEPOT.scheme, "") == (name,)
    assert await tiered.depots.list_names(DEPOT.scheme, name) == ()
    assert not await tiered.depots.remove(DEPOT.scheme, [name])
    assert not cloud.versions[key]


@pytest.mark.parametrize("obstacle", ["versions", "versionId", "versioning versionId", "lock"])
async def test_operator_is_warned_when_versions_cannot_be_deleted(tiered, cloud, obstacle):
    cloud.denied, cloud.has_lock = set(obstacle.split()), obstacle == "lock"
    await put(tiered, "a")
    await put(tiered, "b")
    await delete(tiered, "a")
    assert len(cloud.current()) == 1
    assert cloud.stored_bytes() > 2 * len(DATA)
    assert "keeps old versions" in (await list_tier_warnings(tiered, str(DEPOT)))[0]
    cloud.rules = f"<Rule><Status>Enabled</Status><Filter><Prefix>blocks/</Prefix></Filter>{EXPIRY}</Rule>"
    assert not await list_tier_warnings(tiered, str(DEPOT))


@pytest.mark.parametrize(
    ("rule", "is_kept"),
    [
        (f"<Status>Enabled</Status><Filter/>{EXPIRY}", False),
        (f"<Status>Enabled</Status><Prefix>a</Prefix>{EXPIRY}", False),
        (f"<Status>Enabled</Status><Prefix>b</Prefix>{EXPIRY}", True),
        (f"<Status>Disabled</Status><Filter/>{EXPIRY}", True),
        (f"<Status>Enabled</Status><Filter><Tag><Key>k</Key></Tag></Filter>{EXPIRY}", True),
        ("<Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration>", True),
    ],
)
async def test_only_a_rule_for_all_old_versions_under_the_prefix_counts(cloud, rule, is_kept):
    cloud.rules = f"<Rule>{rule}</Rule>"
    assert await keeps_versions_forever(cloud.bucket, "a/") == is_kept


async def test_blocks_move_and_are_freed_when_any_request_may_fail(tiered, cloud):
    rng = random.Random(3)
    cloud.fault = lambda *_: rng.choice(FAULTS) if rng.random() < 0.3 else None
    for key in "abcdef":
        await put(tiered, key)
        tiered.depots.resting.clear()
    for key in "abc":
        await delete(tiered, key)
        tiered.depots.resting.clear()
    cloud.fault = lambda *_: None
    assert cloud.late
    cloud.deliver()
    for key in "def":
        opened = await tiered.service.open(ADMIN, "bkt", key, deadline=soon())
        assert b"".join([bytes(piece) async for piece in opened.chunks()]) == DATA + key.encode()
    names = await tiered.depots.list_names(DEPOT.scheme, "")
    assert len(names) >= 3
    assert not await tiered.depots.remove(DEPOT.scheme, names)
    assert not cloud.stored_bytes()


@pytest.mark.parametrize("checks_md5", [False, True])
async def test_tier_reads_a_block_back_from_a_kms_bucket_only_when_the_server_checks_no_digest(checks_md5) -> None:
    headers = {"etag": f'"{"a" * 32}"', "x-amz-server-side-encryption": "aws:kms", "last-modified": MODIFIED}
    store = MemoryFeatures(frozenset({Feature.CONTENT_MD5} if checks_md5 else ()))
    async with scripted([Scripted(headers=headers), Scripted(headers=headers, body=b"block")], store=store) as served:
        bucket, seen = served
        await RemoteTiers._put(None, bucket, "k", b"block")
    assert [request.method for request in seen] == (["PUT"] if checks_md5 else ["PUT", "GET"])
