"""Which verbs ask before they change something, and what happens where nobody can be asked."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from dwctl.cmdline import effects, tree
from dwctl.main import command_tree
from dwd.pb.admin.v1 import (
    admin_pb2,
    bucket_regions_pb2,
    classes_pb2,
    compliance_pb2,
    conflicts_pb2,
    consensus_pb2,
    drills_pb2,
    jobs_pb2,
    layout_pb2,
    regions_pb2,
    runbooks_pb2,
    settings_pb2,
    upgrades_pb2,
)
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]

READ = """
    access of; access who; bucket compare; certificate list; heal damaged; ldap show;
    access explain; access show; group list; key list; key show; oidc list; policy list; policy show; role list;
    role show; failover readiness; diff; export; approval list; approval show;
    audit export; audit key; audit prove; audit query; audit show; audit status; audit tail; audit verify;
    compliance certificate list; compliance certificate show; compliance classes; compliance crypto;
    compliance proposal list;
    compliance break-glass list; compliance grant list; compliance key list;
    compliance totp list; compliance status;
    compliance controls; compliance evidence; compliance report; compliance verify;
    compliance review history; compliance review list; incident list; incident show;
    debug bundle; debug perf; doctor; top;
    security advisories status; security scan;
    security allow list; security events; security lockouts; security status; security siem list;
    backup list; backup open; backup repo list; backup repo show; backup show;
    bucket list; bucket rules show; bucket rules test; bucket show; cluster authority show; cluster recover history;
    cluster recover plan; cluster status; completion; config show; context list; context show; dev env; dev status;
    backup policy list; backup policy show; backup status;
    geo dead-letters list; geo lag; geo status; geo verify;
    device list; device show; heal list; heal status; job list; job show; job watch; keyring list; keyring status;
    drill check; drill compare; drill list; drill report;
    geo conflict get; geo conflict list; geo conflict log; geo conflict show;
    layout plan; layout show; lifecycle show; node links; node list; node show;
    object get; object list; object stat;
    operator list; operator show; profile explain; profile list; raft member list; raft status; remote list;
    runbook history; runbook lint; runbook list; runbook show; runbook status;
    scrub status; status; storage-class list; token list; token show; user list; user show; validate explain;
    trash list; validate test; wait; what-if; why; events; du; trace; logs;
    shard forecast; shard history; shard hot; shard list; shard mode explain; shard show;
    sql history; sql query; sql running; sql table list; sql table show; sql usage;
    topology autopilot; topology goals; topology tree;
    backup missing; backup proof; worker gateways; worker list;
    dev link show; failover history; region accounts; region health; region list; region show;
    cluster tier show; settings explain; settings get; settings history; settings list;
    bucket mirrors; object neighbours; object locate; object versions;
    alert channels list; alert channels show; alert escalation list; alert history; alert list; alert outbox list;
    alert rules list; alert rules show; alert show; alert silence list;
    metrics graph; metrics list; metrics query; slo explain; slo list; slo report; slo status;
    upgrade history; upgrade migrations; upgrade plan; upgrade regions status; upgrade status
"""
"""Verbs that change nothing (`layout plan` stages what `layout apply` asks about)."""
ADD_OR_TUNE = """
    access new-buckets; group add; group create; group remove; oidc set; policy attach; policy detach; policy set;
    ldap attach; ldap detach; ldap set; ldap sign-on; ldap test;
    keyring vault; login; oidc sign-on; approval approve; approval cancel;
    role create; role enable; role set; user set;
    audit anchor add; audit seal;
    backup export; backup import; backup keygen; backup repo add; backup repo schedule; backup verify;
    bucket create; bucket quota; bucket rules set; bucket rules unset; bucket set; cluster verify; context find;
    cluster rename; context forget; context login; context trust;
    context use; dev down; dev kill; dev pause; dev resume; dev run; dev start; dev stop; dev up; heal pace;
    backup flush; backup policy set; backup run; backup throttle;
    compliance proposal dismiss; compliance totp confirm; compliance totp enroll;
    compliance break-glass close; compliance break-glass open; compliance break-glass review; compliance grant add;
    compliance grant revoke; compliance key assign; compliance sign-in; compliance test;
    compliance review attest; compliance review cancel; incident close; incident open; incident update;
    drill canary; drill stop;
    security advisories build; security advisories keygen;
    security allow add; security allow remove; security unlock; security siem add; security siem test;
    dev link cut; dev link delay; dev link heal; dev link one-way; dev link rate;
    failover auto; geo bandwidth; geo consistency; geo sync; region invite; region resume; region set; region undrain;
    heal retry; job pause; job resume; key create; key enable; keyring create; keyring defaults; keyring enable;
    layout auto; layout drop; node invite; node join-token; node open; object put; object share; object unshare;
    operator add; operator renew; raft compact;
    bucket survive; node maintenance off; node maintenance on;
    runbook answer; runbook test;
    raft transfer; remote add; scrub period; storage-class set; token create; user create; user enable; user quota;
    shard mode pause; shard mode resume; shard mode set; sql cancel; sql table create;
    alert ack; alert channels add; alert escalation remove; alert escalation set; alert outbox retry; alert resolve;
    alert rules disable; alert rules enable; alert rules reset; alert rules set; alert silence add; alert silence end;
    alert test; console; slo apply;
    upgrade pause; upgrade resume; upgrade regions allow; upgrade regions approve; upgrade regions withdraw;
    worker set
