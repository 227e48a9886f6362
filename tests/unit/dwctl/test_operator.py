"""dwctl operator: keys made here, contexts written whole, certificates renewed by themselves."""

import json
import os
import stat
from collections.abc import Callable
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from dwctl import renewal
from dwctl.context import ClusterContext, read_cluster
from dwctl.credentials import load_credentials, read_credentials
from dwd.base.errors import AlreadyExists, OutcomeUnknown, PermissionDenied, Unavailable
from dwd.base.ids import ClusterId
from dwd.net.pki.authority import Authority, create_authority
from dwd.pb.admin.v1 import operators_pb2 as pb
from dwd.runtime.clock import SystemClock
from tests.support.cli.credentials import Moved, write
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
CLOCK = SystemClock()
DAY_MS = 86_400_000


@pytest.fixture
def authority() -> Authority:
    return create_authority(ClusterId("ab" * 16), clock=Moved(-100))


class Signing(Node):
    """A node that signs what it is asked to."""

    def __init__(self, authority: Authority) -> None:
        super().__init__()
        self.authority = authority
        self.bundle = authority.certificate

    def ask(self, method: str, request: Any, **options: object) -> Any:
        if method in {"AddOperator", "RenewOperator"} and method not in self.answers:
            self.asked.append((method, request))
            name = getattr(request, "name", "ann")
            signed = self.authority.sign_operator(request.certificate_request, name, clock=CLOCK)
            info = pb.OperatorInfo(name=name, role="auditor", ends_unix_ms=CLOCK.unix_ms() + 30 * DAY_MS)
            place = pb.Place(id="00000000000000a1", name="n1", grpc="h1:7400", s3="h1:7480", admin="h1:7490")
            return pb.IssuedOperator(
                operator=info, certificate=signed, authority=self.bundle, cluster_name="lab", nodes=[place]
            )
        return super().ask(method, request, **options)


@pytest.fixture
def signing(authority: Authority, node: Node, monkeypatch: pytest.MonkeyPatch) -> Signing:
    made = Signing(authority)

    @contextmanager
    def connected(_cluster: object) -> Any:
        yield made

    monkeypatch.setattr("dwctl.session.connected", connected)
    return made


def test_added_operator_gets_a_directory_that_dwctl_can_use_and_the_key_is_never_sent(
    dwctl: Dwctl, signing: Signing, tmp_path: Path
) -> None:
    out = tmp_path / "ann"
    ran = dwctl("operator", "add", "ann", "--role", "auditor", "--out", str(out), "--json")
    assert (ran.code, ran.document["role"]) == (0, "auditor")
    papers = load_credentials(read_cluster(out / "cluster.json"))
    assert papers.name == "ann"
    assert json.loads((out / "cluster.json").read_text())["nodes"][0]["grpc"] == "h1:7400"
    assert {stat.S_IMODE(file.stat().st_mode) for file in out.iterdir()} == {0o600}
    assert stat.S_IMODE(out.stat().st_mode) == 0o700
    (method, request), *_ = signing.asked
    assert (method, request.name, request.role) == ("AddOperator", "ann", "auditor")
    sent = request.SerializeToString()
    assert b"PRIVATE" not in sent
    assert papers.key.splitlines()[1] not in sent


def test_nothing_is_left_when_the_cluster_refuses(dwctl: Dwctl, signing: Signing, tmp_path: Path) -> None:
    signing.answers["AddOperator"] = AlreadyExists("meta.operator_exists", "there is an operator ann already")
    assert dwctl("operator", "add", "ann", "--out", str(tmp_path / "ann")).code == 8
    assert not (tmp_path / "ann").exists()


def test_addition_goes_on_with_the_same_key_when_its_outcome_was_not_known(
    dwctl: Dwctl, signing: Signing, tmp_path: Path
) -> None:
    out = tmp_path / "ann"
    signing.answers["AddOperator"] = OutcomeUnknown("dwctl.outcome_unknown", "the call broke off")
    ran = dwctl("operator", "add", "ann", "--out", str(out))
    assert ran.code == 6
    key = (out / "operator.key").read_bytes()
    del signing.answers["AddOperator"]
    assert dwctl("operator", "add", "ann", "--out", str(out)).code == 0
    assert (out / "operator.key").read_bytes() == key
    taken = dwctl("operator", "add", "bea", "--out", str(out))
    assert taken.code == 8, "the directory is another operator's"


def info(name: str, *, days: float, state: str = "active", role: str = "admin") -> pb.OperatorInfo:
    ends = NOW_MS + int(days * DAY_MS) if days else 0
    return pb.OperatorInfo(name=name, role=role, state=state, ends_unix_ms=ends, added_by="operator/operator")


NOW_MS = 1_800_000_000_000


