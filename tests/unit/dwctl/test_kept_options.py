"""What becomes of a stored value whose option is omitted."""

import pytest

from dwd.pb.admin.v1 import ldap_pb2, lifecycle_pb2


@pytest.mark.parametrize(
    ("options", "limits", "dropped"),
    [
        ("--bytes=1KiB", (1024, 0), "--objects=7"),
        ("--objects=2", (0, 2), "--bytes=5"),
        ("--bytes=1KiB --objects=0", (1024, 0), ""),
        ("--none", (0, 0), ""),
    ],
)
def test_quota_drops_an_omitted_limit_and_warns(dwctl, node, options, limits, dropped):
    node.answers["ShowQuota"] = node.answers["SetQuota"] = lifecycle_pb2.QuotaInfo(bytes=5, objects=7)
    assert dwctl("user", "quota", "ann", *options.split()).err.partition("add ")[2].strip() == dropped
    request = node.asked[-1][1]
    assert (request.bytes, request.objects) == limits


@pytest.mark.parametrize(("option", "seconds"), [("--user-filter=", 5), ("--sync-every=60s", 60)])
def test_sync_interval_changes_only_if_it_is_given(dwctl, node, option, seconds):
    node.ldap, node.ldap_pb = node, ldap_pb2
    node.answers["GetLdap"] = node.answers["SetLdap"] = ldap_pb2.LdapStatus(
        configured=True, settings={"sync_seconds": 5}
    )
    assert dwctl("ldap", "set", option).code == 0
    assert node.asked[-1][1].settings.sync_seconds == seconds
