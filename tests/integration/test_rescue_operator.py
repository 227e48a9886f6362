"""Root on a survivor recovers the cluster, although the operator's key is lost with the quorum."""

import base64

import pytest
from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.twofactor.totp import TOTP

from tests.support.daemons.harness import Cluster, Ran, clock, dwd, run, until
from tests.support.daemons.quorum_loss import groups, kill_at_once


def issue(cluster: Cluster, node: str, name: str) -> Ran:
    out = str(cluster.root / "rescue")
    return dwd("operator-issue", name, "--role=admin", "--out", out, "--config", str(cluster.config(node)), "--json")


def as_rescuer(cluster: Cluster, *arguments: str) -> Ran:
    return run("dwctl.main", *arguments, "--context", str(cluster.root / "rescue"), "--json", env=cluster.env)


def recover(cluster: Cluster) -> None:
    plan = until("a plan is made", lambda: as_rescuer(cluster, "cluster", "recover", "plan").good().json)
    as_rescuer(cluster, "cluster", "recover", "apply", "--hash", plan["hash"], "--yes").good()


def check_is_ordinary_and_audited(cluster: Cluster, name: str) -> None:
    def is_listed() -> bool:
        rows = as_rescuer(cluster, "operator", "list").good().json["operators"]
        return any(row["name"] == name and "without a quorum" in row["added_by"] for row in rows)

    until("the cluster lists the operator", is_listed)
    as_rescuer(cluster, "operator", "renew").good()
    query = ("audit", "query", "--action", "admin:EmergencyOperator")
    until("both steps are audited", lambda: as_rescuer(cluster, *query).good().out.count(f'"operator/{name}"') == 2)


@pytest.mark.campaign
def test_restarted_mirror_recovers_despite_second_factor_delay_and_strict_audit(make_cluster) -> None:
    cluster = make_cluster(2)
    until("the mirror is in sync", lambda: all(any(m["in_sync"] for m in g["members"]) for g in groups(cluster)))
    (owner,) = (row["name"] for row in cluster.dwctl("operator", "list").good().json["operators"])
    cluster.dwctl("settings", "set", "audit.objects=strict").good()
    cluster.dwctl("settings", "set", "approvals.delay=1d").good()
    secret = cluster.dwctl("compliance", "totp", "enroll").good().json["secret"]
    cluster.dwctl("compliance", "totp", "confirm", read_code(secret)).good()
    kill_at_once(cluster, ["n1", "n2"])
    assert "start this node's daemon" in issue(cluster, "n2", owner).err
    process = cluster.launch("n2")
    try:
        assert until("it is issued", lambda: issue(cluster, "n2", owner).good()).json["local_until_unix_ms"]
        assert "operator-issue" in as_rescuer(cluster, "status").out
        recover(cluster)
        check_is_ordinary_and_audited(cluster, owner)
        assert "operator.other_key" in cluster.dwctl("operator", "list").err
    finally:
        process.kill()
        process.communicate()


@pytest.mark.campaign
def test_one_of_two_survivors_issues_an_operator_that_both_accept_afterwards(make_cluster) -> None:
    cluster = make_cluster(4)
    voter_ids = {member["node"] for member in groups(cluster)[0]["members"] if member["role"] == "voter"}
    voters = [name for name in cluster.names if cluster.node(name)["id"] in voter_ids]
    kill_at_once(cluster, voters[:2])
    other, issuer = (name for name in cluster.names if name not in voters[:2])
    assert issue(cluster, issuer, "rescue").good().json["local_until_unix_ms"]
    recover(cluster)
    check_is_ordinary_and_audited(cluster, "rescue")
    cluster.act("pause", issuer)
    try:
        assert as_rescuer(cluster, "operator", "list").code == 0, f"{other} accepts the certificate"
    finally:
        cluster.act("resume", issuer)


def read_code(secret: str) -> str:
    """Returns the current one-time code (RFC 6238)."""
    return TOTP(base64.b32decode(secret), 6, SHA1(), 30).generate(clock.unix_ms() // 1000).decode()
