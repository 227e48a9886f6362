"""People sign in to real daemons through slapd and Samba."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from uuid import NAMESPACE_X500, uuid5

import apsw
import pytest

from dwctl.dev.layout import free_ports
from dwd.meta.core.control.iam.entities import FROM_LDAP, LDAP_LOGIN, Entity
from dwd.meta.core.control.rows import Standing
from tests.support.daemons.directories import (
    BASE,
    LOOKUP,
    LOOKUP_WORD,
    READ_ALL,
    WORD,
    Slapd,
    find_program,
    group,
    group_dn,
    person,
    person_dn,
    run_samba,
    run_slapd,
    user_of,
)
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import run, until
from tests.support.daemons.install import Node
from tests.support.daemons.ldap_site import Site, send
from tests.support.fakes.iam import policy

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
STAFF = ("ann", "bob", "cat", "dan", "eve", "fay", "gus", "hal", "ida", "jon", "kim")


def fix_id(entry: str) -> str:
    """Gives the entry the same ID on every server, as replication does."""
    return f"{entry.rstrip()}\nentryUUID: {uuid5(NAMESPACE_X500, entry)}\n\n"


ENTRIES = "".join(
    [
        *map(person, (*STAFF, "guest", "boss")),
        group("team", *map(person_dn, STAFF)),
        fix_id(group("staff", group_dn("team"))),
        fix_id(group("admins", *map(person_dn, ("ann", "bob", "boss")))),
    ]
)
CLIENT_PYTHON = Path(__file__).parents[2] / ".venv-s3/bin/python"
MINIO = """
import sys, minio
provider = minio.credentials.LdapIdentityProvider("http://" + sys.argv[1], "ann", sys.argv[2])
assert minio.Minio(sys.argv[1], credentials=provider, secure=False).bucket_exists("bkt")
"""


def insert_people(node: Node, names: Sequence[str]) -> None:
    """Gives a stopped node the users that these people's sign-ins would create."""
    (path,) = node.data.glob("groups/group-0000000000000000/*/state.db")
    with closing(apsw.Connection(str(path))) as database, database:
        for name in names:
            database.execute("INSERT INTO users VALUES (?, 0, ?, 1)", (user := user_of(name), Standing.ENABLED))
            rows = ((Entity.USER, user, *item) for item in ((LDAP_LOGIN, name), ("policy:readwrite", FROM_LDAP)))
            database.executemany("INSERT INTO iam VALUES (?, ?, ?, ?)", rows)


@contextmanager
def run_node(root: Path, people: Sequence[str] = ()) -> Iterator[Site]:
    node = Node(root, extra='log_level = "debug"\n[gateway]\nworkers = 1\n')
    tokens = f'[listen]\ntokens = "127.0.0.1:{free_ports(1)[0]}"'
    node.config.write_text(node.config.read_text().replace("[listen]", tokens))
    node.init()
    if people:
        with node.daemon() as daemon:
            node.wait_ready(daemon)
        insert_people(node, people)
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        yield Site(node)


@pytest.fixture(scope="module")
def slapd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Slapd]:
    with run_slapd(tmp_path_factory.mktemp("slapd"), ENTRIES) as server:
        yield server


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory, slapd: Slapd) -> Iterator[Site]:
    with run_node(tmp_path_factory.mktemp("node")) as made:
        assert made.assume("ann")["Code"] == "InvalidAction"
        made.set_up(f"--server={slapd.tls_url}", f"--ca-file={slapd.authority}")
        made.do("ldap", "sign-on", f"--role=admin:{group_dn('admins')}")
        yield made


def test_only_mapped_people_with_their_password_get_a_session(site: Site) -> None:
    with ThreadPoolExecutor(8) as pool:
        assert all(map(site.allows, list(pool.map(site.sign_in, ["ANN"] * 8))))
    assert not site.allows(site.sign_in("ann", Policy=policy(("Allow", "*", "other"))))
    for name, word in (("ann", ""), ("ann", "\0"), ("ann", "x"), ("an*", WORD), ("guest", WORD), ("boss", WORD)):
        assert site.assume(name, word)["Code"] == "AccessDenied", name


def test_minio_client_signs_in(site: Site) -> None:
    if not CLIENT_PYTHON.exists():
        pytest.skip("run `make s3`")
    subprocess.run([CLIENT_PYTHON, "-c", MINIO, site.s3, WORD], check=True, timeout=60)