"""
"""Verbs that make something, or set what the same verb sets back: nothing stored, nobody's access is lost by them."""


TESTED_ELSEWHERE = {"user disable", "key disable", "migrate minio", "apply", "bucket resolve", "certificate set"}
SAMPLES = {
    ("undo", "since"): "1h",
    ("compliance disable", "framework"): "hipaa",
    ("compliance enable", "framework"): "hipaa",
    ("bucket import", "source"): "s3://there",
    ("compliance retain", "period"): "6y",
    ("bucket mirror", "source"): "s3://there",
    ("object cp", "source"): "dwd://here",
    ("object cp", "target"): "dwd://there",
    ("geo conflict resolve", "keep"): "loser",
    ("lifecycle set-day", "seconds"): "60",
    ("settings set", "values"): "lifecycle.day_seconds=60",
    ("region believe", "fingerprint"): "0" * 32,
    ("upgrade start", "release"): "1.1.0",
    ("upgrade regions start", "release"): "1.1.0",
}
RISKY_OPTIONS = {
    "audit hold": ("--release",),
    "backup hold": ("--release",),
    "backup repo attach": ("--take-over",),
    "geo bucket": ("--regions", "eu"),
    "geo conflict resolve": ("--all",),
    "geo conflict strategy": ("--keep-days", "1"),
    "geo dead-letters retry": ("--force",),
    "node restart": ("--pending",),
    "object cp": ("-r",),
    "object delete": ("--prefix", "old/"),
    "profile tier": ("enterprise",),
    "shard split": ("--at", "photos/m"),
    "region seed": ("--serve-now",),
}
"""Verbs that ask only with these options."""


def named(listed: str) -> set[str]:
    return {" ".join(name.split()) for name in listed.split(";")}


def asks(command: Any) -> bool:
    return any("--yes" in parameter.opts for parameter in command.params)


VERBS = dict(tree.walk_runnable_commands(tree.build_command_tree(command_tree())))
ASKING = [name for name, command in VERBS.items() if asks(command)]


def test_every_verb_asks_or_is_known_to_need_no_question() -> None:
    quiet = {name for name, command in VERBS.items() if not asks(command)}
    assert quiet <= named(READ) | named(ADD_OR_TUNE), "a new verb: let it ask (dwctl.output.confirm), or list it here"
    assert not set(ASKING) & (named(READ) | named(ADD_OR_TUNE))


def sample(name: str) -> list[str]:
    """The verb with an argument wherever it wants one."""
    command = VERBS[name]
    words = [*name.split(), *RISKY_OPTIONS.get(name, ())]
    for parameter in command.params:
        if not parameter.required:
            continue
        value = SAMPLES.get((name, parameter.name), "1" if parameter.name in {"group", "shard"} else "thing")
        words += [value] if parameter.param_type_name == "argument" else [parameter.opts[0], value]
    return words


