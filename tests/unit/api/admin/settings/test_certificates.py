"""A certificate is stored only if S3 can serve it."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from dwd.api.admin.rpc.cluster_settings.certificates import list_certificates
from dwd.base.errors import InvalidArgument
from dwd.net.keys.keyring import new_keyring
from dwd.node.config.load import load
from dwd.pb.admin.v1 import settings_pb2 as pb
from tests.support.s3.certificate import self_signed
from tests.unit.api.admin.settings.desk import opened


async def test_refused_or_planned_certificate_is_not_stored(tmp_path: Path) -> None:
    def build_request(*names: str, dry_run: bool = False) -> pb.StoreTlsCertificateRequest:
        chain, key = self_signed(tmp_path, *names)
        return pb.StoreTlsCertificateRequest(chain=chain.read_text(), private_key=key.read_text(), dry_run=dry_run)

    async with opened(tmp_path) as desk:
        ring, store = new_keyring(), desk.service.StoreTlsCertificate
        desk.context.keyring, desk.context.s3 = lambda: ring, lambda: SimpleNamespace(scheme="http")
        desk.context.get = lambda _: SimpleNamespace(own=load(None, {"DWD_S3_PUBLIC_URL": "https://s3.test"}))
        first = await store(build_request("s3.test", "old.test"), None)
        await desk.send(pb.SettingsChangeRequest(wishes=first.wishes))

        with pytest.raises(InvalidArgument, match=r"not valid for s3\.test"):
            await store(build_request("other.test"), None)
        planned = await store(build_request("s3.test", dry_run=True), None)
        assert planned.plan.risks == ["Clients that connect to old.test may be locked out."]
        assert [each.id for each in list_certificates(desk.context).certificates] == [first.id]