def test_commands_explain_a_sign_in_and_refuse_mistakes(site: Site, slapd: Slapd) -> None:
    steps = {step["name"]: step["detail"] for step in site.do("ldap", "test", "ann")["steps"]}
    assert (steps["user"], steps["S3 access"], steps["operator"]) == (user_of("ann"), "policy readwrite", "admin")
    text = run("dwctl.main", "ldap", "test", "ann", env=site.cluster.env).good().out
    assert text.endswith("ok       S3 access  policy readwrite\nok       operator   admin\nann can sign in\n"), text
    dwctl = site.cluster.dwctl
    for text, refused in {
        "is mapped": dwctl("ldap", "test", "guest"),
        "0 people": dwctl("ldap", "test", "nobody"),
        "Invalid credentials": dwctl("ldap", "test", "ann", f"--password-file={site.root}/lookup"),
        "group base": dwctl("ldap", "attach", group_dn("typo"), "--policy=readonly"),
        "not found": dwctl("ldap", "attach", group_dn("team"), "--policy=typo"),
        "dwctl ldap": dwctl("key", "enable", "ldap/lookup"),
        "the CA": site.connect(f"--server={slapd.tls_url}", "--ca-file="),
        "not a group": dwctl("ldap", "sign-on", f"--role=admin:{person_dn('ann')}"),
        "give it again": dwctl("ldap", "set", f"--server={slapd.url}"),
    }.items():
        assert (bool(refused.code), text in refused.out + refused.err) == (True, True), refused


def test_missing_group_is_reported_until_it_is_detached(site: Site) -> None:
    site.do("ldap", "attach", group_dn("gone"), "--policy=readonly", "--no-verify")
    site.wait_for_error("cn=gone")
    site.do("ldap", "detach", group_dn("GONE"), "--policy=readonly")
    site.wait_for_error("^$")


def test_set_changes_only_what_it_is_given(site: Site) -> None:
    filtered = site.do("ldap", "set", "--user-filter=(!(uid=gus))")["settings"]
    assert site.do("ldap", "set", f"--password-file={site.root}/lookup")["settings"] == filtered
    assert site.assume("gus")["Code"] == "AccessDenied"
    assert site.do("ldap", "set", "--user-filter=")["settings"] == filtered | {"user_filter": ""}


def test_deny_and_role_stay_with_their_group_until_it_is_rebound(site: Site, slapd: Slapd) -> None:
    temps, file, admins = group_dn("temps"), site.root / "temps.json", f"admin:{group_dn('admins')}"
    member, other = map(site.sign_in, ("gus", "hal"))
    slapd.apply(group("temps", person_dn("gus")))
    settings = site.do("ldap", "show")["settings"]

    def apply(dn: str):
        sections = {
            "policies": {"out": {"document": json.loads(policy(("Deny", "*", "bkt")))}},
            "ldap": {"default": settings | {"policies": [*settings["policies"], f"out:{dn}"]}},
            "ldap_sign_on": {"default": {"rules": [admins, f"auditor:{temps}"]}},
        }
        file.write_text(json.dumps(sections))
        return site.cluster.dwctl("apply", "-f", str(file), "--yes")

    assert "not a group" in (refused := apply(person_dn("gus"))).out + refused.err
    apply(temps).good()
    site.wait_for_end(member)
    slapd.apply(
        f"dn: {temps}\nchangetype: modrdn\nnewrdn: cn=hired\ndeleteoldrdn: 1\n\n" + group("temps", person_dn("hal"))
    )
    assert apply(temps).good().json["changes"] == []
    until("the move is shown", lambda: site.do("ldap", "show")["moved_groups"])
    assert [site.allows(site.sign_in(name)) for name in ("gus", "hal")] == [False, True]
    assert "no operator role" in site.log_in("hal").err
    slapd.apply(f"dn: {group_dn('hired')}\nchangetype: delete\n")
    site.wait_for_error("another group")
    assert [site.allows(site.sign_in(name)) for name in ("gus", "hal")] == [False, True]
    assert "--rebind" in site.cluster.dwctl("ldap", "attach", temps, "--policy=out").err
    site.do("ldap", "set", f"--rebind={temps}")
    until("the Deny has passed on", lambda: site.allows(member) and not site.allows(other))
    assert site.log_in("hal").good().json["role"] == "auditor"
    site.do("ldap", "detach", temps, "--policy=out")
    site.do("ldap", "sign-on", f"--role={admins}")


