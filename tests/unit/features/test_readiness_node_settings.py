"""A standby is not ready unless all its nodes serve clients alike."""

from unittest.mock import Mock

import pytest

from dwd.base.errors import Unavailable
from dwd.features.readiness import collection
from dwd.pb.admin.v1.admin_pb2 import ListSettingsReply, Setting

DOMAIN = Setting(section="s3", key="domain", value="s3.test", is_drift=True)
TLS = Setting(section="tls", key="s3_certificate", value="/certs/s3.pem")


@pytest.mark.parametrize(
    ("second", "problem"),
    [
        ([DOMAIN, TLS], ""),
        ([DOMAIN, Setting(section="tls", key="s3_certificate_id", value="a" * 16)], ""),
        ([DOMAIN, TLS, Setting(section="raft", key="tick_ms", is_pending=True)], ""),
        ([DOMAIN, Setting(section="tls", key="s3_certificate")], "S3 has no TLS certificate on n2"),
        ([Setting(section="s3", key="domain", value="other.test"), TLS], "s3.domain differs between nodes"),
        ([Setting(section="s3", key="domain", is_pending=True), TLS], "s3.domain waits for a restart of n2"),
    ],
)
async def test_standby_is_not_ready_when_another_node_serves_differently(monkeypatch, second, problem) -> None:
    async def list_settings(_: object, name: str) -> ListSettingsReply:
        if name == "n3":
            raise Unavailable("rpc.unavailable", "it does not answer")
        return ListSettingsReply(settings=[DOMAIN, TLS] if name == "n1" else second)

    monkeypatch.setattr(collection, "list_node_settings", list_settings)
    nodes = await collection.fetch_node_settings(Mock(), ("n1", "n2", "n3"))
    weaknesses = collection.find_setting_weaknesses(nodes, ["s3.domain"])
    assert [each.problem.partition(";")[0] for each in weaknesses if each.is_warning] == ([problem] if problem else [])
