"""dwctl compliance: classes, what they keep, disposal and cryptography."""

from collections.abc import Callable
from pathlib import Path

from dwd.pb.admin.v1 import classes_pb2 as pb
from dwd.pb.admin.v1 import compliance_pb2
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
CHARTS = pb.BucketClasses(
    bucket="charts",
    labels=[pb.ClassLabel(data_class="internal"), pb.ClassLabel(data_class="phi", prefix="p/")],
    retentions=[pb.ClassRetention(data_class="phi", seconds=2_192 * 86_400)],
    holds=[pb.LegalHold(name="case", data_class="phi")],
)


def test_classes_shows_what_keeps_each_class(dwctl: Dwctl, node: Node) -> None:
    node.answers["ListClasses"] = pb.ListClassesReply(buckets=[CHARTS])
    assert dwctl("compliance", "classes").out.splitlines()[1:] == [
        "charts\tinternal\t-\t-\t-\t-",
        "charts\tphi\tp/\t-\t6y\tcase",
    ]


def test_classify_and_hold_ask_only_when_a_bucket_gains_object_lock(dwctl: Dwctl, node: Node) -> None:
    node.answers |= dict.fromkeys(("PlanClassChange", "Classify", "PlaceLegalHold"), pb.ClassChanges(buckets=[CHARTS]))
    lines = (("classify", "charts", "internal", "--tag", "a=b"), ("hold", "place", "case", "phi", "--reason", "suit"))
    assert [dwctl("compliance", *line).code for line in lines] == [0, 0]
    node.answers["PlanClassChange"] = pb.ClassChanges(gain_lock=["charts"])
    assert all("object lock will be enabled permanently" in dwctl("compliance", *line).err for line in lines)
    assert node.changed == ["Classify", "PlaceLegalHold"]


def test_hold_shows_the_warnings_of_the_node(dwctl: Dwctl, node: Node) -> None:
    node.answers |= {"PlanClassChange": pb.ClassChanges(), "PlaceLegalHold": pb.ClassChanges(warnings=["us may lag"])}
    assert "warning: us may lag" in dwctl("compliance", "hold", "place", "case", "phi", "--reason", "suit").err


def test_class_phi_enables_hipaa_for_the_bucket_after_its_plan_was_agreed_to(dwctl: Dwctl, node: Node) -> None:
    node.answers |= dict.fromkeys(("PlanClassChange", "Classify"), pb.ClassChanges())
    node.answers["PlanFramework"] = compliance_pb2.FrameworkPlan(title="HIPAA for charts")
    node.answers["EnableFramework"] = compliance_pb2.ComplianceStatus()
    assert "Enable HIPAA for charts?" in dwctl("compliance", "classify", "charts", "phi").err
    assert dwctl("compliance", "classify", "charts", "phi", "--no-enforce").code == 0
    assert dwctl("compliance", "classify", "charts", "phi", "--yes").code == 0
    assert node.changed == ["Classify", "Classify", "EnableFramework"]
    assert (node.asked[-1][1].framework, node.asked[-1][1].bucket) == ("hipaa", "charts")


def test_retain_and_release_always_ask(dwctl: Dwctl, node: Node) -> None:
    node.answers |= dict.fromkeys(("PlanClassChange", "SetClassRetention", "ReleaseLegalHold"), pb.ClassChanges())
    lines = (("hold", "release", "case", "--reason", "over"), ("retain", "phi", "1y"))
    assert all(dwctl("compliance", *line).code for line in lines)
    assert not any(dwctl("compliance", *line, "--yes").code for line in lines)
    assert node.changed == ["ReleaseLegalHold", "SetClassRetention"]
    assert node.asked[-1][1].seconds == 366 * 86_400


def test_proposal_is_listed_and_decided(dwctl: Dwctl, node: Node) -> None:
    found = pb.ClassProposal(name="p1", bucket="charts", data_class="confidential", detector="IBAN", key="a")
    node.answers["ListClassProposals"] = pb.ListClassProposalsReply(proposals=[found])
    node.answers |= dict.fromkeys(("PlanClassChange", "DecideClassProposal"), pb.ClassChanges())
    assert "p1\tcharts\t-\tconfidential\tIBAN\ta" in dwctl("compliance", "proposal", "list").out
    for verb in ("accept", "dismiss"):
        assert dwctl("compliance", "proposal", verb, "p1").code == 0
        assert node.asked[-1][1].accept == (verb == "accept")


def test_certificate_says_when_it_is_not_complete_and_is_written_as_signed(
    dwctl: Dwctl, node: Node, tmp_path: Path
) -> None:
    found = pb.DisposalCertificate(job="j7", bucket="charts", remains=["A device was silent."], file="{signed}\n")
    node.answers |= {"GetDisposal": found, "ListDisposals": pb.ListDisposalsReply(disposals=[found])}
    out = dwctl("compliance", "certificate", "show", "j7", "--out", str(tmp_path / "j7.json")).out
    assert all(text in out for text in ("NOT COMPLETE", "A device was silent."))
    assert (tmp_path / "j7.json").read_text() == "{signed}\n"
    assert dwctl("compliance", "certificate", "list").out.endswith("\tno\n")


def test_crypto_claims_no_certificate_even_with_a_provider(dwctl: Dwctl, node: Node) -> None:
    old = pb.KeyAge(kind="keyring", days=731, days_max=730)
    node.answers["GetCrypto"] = pb.CryptoStanding(fips_mode=True, fips_provider="Provider 3", ages=[old])
    out = dwctl("compliance", "crypto").out
    assert all(text in out for text in ("Provider 3", "dwd is not certified under FIPS 140-3 or 140-2", "TOO OLD"))
