"""A script that relied on an omitted option being reset is told that it stays."""

import pytest

from dwd.pb.admin.v1 import lifecycle_pb2


@pytest.mark.parametrize(
    ("option", "limits", "reset"),
    [
        ("--bytes=1KiB", (1024, 7), "--objects=0"),
        ("--bytes=0", (0, 7), "--objects=0"),
        ("--objects=0", (5, 0), "--bytes=0"),
    ],
)
def test_quota_keeps_the_other_limit(dwctl, node, option, limits, reset):
    node.answers["ShowQuota"] = node.answers["SetQuota"] = lifecycle_pb2.QuotaInfo(bytes=5, objects=7)
    assert f"pass {reset}" in dwctl("user", "quota", "ann", option).err
    request = node.asked[-1][1]
    assert (request.bytes, request.objects) == limits