def test_list_tells_days_left(dwctl: Dwctl, node: Node) -> None:
    found = [info("ann", days=12), info("bea", days=-3, state="expired"), info("old", days=0)]
    node.answers["ListOperators"] = pb.ListOperatorsReply(operators=found, known=True, now_unix_ms=NOW_MS)
    ran = dwctl("operator", "list")
    assert [line.split("\t")[3] for line in ran.out.splitlines()[1:]] == ["12 days", "expired", "unknown"]
    told = dwctl("operator", "list", "--json").document["operators"]
    assert [one["days_left"] for one in told] == [12.0, -3.0, None]
    assert "12 days" in dwctl("operator", "show", "ann").out
    assert dwctl("operator", "show", "nobody").code == 3


def test_revocation_names_the_operator(dwctl: Dwctl, node: Node) -> None:
    node.answers["RevokeOperator"] = info("ann", days=3, state="revoked")
    assert dwctl("operator", "revoke", "ann").code == 4, "nobody was asked"
    assert not node.asked
    assert dwctl("operator", "revoke", "ann", "--yes").code == 0
    assert node.asked[0][1].name == "ann"


@pytest.fixture
def context(cluster: Path, authority: Authority) -> ClusterContext:
    """With a certificate of 30 days, made 21 days ago."""
    found = read_cluster(cluster)
    write(found, authority.issue_operator("ann", clock=Moved(-21), lasting=timedelta(days=30)))
    return found


def days_left(context: ClusterContext) -> float:
    return load_credentials(context).seconds_left(CLOCK.unix_ms()) / 86_400


def test_certificate_is_renewed_for_the_same_key_when_two_thirds_are_over(
    context: ClusterContext, authority: Authority
) -> None:
    node: Any = Signing(authority)
    key = context.key.read_bytes()
    renewal.renew_when_due(node, context)
    assert days_left(context) > 29
    assert context.key.read_bytes() == key
    renewal.renew_when_due(node, context)
    assert len(node.asked) == 1, "it is not due any more"


def test_certificate_is_not_renewed_before(context: ClusterContext, authority: Authority) -> None:
    write(context, authority.issue_operator("ann", clock=Moved(-19), lasting=timedelta(days=30)))
    node: Any = Signing(authority)
    renewal.renew_when_due(node, context)
    assert not node.asked


def test_certificate_is_renewed_when_the_cluster_signs_with_a_new_authority(
    context: ClusterContext, authority: Authority
) -> None:
    write(context, authority.issue_operator("ann", clock=CLOCK))
    new = create_authority(ClusterId("ab" * 16), clock=CLOCK)
    context.authority.write_bytes(new.certificate + authority.certificate)
    node: Any = Signing(new)
    node.bundle = new.certificate + authority.certificate
    renewal.renew_when_due(node, context)
    assert read_credentials(context).is_of_present_authority


@pytest.mark.parametrize(
    "error", [Unavailable("x.y", "nobody answers"), PermissionDenied("operator.revoked", "revoked"), OSError("disk")]
)
def test_command_does_not_fail_when_the_renewal_does_and_it_is_not_tried_each_time(
    context: ClusterContext, error: Exception
) -> None:
    node: Any = Node(answers={"RenewOperator": error})
    for _ in range(3):
        renewal.renew_when_due(node, context)
    assert len(node.asked) == 1
    os.utime(renewal._get_attempt_marker_path(context), (1, 1))
    renewal.renew_when_due(node, context)
    assert len(node.asked) == 2
    assert days_left(context) > 8


def test_renewal_that_is_asked_for_says_what_went_wrong(
    context: ClusterContext, authority: Authority, dwctl: Dwctl, signing: Signing, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(signing, "cluster", context, raising=False)
    assert dwctl("operator", "renew").code == 0
    assert days_left(context) > 29
    signing.answers["RenewOperator"] = PermissionDenied("operator.revoked", "operator ann was revoked")
    assert dwctl("operator", "renew").code == 7


def test_context_show_tells_who_one_is_and_what_is_wrong(
    context: ClusterContext, authority: Authority, dwctl: Dwctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = Node(answers={"WhoAmI": pb.WhoAmIReply(name="ann", role="backup")})

    @contextmanager
    def connected(_cluster: object) -> Any:
        yield node

    monkeypatch.setenv("DWCTL_CLUSTER", str(context.path))
    monkeypatch.setattr("dwctl.commands.context.connected", connected)
    told = dwctl("context", "show", "--json").document
    assert (told["operator"], told["role"], round(told["days_left"])) == ("ann", "backup", 9)
    node.answers["WhoAmI"] = Unavailable("dwctl.no_node_answers", "no node answers")
    ran = dwctl("context", "show")
    assert ran.code == 5
    assert "operator     ann" in ran.out
    assert "no node answers" in ran.err