def test_deny_stays_when_a_nested_group_can_no_longer_be_read(site: Site, slapd: Slapd) -> None:
    inner, outer, member = group_dn("inner"), group_dn("outer"), site.sign_in("gus")
    slapd.restart(f"include /etc/ldap/schema/dyngroup.schema\n{READ_ALL}")
    slapd.apply(group("inner", person_dn("gus")) + group("outer", inner, group_dn("dynamic")))
    (site.root / "deny").write_text(policy(("Deny", "*", "bkt")))
    site.do("policy", "set", "nested", str(site.root / "deny"))
    site.do("ldap", "attach", outer, "--policy=nested")
    site.wait_for_end(member)
    slapd.apply(f"dn: {group_dn('dynamic')}\nobjectClass: groupOfURLs\ncn: dynamic\n")
    site.wait_for_error("cn=dynamic")
    slapd.apply(f"dn: {inner}\nchangetype: delete\n")
    assert not site.allows(site.sign_in("gus"))
    slapd.apply(f"dn: {group_dn('dynamic')}\nchangetype: delete\n")
    until("the group is complete again", lambda: site.allows(member))
    site.do("ldap", "detach", outer, "--policy=nested")


def test_mapped_dwd_group_applies_and_an_admins_own_policy_stays(site: Site) -> None:
    session = site.sign_in("ann")
    (site.root / "deny").write_text(policy(("Deny", "*", "bkt")))
    site.do("policy", "set", "deny", str(site.root / "deny"))
    site.do("policy", "attach", "writeonly", f"--user={user_of('ann')}")
    site.do("group", "create", "denied", "--policy=deny")
    site.do("ldap", "attach", group_dn("admins"), "--group=denied")
    site.wait_for_end(session)
    site.do("ldap", "detach", group_dn("admins"), "--group=denied")
    until("access returns", lambda: site.allows(session))
    assert site.do("user", "show", user_of("ann"))["policies"] == ["readwrite", "writeonly"]


def test_disabling_ends_sessions_keys_and_tokens_and_only_keys_return(site: Site, slapd: Slapd) -> None:
    session, key = site.sign_in("bob"), site.create_key("bob")
    token = site.do("token", "create", "app", "--role=reader", f"--user={user_of('bob')}")["secret"]
    rest = (site.cluster.admin, "GET", "/api/v1/blobs/bkt/absent", {"Authorization": f"Bearer {token}"})
    assert site.log_in("bob").good().json["role"] == "admin"
    assert (site.allows(key), send(*rest)[0], site.run_as("bob", "user", "list").code) == (True, 404, 0)
    slapd.set_disabled("bob")
    site.wait_for_end(session)
    assert (site.allows(key), send(*rest)[0], site.assume("bob")["Code"]) == (False, 401, "AccessDenied")
    until("the operator is signed out", lambda: site.run_as("bob", "user", "list").code)
    assert site.do("user", "show", user_of("bob"))["ldap_suspended"] == "the account is disabled"
    slapd.set_disabled("bob", False)
    until("the key works again", lambda: site.allows(key))
    assert (site.allows(session), site.allows(site.sign_in("bob"))) == (False, True)


def test_leaving_a_group_or_expiring_ends_access_but_a_lockout_does_not(site: Site, slapd: Slapd) -> None:
    locked, leaving, expiring = map(site.sign_in, ("cat", "dan", "eve"))
    site.log_in("boss").good()
    assert "no operator role" in site.log_in("cat").err
    slapd.modify(person_dn("cat"), "add", "pwdAccountLockedTime", "20250101000000Z")
    slapd.modify(group_dn("admins"), "delete", "member", person_dn("boss"))
    slapd.modify(group_dn("team"), "delete", "member", person_dn("dan"))
    slapd.modify(person_dn("eve"), "add", "shadowExpire", "1")
    site.wait_for_end(leaving)
    site.wait_for_end(expiring)
    until("the operator is signed out", lambda: site.run_as("boss", "user", "list").code)
    assert site.allows(locked)
    site.do("user", "disable", user_of("cat"), "--yes")
    assert (site.allows(locked), site.assume("cat")["Code"]) == (False, "AccessDenied")


