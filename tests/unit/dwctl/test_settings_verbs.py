"""dwctl settings and dwctl cluster tier."""

from collections.abc import Callable
from pathlib import Path

import pytest

from dwctl.dry_run import Withheld, stop_if_dry_run
from dwctl.invocation import Invocation, use_invocation
from dwd.base.errors import Conflict
from dwd.pb.admin.v1 import admin_pb2
from dwd.pb.admin.v1 import settings_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
MOVE = pb.SettingMove(name="scrub.period", before="7", after="1", before_source="default", after_source="tier")
LINE = "scrub.period: 7 (default) -> 1 (tier)\n"
LAGGING = pb.SettingOnNode(node="n3", state="lagging", uses="7", should_use="1", why="it has version 4")
VALUES = pb.ListClusterSettingsReply(
    version=4,
    settings=[
        pb.SettingValue(name="blocks.tier", value="high-stakes", source="cluster"),
        pb.SettingValue(name="heal.pace", value="auto", source="default"),
        pb.SettingValue(name="heal.pace", scope="node n2", value="1MiB", source="node"),
        pb.SettingValue(name="scrub.period", value="1", source="tier"),
    ],
)


@pytest.fixture(autouse=True)
def answers(node: Node) -> None:
    node.answers["ListClusterSettings"] = VALUES
    node.answers["PlanSettings"] = pb.SettingsChange(base_version=4, changes=True, effects=[MOVE])
    node.answers["ChangeSettings"] = pb.SettingsChange(version=5, changes=True, effects=[MOVE], nodes=3)


def test_values_are_listed_and_got(dwctl: Dwctl) -> None:
    assert dwctl("settings", "list", "--changed").out.splitlines()[1:] == [
        "blocks.tier\tcluster\tcluster\thigh-stakes",
        "heal.pace\tnode n2\tnode\t1MiB",
        "scrub.period\tcluster\ttier\t1",
    ]
    assert dwctl("settings", "get", "blocks.tier").out == "high-stakes\n"
    tier = dwctl("cluster", "tier", "show", "--json").document
    assert (tier["tier"], [one["name"] for one in tier["settings"]]) == ("high-stakes", ["scrub.period"])


@pytest.mark.parametrize(
    ("words", "wishes"),
    [
        (("set", "a", "x=y"), [pb.SettingWish(name="a", value="x=y")]),
        (
            ("set", "a=1", "b=", "--node", "n2"),
            [pb.SettingWish(name=n, value=v, node="n2") for n, v in (("a", "1"), ("b", ""))],
        ),
        (("unset", "a", "--bucket", "b"), [pb.SettingWish(name="a", bucket="b")]),
    ],
)
def test_wishes_go_as_one_change(
    dwctl: Dwctl, node: Node, words: tuple[str, ...], wishes: list[pb.SettingWish]
) -> None:
    assert dwctl("settings", *words).out == f"{LINE}version 5; in effect on 3 nodes\n"
    assert node.asked[-1] == ("ChangeSettings", pb.SettingsChangeRequest(wishes=wishes))


@pytest.mark.parametrize("words", [("a",), ("a=1", "b"), ("a", "1", "b", "2")])
def test_set_is_refused_when_a_value_is_missing(dwctl: Dwctl, node: Node, words: tuple[str, ...]) -> None:
    assert (dwctl("settings", "set", *words).code, node.asked) == (2, [])


def test_dry_run_shows_the_plan_and_changes_nothing(dwctl: Dwctl, node: Node) -> None:
    assert dwctl("cluster", "tier", "set", "high-stakes", "--dry-run").out == f"{LINE}dry run: nothing was changed\n"
    assert node.changed == []


@pytest.mark.usefixtures("person")
@pytest.mark.parametrize("words", [("cluster", "tier", "set", "high-stakes"), ("settings", "rollback", "--to", "0")])
def test_only_the_plan_that_was_shown_is_carried_out(dwctl: Dwctl, node: Node, words: tuple[str, ...]) -> None:
    node.answers["ChangeSettings"] = Conflict("settings.changed", "bob was faster")
    ran = dwctl(*words)
    assert (ran.code, ran.err.startswith(LINE), node.asked[-1][1].if_version) == (8, True, 4)