@pytest.mark.parametrize("as_json", [False, True])
@pytest.mark.parametrize("name", [name for name in ASKING if name not in TESTED_ELSEWHERE])
def test_nothing_is_changed_without_yes_when_nobody_can_be_asked(
    dwctl: Dwctl, node: Node, tmp_path: Path, name: str, as_json: bool
) -> None:
    plan = layout_pb2.LayoutPlan(hash="5f0c1d2e3b4a5968", changes=True)
    decided = conflicts_pb2.ConflictOutcome(key="thing", kept="loser")
    node.answers |= {
        "PlanJob": jobs_pb2.JobPlanInfo(lines=["it would do a lot"], steps=["all"], hash="h"),
        "ShowLayout": layout_pb2.LayoutView(staged=layout_pb2.StagedLayoutView(hash=plan.hash)),
        "ListConflicts": conflicts_pb2.ListConflictsReply(conflicts=[conflicts_pb2.ConflictInfo(key="k")]),
        "ListConflictDecisions": conflicts_pb2.ListConflictDecisionsReply(decisions=[decided]),
        "GetBucketRegions": bucket_regions_pb2.BucketRegionsInfo(regions=["eu", "us"]),
        "PlanLayout": plan,
        "ListDrills": drills_pb2.ListDrillsReply(),
        "MergeBucket": regions_pb2.MergeBucketReply(),
        "PlanFramework": compliance_pb2.FrameworkPlan(),
        "PlanClassChange": classes_pb2.ClassChanges(gain_lock=["thing"]),
        "ListClassProposals": classes_pb2.ListClassProposalsReply(proposals=[{"name": "thing"}]),
        "PlanSettings": settings_pb2.SettingsChange(changes=True, dangers=["Objects expire."]),
        "ListClusterSettings": settings_pb2.ListClusterSettingsReply(settings=[{"value": "smb"}]),
        "RehearseRunbook": runbooks_pb2.RunbookRun(),
        "GetRunbookRun": runbooks_pb2.RunbookRun(steps=[runbooks_pb2.RunbookStep(step="go", wants="approval")]),
        "ChangeMembers": consensus_pb2.ChangeMembersReply(group=1, membership="pinned"),
        "RaftStatus": consensus_pb2.RaftStatusReply(),
        "ShowUpgrade": upgrades_pb2.UpgradeStatus(),
    }
    ran = dwctl(*sample(name), *(["--json"] if as_json else []))
    assert ran.code == 4, ran
    assert "pass --yes" in ran.err
    assert node.changed == ["PlanLayout"] * (name == "layout revert")  # it is staged, to be shown; nothing is in force


ONLY_AT_A_TERMINAL = [
    ("user disable ann", "SetUser", admin_pb2.User()),
    ("key disable DWAKEXAMPLE", "SetAccessKey", admin_pb2.AccessKey()),
    ("object delete photos cat.jpg", "DeleteObject", admin_pb2.DeleteObjectReply(existed=True)),
]


@pytest.mark.parametrize(("line", "method", "reply"), ONLY_AT_A_TERMINAL)
def test_script_needs_no_yes_to_disable_or_to_delete_one_object(
    dwctl: Dwctl, node: Node, line: str, method: str, reply: object
) -> None:
    node.answers[method] = reply
    assert (dwctl(*line.split()).code, node.changed) == (0, [method])


@pytest.mark.usefixtures("person")
@pytest.mark.parametrize("line", [line for line, _, _ in ONLY_AT_A_TERMINAL])
def test_person_is_still_asked_before_these(
    dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch, line: str
) -> None:
    monkeypatch.setattr("sys.stdin.readline", lambda: "n\n")
    assert (dwctl(*line.split()).code, node.changed) == (4, [])


@pytest.mark.parametrize("answer", ["n\n", "\n", "", "yess\n"])
def test_no_is_no_when_a_person_is_asked(
    dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch, person: None, answer: str
) -> None:
    monkeypatch.setattr("sys.stdin.readline", lambda: answer)
    ran = dwctl("user", "disable", "ann")
    assert (ran.code, node.changed) == (4, [])
    assert "Disable all access for user ann? [y/N]" in ran.err


@pytest.mark.usefixtures("person")
def test_it_is_done_when_a_person_says_yes(dwctl: Dwctl, node: Node) -> None:
    node.answers["SetUser"] = admin_pb2.User()
    assert dwctl("user", "disable", "ann").code == 0
    assert node.changed == ["SetUser"]


@pytest.mark.parametrize(("answer", "code"), [("y\n", 4), ("Photos\n", 4), ("", 4), ("photos\n", 0)])
def test_only_the_name_is_a_yes_when_something_is_destroyed(
    dwctl: Dwctl, node: Node, monkeypatch: pytest.MonkeyPatch, person: None, answer: str, code: int
) -> None:
    node.answers["DeleteBucket"] = object()
    monkeypatch.setattr("sys.stdin.readline", lambda: answer)
    ran = dwctl("bucket", "delete", "photos")
    assert (ran.code, node.changed) == (code, [] if code else ["DeleteBucket"])
    assert "Type photos to continue: " in ran.err


def test_a_verb_has_a_dry_run_unless_it_changes_nothing() -> None:
    without = {name for name, command in VERBS.items() if not any("--dry-run" in one.opts for one in command.params)}
    assert without <= named(READ), "it changes something: take it out of dwctl.cmdline.effects"
    needless = {name for name in named(READ) & set(VERBS) if not effects.is_read_only_command(name)}
    assert needless == {"layout plan"}, "it changes nothing: name it in dwctl.cmdline.effects"