def test_renamed_person_keeps_keys_and_a_namesake_inherits_none(site: Site, slapd: Slapd) -> None:
    key, session = site.create_key("fay"), site.sign_in("fay")
    slapd.modify(group_dn("team"), "add", "member", person_dn("faye"))
    slapd.apply(f"dn: {person_dn('fay')}\nchangetype: modrdn\nnewrdn: uid=faye\ndeleteoldrdn: 1\n")
    until("the name changes", lambda: site.do("user", "show", user_of("fay"))["ldap_login"] == "faye", seconds=20)
    assert site.allows(key)
    slapd.apply(f"dn: {person_dn('faye')}\nchangetype: delete\n\n" + person("faye", fixed_id=False))
    site.wait_for_end(session)
    assert (site.allows(site.sign_in("faye")), site.allows(key)) == (True, False)


@pytest.mark.parametrize(
    ("fault", "error", "leaver"),
    [
        ("access to * by * auth", "rights", ""),
        ("access to filter=(objectClass=account) by * auth", "sees no people", ""),
        ("access to attrs=member by * none", "sees no group members", "kim"),
        ("sizelimit 1", "truncated", ""),
    ],
)
def test_incomplete_answers_revoke_nothing(site: Site, slapd: Slapd, fault: str, error: str, leaver: str) -> None:
    sessions = [site.sign_in(name) for name in ("ann", "gus", leaver or "gus")]
    site.log_in("ann").good()
    try:
        slapd.restart(f"{fault}\n{READ_ALL}")
        site.wait_for_error(error)
        if leaver:
            slapd.set_disabled(leaver)
            site.wait_for_end(sessions.pop())
        assert all(map(site.allows, sessions))
        site.run_as("ann", "user", "list").good()
    finally:
        slapd.restart()
    site.wait_for_error("^$")


def test_frozen_directory_delays_only_its_sign_ins_and_raises_an_alert(site: Site, slapd: Slapd) -> None:
    session = site.sign_in("ann")
    slapd.process.send_signal(signal.SIGSTOP)
    try:
        with ThreadPoolExecutor(16) as pool:
            waiting = [pool.submit(site.assume, "ann") for _ in range(16)]
            assert (site.allows(session), site.assume("ann", "")["Code"]) == (True, "AccessDenied")
            assert not all(future.done() for future in waiting)
        assert {future.result()["Code"] for future in waiting} <= {"IDPCommunicationError", "ServiceUnavailable"}
        site.wait_for_error("failed")
        until("the alert is pending", lambda: "LdapSyncFailing" in site.cluster.dwctl("alert", "list").out)
        assert site.allows(session)
    finally:
        slapd.process.send_signal(signal.SIGCONT)
    site.sign_in("ann")


def test_stale_replica_neither_revives_nor_destroys(site: Site, slapd: Slapd, tmp_path: Path) -> None:
    newcomer, disabled, deleted = map(site.create_key, ("gus", "hal", "ida"))
    sessions = [site.sign_in(name) for name in ("gus", "hal", "ida")]
    with run_slapd(tmp_path, ENTRIES.replace(person("gus"), "")) as stale:
        site.connect(f"--server={slapd.url}", f"--server={stale.url}", "--ca-file=").good()
        slapd.set_disabled("hal")
        slapd.apply(f"dn: {person_dn('ida')}\nchangetype: delete\n")
        site.wait_for_end(sessions[2])
        slapd.stop()
        try:
            site.wait_for_end(sessions[0])
            assert site.allows(site.sign_in("ann"))
            assert "older copy" in site.assume("hal")["Message"]
            assert not any(map(site.allows, (disabled, deleted)))
        finally:
            slapd.restart()
    until("the newcomer is back", lambda: site.allows(sessions[0]))
    assert site.allows(newcomer)


def test_guessing_is_limited_without_locking_out_the_address(site: Site) -> None:
    codes = [site.assume(name, "wrong")["Code"] for name in ("jon", "JON", "\uff4aon") * 2]
    assert codes == ["AccessDenied"] * 5 + ["Throttling"]
    assert site.assume("jon")["Code"] == "Throttling"
    for number in range(120):
        site.assume(f"nobody{number}", "wrong")
    assert site.allows(site.sign_in("ann"))
    until("the alert fires", lambda: "LdapPasswordGuessing" in site.cluster.dwctl("alert", "list").out, seconds=60)


