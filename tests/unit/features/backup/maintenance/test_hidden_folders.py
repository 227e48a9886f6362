"""An object has the name of one of the repository's folders."""

from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import DwError
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.repository.targets.locations import open_target
from dwd.objects.transfer.remotes import Remotes
from tests.support.s3.second_servers import minio

LOCK = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": "2100-01-01T00:00:00Z"}


@pytest.fixture
async def s3(keep, tmp_path, monkeypatch):
    with minio(tmp_path) as server:
        server.client().create_bucket(Bucket="far", ObjectLockEnabledForBucket=True)
        monkeypatch.setenv("AWS_ENDPOINT_URL_S3", server.endpoint)
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", server.access_key)
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", server.secret_key)
        async with open_target("s3://far/r") as target:
            monkeypatch.setattr(Remotes, "bucket", AsyncMock(return_value=target._bucket))
            await policies(keep.parts).remove("p")
            await keep.call("RemoveRepository")
            await keep.call("AddRepository", location="cloud:far/r", recipients=[keep.identity.recipient])
            await keep.retain(last=1, continuous=True)
            yield server.client()


@pytest.mark.slow
async def test_hidden_folder_is_named_and_stops_prunes_on_minio(keep, s3, tmp_path):
    stamps = [await keep.back_up("a"), await keep.ship("b")]
    segments = s3.list_objects_v2(Bucket="far", Prefix="r/archive/")["Contents"][0]["Key"].rpartition("/")[0]
    for key in ("r/holds", "r/config", "r/manifests", "r/packs", "r/archive/p", "r", segments):
        s3.put_object(Bucket="far", Key=key, Body=b"junk", **LOCK)
        if key != "r/packs":
            s3.delete_object(Bucket="far", Key=key)
        for kind in ("backup.verify", "backup.prune"):
            assert f"{key!r} hides the folder" in await keep.failed(kind)
        if key == segments:
            with pytest.raises(DwError, match="hides the folder"):
                await keep.restorable()
        else:
            assert await keep.restorable() == stamps
        (tmp_path / "data/far" / key / "xl.meta").rename(tmp_path / "moved")
    await keep.done("backup.prune", repo="r")
    await keep.done("backup.verify", repo="r", depth="content")
    assert await keep.restorable() == stamps


async def test_object_named_like_an_empty_folder_is_harmless_on_other_servers(keep, cloud):
    await keep.back_up("a")
    cloud.store("r/holds", b"junk")
    await keep.done("backup.prune", repo="r")
