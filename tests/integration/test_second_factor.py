"""Second factors on real daemons, with oathtool as the authenticator."""

import shutil
import subprocess
from collections.abc import Callable
from functools import partial
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from urllib.parse import urlencode

import psycopg
import pytest

from dwctl.dev.layout import free_ports
from tests.support.daemons import directories as ldap
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import Ran, clock, dwd, run, until
from tests.support.daemons.install import Node
from tests.support.daemons.observations import MakeCluster
from tests.support.daemons.sql import login

pytestmark = [pytest.mark.campaign, pytest.mark.skipif(not shutil.which("oathtool"), reason="oathtool is missing")]
LOGOFF_SECONDS, LOGGED_OFF = 15, "compliance.refused.access.logoff"
TOTP, SIGN_IN = ("compliance", "totp"), ("compliance", "sign-in")


class Phone:
    """Enrolls the caller of `dwctl`."""

    def __init__(self, dwctl: Callable[..., Ran]) -> None:
        self.secret, self._step = dwctl(*TOTP, "enroll").good().json["secret"], 0
        self.who = dwctl(*TOTP, "confirm", self.read_code()).good().json["who"]
        self.name = self.who.removeprefix("operator/")

    def read_code(self) -> str:
        """Returns an unused code."""
        until("a new code is valid", lambda: clock.unix_ms() // 30_000 >= self._step)
        self._step = max(self._step + 1, clock.unix_ms() // 30_000)
        command = ["oathtool", "--totp", "--base32", f"--now=@{self._step * 30}", self.secret]
        return subprocess.check_output(command, text=True).strip()


def get_error(ran: Ran) -> str:
    return ran.json["error"]["code"]


def list_factors(node: Node) -> dict[str, str]:
    return {row["who"]: row["factor"] for row in node.dwctl(*TOTP, "list").good().json["people"]}


def stay_idle() -> None:
    end = clock.monotonic() + LOGOFF_SECONDS
    until("the session was idle", lambda: clock.monotonic() > end)


def sign_in_to_console(address: str, **form: str) -> int:
    return call_console(address, "/ui/sign-in", form).status


def call_console(address: str, path: str, form: dict[str, str], cookie: str = "") -> HTTPResponse:
    connection = HTTPConnection(address, timeout=30)
    headers = {"Content-Type": "application/x-www-form-urlencoded", "Origin": f"http://{address}"}
    try:
        connection.request("POST" if form else "GET", path, urlencode(form), headers | {"Cookie": cookie})
        return connection.getresponse()
    finally:
        connection.close()


def test_code_is_needed_on_every_node_and_works_without_a_quorum(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(3, options=("--sql",))
    dwctl, phone = cluster.dwctl, Phone(cluster.dwctl)
    secret = dwctl("token", "create", "laptop", "--role=admin").good().json["secret"]
    token = secret.rpartition("_")[0]
    assert f"laptop, token/{token}, has none" in dwctl("compliance", "report", "hipaa", json_out=False).good().out
    dwctl("compliance", "key", "assign", token, phone.name).good()
    assert [row["factor"] for row in dwctl(*TOTP, "list").good().json["people"]] == ["totp", "totp"]
    dwctl("keyring", "rotate", "--yes", "--wait").good()
    assert phone.secret not in dwctl("audit", "query").good().out + cluster.log("n1")
    dwctl("settings", "set", f"compliance.logoff={LOGOFF_SECONDS}s").good()
    stay_idle()

    dwctl("operator", "renew").good()
    for command in (("console",), ("token", "create", "t", "--role=admin"), (*TOTP, "enroll"), ("sql", "select 1")):
        assert get_error(dwctl(*command)) == LOGGED_OFF
    assert get_error(dwctl(*SIGN_IN)) == "totp.required"
    with pytest.raises(psycopg.OperationalError, match="one-time code"):
        psycopg.connect(**login(cluster, user=token, password=secret))
    console, code = cluster.node("n3")["admin"], phone.read_code()
    assert sign_in_to_console(console, user="laptop", key=secret) == 403
    assert sign_in_to_console(console, user="laptop", key=secret, totp=code) == 303
    psycopg.connect(**login(cluster, user=token, password=secret)).close()
    assert get_error(dwctl(*SIGN_IN, "--code", code)) == "totp.wrong"

    cluster.act("kill", "n1", "n3")
    stay_idle()
    assert get_error(dwctl("console")) == LOGGED_OFF
    assert get_error(dwctl(*SIGN_IN, "--code", code)) == "totp.wrong"
    dwctl(*SIGN_IN, "--code", phone.read_code()).good()
    dwctl("console").good()
    stay_idle()
    assert get_error(dwctl("console")) == LOGGED_OFF
    dwd(
        "operator-issue", phone.name, "--config", str(cluster.config("n2")), "--out", str(cluster.root / "operator")
    ).good()
    dwctl("console").good()


def test_open_sessions_end_only_for_the_enrolled(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(1, options=("--sql",))
    dwctl, phone, console = cluster.dwctl, Phone(cluster.dwctl), cluster.node("n1")["admin"]
    own, other = (dwctl("token", "create", name, "--role=admin").good().json["secret"] for name in ("own", "other"))
    dwctl("compliance", "key", "assign", token := own.rpartition("_")[0], phone.name).good()
    dwctl("settings", "set", f"compliance.logoff={LOGOFF_SECONDS}s").good()
    forms = ({"user": "own", "key": own, "totp": phone.read_code()}, {"user": "other", "key": other})
    cookies = [call_console(console, "/ui/sign-in", form).headers["Set-Cookie"].partition(";")[0] for form in forms]

    def list_signed_in() -> list[bool]:
        return [call_console(console, "/ui/buckets", {}, cookie).status == 200 for cookie in cookies]

    assert list_signed_in() == [True, True]
    with psycopg.connect(**login(cluster, user=token, password=own)) as connection:
        connection.execute("select 1")
        stay_idle()
        with pytest.raises(psycopg.Error, match="logged off"):
            connection.execute("select 2")
    assert list_signed_in() == [False, True]


def test_enrollment_is_restored_except_in_a_drill_and_a_node_replaces_a_lost_phone(tmp_path: Path) -> None:
    lost, drill, new = (Node(tmp_path / name) for name in ("lost", "drill", "new"))
    key, vault = str(tmp_path / "key"), str(tmp_path / "vault")
    lost.init()
    with lost.daemon() as daemon:
        lost.wait_ready(daemon)
        recipient = lost.dwctl("backup", "keygen", key).good().json["recipient"]
        lost.dwctl("backup", "repo", "add", "vault", vault, "--recipient", recipient).good()
        lost.dwctl("backup", "policy", "set", "all", "--repo", "vault").good()
        phone = Phone(lost.dwctl)
        lost.dwctl("backup", "run", "all").good()

    drill.dwd("init", "--from-backup", vault, "--identity", key, "--drill").good()
    with drill.daemon():
        wait_for_restore(drill)
        drill.dwctl("console").good()

    new.dwd("init", "--from-backup", vault, "--identity", key).good()
    with new.daemon():
        wait_for_restore(new)
        assert get_error(new.dwctl("console")) == LOGGED_OFF
        new.dwctl(*SIGN_IN, "--code", phone.read_code()).good()
        new.dwctl("settings", "set", f"compliance.logoff={LOGOFF_SECONDS}s").good()
        stay_idle()
    with new.daemon() as daemon:
        new.wait_ready(daemon)
        assert get_error(new.dwctl(*TOTP, "remove", phone.who, "--yes")) == LOGGED_OFF
        dwd("operator-issue", phone.name, "--config", str(new.config), "--out", str(tmp_path / "issued")).good()
        issued = {"DWCTL_CLUSTER": str(tmp_path / "issued/cluster.json")}
        run("dwctl.main", *TOTP, "remove", phone.who, "--yes", env=issued).good()
        run("dwctl.main", *TOTP, "enroll", env=issued).good()


def wait_for_restore(node: Node) -> None:
    until(
        "the restore is done",
        lambda: any(job["state"] == "done" for job in node.dwctl("job", "list", "--all").good().json["jobs"]),
    )


def test_code_works_in_the_region_that_is_left(tmp_path: Path) -> None:
    with federation(tmp_path) as world:
        phone = Phone(world.clusters["eu"].dwctl)
        assert world.dwctl("us", *TOTP, "list").good().json["people"][0]["factor"] == "none"
        warning = f"eu requires a second factor from {phone.who}, but us does not"
        assert warning in world.dwctl("eu", "failover", "readiness").out
        Phone(world.clusters["us"].dwctl)
        assert "second factor" not in world.dwctl("eu", "failover", "readiness").out.lower()
        world.dev("kill", "us")
        world.dwctl("eu", "failover", "region", "us", "--unplanned", "--force", "--yes").good()
        world.dwctl("eu", *SIGN_IN, "--code", phone.read_code()).good()


def test_password_of_the_directory_is_not_enough(tmp_path: Path) -> None:
    (tmp_path / "slapd").mkdir()
    node, home = Node(tmp_path / "node"), dict.fromkeys(("XDG_CONFIG_HOME", "XDG_STATE_HOME"), str(tmp_path / "ann"))
    tokens = f'[listen]\ntokens = "127.0.0.1:{free_ports(1)[0]}"'
    node.config.write_text(node.config.read_text().replace("[listen]", tokens))
    node.init()
    (lookup := tmp_path / "lookup").write_text(ldap.LOOKUP_WORD)

    def run_as_ann(*arguments: str) -> Ran:
        return run("dwctl.main", *arguments, "--json", env=home, stdin=ldap.WORD)

    log_in = partial(run_as_ann, "login", f"http://{node.admin}", "--user=ann")
    entries = ldap.person("ann") + ldap.group("admins", ldap.person_dn("ann"))
    with ldap.run_slapd(tmp_path / "slapd", entries) as slapd, node.daemon() as daemon:
        node.wait_ready(daemon)
        account = (f"--bind-dn={ldap.LOOKUP}", f"--password-file={lookup}")
        node.dwctl("ldap", "set", f"--server={slapd.url}", f"--user-base={ldap.BASE}", *account).good()
        node.dwctl("ldap", "sign-on", f"--role=admin:{ldap.group_dn('admins')}").good()
        assert list_factors(node)["oidc/_ldap"] == "none"
        log_in().good()
        (token,) = node.dwctl("token", "list").json["tokens"]
        admin = Phone(node.dwctl)
        node.dwctl("compliance", "key", "assign", token["id"], admin.name).good()
        assert list_factors(node)[token["created_by"]] == "none"  # her next token needs no code
        node.dwctl(*TOTP, "remove", admin.who, "--yes").good()
        phone = Phone(run_as_ann)
        assert get_error(log_in()) == "totp.required"
        assert sign_in_to_console(node.admin, user="ann", password=ldap.WORD) == 403
        assert [token["state"] for token in node.dwctl("token", "list").json["tokens"]].count("active") == 1
        log_in("--code", phone.read_code()).good()
        run_as_ann("user", "create", "new").good()