def test_export_reconnects_a_deleted_directory_and_pruning_spares_people(site: Site) -> None:
    key, file = site.create_key("ann"), site.root / "cluster.yaml"
    file.write_text(text := run("dwctl.main", "export", env=site.cluster.env).good().out)
    assert (LOOKUP_WORD in text, "_ldap" in text) == (False, False)
    assert site.do("apply", "-f", str(file), "--prune", "--yes")["changes"] == []
    (site.root / "empty.yaml").write_text("users: {}")
    assert site.do("apply", "-f", str(site.root / "empty.yaml"), "--prune", "--yes")["changes"] == []
    site.do("ldap", "delete", "--yes")
    site.wait_for_end(key)
    site.cluster.env |= dict.fromkeys(re.findall(r"from_env: (\w*LDAP\w*)", text), LOOKUP_WORD)
    site.do("apply", "-f", str(file), "--yes")
    until("the key works again", lambda: site.allows(key))


def test_passwords_reach_no_log_and_no_file(site: Site) -> None:
    site.sign_in("ann")
    host, port = site.s3.split(":")
    for target in ("/?{}Plugh x", "/?{}Plugh%ff", "/?{}x&Plugh=1", "/bkt?{}Plugh", "/?{}Plugh" + "x" * 70_000):
        with socket.create_connection((host, int(port))) as raw:
            line = target.format("Action=AssumeRoleWithLDAPIdentity&LDAPUsername=ann&LDAPPassword=")
            raw.sendall(f"POST {line} HTTP/1.1\r\nHost: {site.s3}\r\nContent-Length: 0\r\n\r\n".encode())
            assert b"Plugh" not in raw.recv(65_536)
    until("it is audited", lambda: site.do("audit", "query", "--action=s3:AssumeRoleWithLDAPIdentity")["records"])
    assert not re.search("Plugh|Xyzzy", json.dumps(site.do("audit", "query", "--limit=1000")))
    for path in filter(Path.is_file, [site.root / "dwd.log", *site.cluster.data.rglob("*")]):
        content = path.read_bytes()
        assert (b"Plugh" in content, b"Xyzzy" in content) == (False, False), path


def test_directory_survives_key_rotation_failover_and_restore(make_cluster, tmp_path: Path) -> None:
    identity, repository, role = str(tmp_path / "identity"), tmp_path / "repo", f"--role=admin:{group_dn('admins')}"
    repository.mkdir()
    with run_slapd(tmp_path / "slapd", ENTRIES) as slapd:
        with federation(tmp_path / "world", witness="") as world:
            eu, us = map(Site, world.clusters.values())
            eu.set_up(f"--server={slapd.url}")
            eu.do("ldap", "sign-on", role)
            session, key = eu.sign_in("ann"), eu.create_key("bob")
            until("us has the people", lambda: us.allows(session) and us.allows(key))
            assert us.do("ldap", "show")["rules"] == []
            us.do("ldap", "sign-on", role)
            eu.connect(f"--server={slapd.tls_url}", f"--ca-file={slapd.authority}").good()
            until("us distrusts the new server", lambda: us.do("ldap", "show")["rules_outdated"])
            assert eu.do("ldap", "show")["rules"]
            us.do("keyring", "rotate", "--yes")
            world.dev("kill", "eu")
            us.do("failover", "region", "eu", "--unplanned", "--force", "--yes")
            assert all(map(us.allows, (session, us.sign_in("cat"))))
            slapd.set_disabled("ann")
            us.wait_for_end(session)
            recipient = us.cluster.dwctl("backup", "keygen", identity, json_out=False).good().out.strip()
            us.do("backup", "repo", "add", "r", str(repository), "--recipient", recipient)
            us.do("backup", "policy", "set", "all", "--repo", "r")
            us.do("backup", "run", "all")
        heir = Site(make_cluster(1, name="heir"))
        heir.do("backup", "repo", "attach", "r", str(repository), "--identity", identity)
        heir.do("restore", "r", "--accounts", "--yes")
        assert list(map(heir.allows, (key, heir.sign_in("dan"), session))) == [True, True, False]
        slapd.set_disabled("bob")
        heir.wait_for_end(key)


