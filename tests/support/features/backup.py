"""Prepares backup targets, objects and restores."""

import os
from contextlib import asynccontextmanager
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Conflict
from dwd.base.ids import JobId
from dwd.base.units import MIB
from dwd.base.versions import Lock, Versioning
from dwd.features.backup.repository.targets.locations import open_target
from dwd.features.backup.restore.verifier import RestoreVerifier
from dwd.objects.bodies import GivenBody
from dwd.objects.core.headers import DEFAULT
from dwd.objects.core.object_lock import LockRule, encode_rule
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import CompletedPart
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import OWNER, Site


@asynccontextmanager
async def on_s3(running, monkeypatch, bucket, headers=None):
    assert (await running.call("PUT", f"/{bucket}", headers=headers)).status == 200
    await running.call("PUT", f"/{bucket}/backups-of-others", b"x")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", ACCESS_KEY)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET_KEY)
    monkeypatch.setenv("AWS_REGION", running.region)
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", f"http://127.0.0.1:{running.port}")
    monkeypatch.delenv("AWS_CA_BUNDLE", raising=False)
    async with open_target(f"s3://{bucket}/backups") as opened:
        yield opened


async def failed_restore(site: Site, **arguments: str) -> JobId:
    """Returns a job that has placed everything, and then failed."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RestoreVerifier, "prove", AsyncMock(side_effect=Conflict("test.ended", "the job ends here")))
        job = await site.start(**arguments)
        assert (await site.node.ended(job)).error_code == "test.ended"
    return job


BLOCK, LARGE = os.urandom(40_000), os.urandom(5 * MIB)
SEALED = Encryption(mode=EncryptionMode.CLUSTER)
HELD = replace(DEFAULT, tags={"a": "b"}, lock=Lock(hold=True))


async def keep_versions(site: Site) -> None:
    await site.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    await site.objects.set_document(OWNER, "photos", "object-lock", encode_rule(LockRule()), deadline=soon())


async def upload(site: Site, key: str, *bodies: bytes) -> None:
    where, parts = (OWNER, "photos", key), []
    made = await site.objects.create_upload(
        *where, headers=DEFAULT, checksum_kind=None, encryption=SEALED, deadline=soon()
    )
    for number, body in enumerate(bodies, 1):
        part = await site.objects.put_part(*where, made.upload_id, number, GivenBody(body), deadline=soon())
        parts.append(CompletedPart(number=number, etag=part.etag))
    await site.objects.complete_upload(*where, made.upload_id, tuple(parts), deadline=soon())