@pytest.mark.usefixtures("person")
def test_tier_is_confirmed_at_a_terminal_with_the_plan_in_any_format(
    dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.answers["PlanSettings"].effects.add(name="blocks.tier")
    assert dwctl("settings", "set", "blocks.tier", "enterprise").err == ""  # a script is not asked
    monkeypatch.setattr("dwctl.commands.cluster.settings.changes.can_ask", lambda: True)
    ran = dwctl("settings", "set", "blocks.tier", "enterprise", "--json")
    assert (ran.err.startswith(LINE), "Continue?" in ran.err, ran.document["version"]) == (True, True, 5)


def test_certificate_is_stored_only_after_the_confirmation(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    (file := tmp_path / "s3.pem").write_text("PEM")
    plan = pb.SettingsChange(base_version=4, changes=True, risks=["Clients that connect to a.test may be locked out."])
    node.answers["StoreTlsCertificate"] = pb.StoredS3Certificate(plan=plan)
    assert dwctl("certificate", "set", str(file), str(file)).code
    assert (node.changed, node.asked[-1][1].dry_run) == ([], True)
    assert dwctl("certificate", "set", str(file), str(file), "--yes").code == 0
    assert node.changed == ["StoreTlsCertificate", "ChangeSettings"]
    assert (node.asked[-2][1].dry_run, node.asked[-1][1].if_version) == (False, 4)


def test_dry_run_shows_no_key_of_a_certificate() -> None:
    with use_invocation(Invocation(dry_run=True)), pytest.raises(Withheld) as withheld:
        stop_if_dry_run(pb.StoreTlsCertificateRequest(chain="a chain and its key", private_key="its key"))
    assert withheld.value.details == {"chain": "(not shown)", "private_key": "(not shown)"}


def test_no_node_is_invited_while_the_certificate_is_only_in_files(dwctl: Dwctl, node: Node) -> None:
    files = [{"section": "tls", "key": f"s3_{name}", "value": f"/certs/{name}"} for name in ("certificate", "key")]
    node.answers |= {
        "ClusterStatus": admin_pb2.ClusterStatusReply(nodes=[{"grpc": "10.0.0.1:7400", "s3": "10.0.0.1:9000"}]),
        "ListSettings": admin_pb2.ListSettingsReply(settings=files),
        "ListTlsCertificates": pb.ListTlsCertificatesReply(),
        "CreateJoinToken": admin_pb2.CreateJoinTokenReply(token="dwd1.x"),
    }
    assert "dwctl certificate set /certs/certificate /certs/key" in dwctl("node", "invite", "/srv/a").err
    assert node.changed == []
    node.answers["ListTlsCertificates"].certificates.add(in_use=True)
    assert "--join dwd1.x" in dwctl("node", "invite", "/srv/a").out


def test_nodes_are_named_when_they_did_not_confirm(dwctl: Dwctl, node: Node) -> None:
    node.answers["ChangeSettings"].pending.append(LAGGING)
    told = dwctl("settings", "set", "a", "1").out
    assert "confirmed by 2 of 3 nodes\n  n3 is lagging: it uses 7 instead of 1; it has version 4\n" in told


def test_explanation_tells_origin_age_and_effect(dwctl: Dwctl, node: Node) -> None:
    node.answers["ExplainSetting"] = pb.SettingExplanation(
        setting=VALUES.settings[3],
        tier="high-stakes",
        affects="All is read that often.",
        allowed="1 to 365 days",
        per="node",
        overridden=[pb.SettingValue(value="7", source="default")],
        own_values=[pb.SettingValue(value="2", scope="node n2")],
        since_unix_ms=1_000,
        since_version=5,
        since_by="operator/ann",
        nodes=[pb.SettingOnNode(node="n1", state="current"), LAGGING],
    )
    assert dwctl("settings", "explain", "scrub.period").out.splitlines() == [
        "scrub.period is 1",
        "  All is read that often.",
        "from       the high-stakes tier",
        "overrides  7 from the default",
        "except     2 for node n2",
        "since      1970-01-01 00:00:01Z, version 5, by operator/ann",
        "accepts    1 to 365 days; can also be set per node",
        "in effect  not everywhere: confirmed by 1 of 2 nodes",
        "  n3 is lagging: it uses 7 instead of 1; it has version 4",
    ]


def test_history_has_a_row_for_each_value(dwctl: Dwctl, node: Node) -> None:
    change = pb.SettingMove(name="heal.pace", scope="node n2", after="1MiB")
    version = pb.SettingVersion(version=5, changed_unix_ms=1_000, by="operator/ann", changes=[change])
    node.answers["ListSettingVersions"] = pb.ListSettingVersionsReply(versions=[version])
    assert dwctl("settings", "history").out.splitlines()[1:] == [
        "5\t1970-01-01 00:00:01Z\toperator/ann\t-\theal.pace for node n2: unset -> 1MiB"
    ]