def test_fifty_thousand_people_and_a_thousand_groups(tmp_path: Path) -> None:
    names = [f"p{number}" for number in range(50_000)]
    last = max(names, key=user_of)
    teams = [group(f"g{start}", *map(person_dn, {last, *names[start::1_000]})) for start in range(1_000)]
    entries = "".join(
        [*map(person, names), *teams, group("staff", *(group_dn(f"g{number}") for number in range(1_000)))]
    )
    with run_slapd(tmp_path / "slapd", entries) as slapd, run_node(tmp_path / "node", names) as site:
        slapd.restart(f"sizelimit size.prtotal=unlimited\n{READ_ALL}")
        site.do("bucket", "create", "bkt")
        settings = {"servers": [slapd.url], "bind_dn": LOOKUP, "secret": {"from_env": "WORD"}, "user_base": BASE}
        settings |= {"sync_seconds": 10, "policies": [f"readwrite:{group_dn('staff')}"]}
        (file := tmp_path / "ldap.json").write_text(json.dumps({"ldap": {"default": settings}}))
        site.cluster.env["WORD"] = LOOKUP_WORD
        site.do("apply", "-f", str(file), "--yes")
        stays, leaves = site.sign_in("p0"), site.sign_in(last)
        slapd.set_disabled(last)
        until("the last user is suspended", lambda: not site.allows(leaves), seconds=180)
        assert site.allows(stays)
        assert site.do("user", "show", user_of(last))["ldap_suspended"] == "the account is disabled"
        assert {user["ldap_login"] for user in site.do("user", "list")["users"]} == {"", *names}
        assert site.do("key", "create", user_of("p0"))["id"] in {key["id"] for key in site.do("key", "list")["keys"]}
        assert site.do("export")["users"].keys() >= set(map(user_of, names))


def test_active_directory(tmp_path: Path, request: pytest.FixtureRequest) -> None:
    find_program("samba")
    if os.geteuid():
        pytest.skip("Samba needs root")
    if "IN_OWN_NETWORK" not in os.environ:
        inside = ["unshare", "-n", "sh", "-c", 'ip link set lo up && IN_OWN_NETWORK=1 exec "$@"', "sh"]
        subprocess.run([*inside, sys.executable, "-m", "pytest", request.node.nodeid], check=True)
        return
    with run_samba(tmp_path / "dc") as samba, run_node(tmp_path / "node") as site:
        samba.tool("user", "create", "dwd", LOOKUP_WORD)
        for name in STAFF[:5]:
            samba.tool("user", "create", name, WORD)
        for name, members in (("team", ",".join(STAFF[:5])), ("staff", "team")):
            samba.tool("group", "add", name)
            samba.tool("group", "addmembers", name, members)
        options = ("--bind-dn=dwd@corp.test", f"--ca-file={samba.authority}")
        assert "requires TLS" in site.connect("--server=ldap://127.0.0.1", options[0]).err
        site.set_up(
            "--server=ldaps://127.0.0.1", "--server=ldap://127.0.0.1", *options, staff=f"cn=staff,cn=users,{BASE}"
        )
        site.do("ldap", "sign-on", f"--role=auditor:CN=Domain Users,CN=Users,{BASE}")
        steps = site.do("ldap", "test", "ann")["steps"]
        assert [step["result"] for step in steps[:2]] == ["ok", "ok"]
        assert re.search(r"objectGUID: (\S+)", samba.tool("user", "show", "ann"))[1] in json.dumps(steps)
        assert site.log_in("ann").good().json["role"] == "auditor"
        stays, *ending = map(site.sign_in, ("Ann@corp.test", *STAFF[1:5]))
        assert all(map(site.allows, ending))
        samba.tool("user", "rename", "ann", "--samaccountname=anne", "--force-new-cn=Anne (IT)")
        samba.tool("domain", "passwordsettings", "set", "--account-lockout-threshold=2")
        assert {site.assume("anne", word)["Code"] for word in ("", "x", "y", WORD)} == {"AccessDenied"}
        samba.tool("user", "disable", "bob")
        samba.tool("user", "setexpiry", "cat", "--days=0")
        samba.tool("user", "delete", "dan")
        samba.tool("group", "removemembers", "team", "eve")
        for session in ending:
            site.wait_for_end(session)
        assert site.allows(stays)
        site.run_as("ann", "ldap", "show").good()
        samba.tool("group", "rename", "staff", "--force-new-cn=crew")
        until("the move is shown", lambda: site.do("ldap", "show")["moved_groups"])
        site.wait_for_error("^$")
        assert site.allows(stays)
