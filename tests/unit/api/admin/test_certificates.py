"""What is said of certificates and authorities that end soon."""

import pytest

from dwd.api.admin.context import CertificateStatus
from dwd.api.admin.rpc.status import certificate_alarms, certificate_info, has_urgent_expiry
from dwd.net.pki.renewal import Life
from dwd.pb.admin.v1 import admin_pb2 as pb

DAY_MS = 86_400_000
NOW_MS = 1_000 * DAY_MS


def node(days: float, failing: str = "") -> pb.NodeInfo:
    life = Life(begins_unix_ms=NOW_MS - 90 * DAY_MS, ends_unix_ms=NOW_MS + int(days * DAY_MS))
    standing = CertificateStatus(life=life, issuer="aa", authorities={"aa": life, "bb": life}, failing=failing)
    return pb.NodeInfo(id="1", name="n1", certificate=certificate_info(standing, NOW_MS))


def test_a_certificate_is_told_as_the_node_knows_it() -> None:
    found = node(22).certificate
    assert (found.issuer, list(found.trusted), found.alarm, found.failing) == ("aa", ["aa", "bb"], "", "")
    assert found.ends_unix_ms - found.begins_unix_ms == 112 * DAY_MS


@pytest.mark.parametrize(
    ("days", "told"),
    [
        (40, []),
        (20, ["node n1: certificate expires in 20 days: why"]),
        (6, ["node n1: certificate expires in 6 days: why"]),
        (-1, ["node n1: certificate has expired: why"]),
    ],
)
def test_the_end_of_a_certificate_is_told_in_time(days: float, told: list[str]) -> None:
    assert certificate_alarms([node(days, "why")], [], NOW_MS) == told
    assert has_urgent_expiry([node(days)], []) is (days < 7)


def test_a_node_that_does_not_answer_alarms_nobody() -> None:
    assert certificate_alarms([pb.NodeInfo(id="1", name="n1", state="down")], [], NOW_MS) == []


def test_the_end_of_the_authority_that_signs_is_told() -> None:
    ends = NOW_MS + 6 * DAY_MS
    found = [
        pb.Authority(name="aa", state="signing", ends_unix_ms=ends, alarm="urgent"),
        pb.Authority(name="bb", state="old", ends_unix_ms=ends, alarm="urgent"),
    ]
    assert certificate_alarms([], found, NOW_MS) == ["CA aa, which signs all certificates, expires in 6 days"]
