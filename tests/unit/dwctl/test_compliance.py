"""dwctl compliance: frameworks, keys, grants and emergency access."""

from collections.abc import Callable

from dwd.pb.admin.v1 import compliance_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
TLS = pb.CheckStanding(framework="hipaa", bucket="phi", check="transit.tls", state="enforced", proof="it was refused")
REST = pb.CheckStanding(
    framework="hipaa", check="rest.encryption", state="violated", since_unix_ms=1_000, why="it is plain", hint="encrypt"
)


def test_enable_says_what_is_refused_and_missing_before_it_changes_anything(dwctl: Dwctl, node: Node) -> None:
    promise = pb.CheckPromise(check="transit.tls", promise="Plain HTTP is refused.")
    node.answers["PlanFramework"] = pb.FrameworkPlan(title="HIPAA for phi", refuses=[promise], missing=["no TLS"])
    node.answers["EnableFramework"] = pb.ComplianceStatus(checks=[TLS])
    out = dwctl("compliance", "enable", "hipaa", "--bucket", "phi", "--dry-run").out
    assert all(text in out for text in ("Plain HTTP is refused.", "Currently missing:\n  no TLS"))
    assert [name for name, _ in node.asked] == ["PlanFramework"]
    ran = dwctl("compliance", "enable", "hipaa", "--bucket", "phi", "--yes")
    assert "HIPAA for phi is enabled: 1 enforced" in ran.err
    assert node.asked[-1] == ("EnableFramework", pb.FrameworkRequest(framework="hipaa", bucket="phi"))
    node.answers["DisableFramework"] = pb.DisableFrameworkReply(title="HIPAA for phi")
    assert dwctl("compliance", "disable", "hipaa", "--yes").out == "HIPAA for phi is disabled\n"


def test_violation_is_told_with_its_time_and_fails_only_the_test(dwctl: Dwctl, node: Node) -> None:
    node.answers["GetComplianceStatus"] = node.answers["RunSelfTests"] = pb.ComplianceStatus(checks=[TLS, REST])
    for verb, code in (("status", 0), ("test", 1)):
        ran = dwctl("compliance", verb)
        assert ran.code == code
        assert "(hipaa, all buckets) is violated since 1970-01-01 00:00:01Z: it is plain\n  next: encrypt" in ran.err


def test_violations_come_first_and_proofs_only_when_asked_for(dwctl: Dwctl, node: Node) -> None:
    node.answers["GetComplianceStatus"] = pb.ComplianceStatus(checks=[TLS, REST])
    ran = dwctl("compliance", "status")
    assert [line.split("\t")[0] for line in ran.out.splitlines()] == ["check", "rest.encryption", "transit.tls"]
    assert ran.err.endswith("1 violated, 1 enforced\n")
    assert TLS.proof not in ran.out + ran.err
    assert TLS.proof in dwctl("compliance", "status", "--proofs").err


def test_times_of_grants_are_sent_as_seconds_and_none_is_zero(dwctl: Dwctl, node: Node) -> None:
    node.answers["AddGrant"] = node.answers["OpenBreakGlass"] = pb.AccessGrant(id="7", bucket="phi", person="jane")
    add = ("compliance", "grant", "add", "jane", "--bucket", "phi", "--purpose", "payment")
    for words, seconds in ((add, 0), ((*add, "--for", "2d"), 172_800)):
        assert dwctl(*words).code == 0
        assert node.asked[-1][1].seconds == seconds
    assert dwctl(*add, "--for", "0s").code == 2
    assert "break-glass review 7" in dwctl("compliance", "break-glass", "open", "--bucket", "phi", "--reason", "x").out
    assert node.asked[-1][1].seconds == 3_600
