"""Single sign-on through a real OIDC provider, and the pages that manage access and buckets, in a real browser."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from playwright.sync_api import Browser, Page, expect

from dwctl.dev.layout import free_ports
from tests.console.chromium import Window, chromium, examine, wait_live
from tests.console.oidc_pages import SCRIPT, authenticate, new_tab
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import run, until
from tests.support.daemons.install import Node
from tests.support.fakes.iam import policy
from tests.support.s3.second_servers import PROGRAMS, program, running

pytestmark = [pytest.mark.campaign, pytest.mark.integration]
TOKEN = r"dwt_[a-z2-7]+_\w+"
SIGN_ON = ("oidc", "sign-on", "corp", "--client-id=dwd", "--scope=groups", "--role=auditor:groups=staff")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    if not (modules := PROGRAMS.absolute().parent / "javascript/node_modules").joinpath("oidc-provider").is_dir():
        pytest.skip("oidc-provider is not installed: run `make s3`")
    made, (port, tokens) = Node(tmp_path_factory.mktemp("access")), free_ports(2)
    made.config.write_text(made.config.read_text().replace("[listen]\n", f'[listen]\ntokens = "127.0.0.1:{tokens}"\n'))
    made.init()
    (made.root / "node_modules").symlink_to(modules)
    (script := made.root / SCRIPT.name).write_text(SCRIPT.read_text())
    command = [program("node"), str(script), str(port), f"http://{made.admin}/ui/sign-in/oidc/corp"]
    with running(command, log := made.root / "provider.log"), made.daemon() as daemon:
        made.wait_ready(daemon)
        until("the provider listens", lambda: "listening" in log.read_text())
        made.dwctl("oidc", "set", "corp", f"--issuer=http://localhost:{port}", "--audience=dwd").good()
        made.dwctl(*SIGN_ON, "--role=admin:groups=admin").good()
        yield made


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with chromium() as made:
        yield made


def signed_in(browser: Browser, node: Node, login: str) -> Page:
    (tab := new_tab(browser)).goto(f"http://{node.admin}/ui/users")
    tab.get_by_role("link", name="Sign in with corp").click()
    authenticate(tab, login)
    return tab


def submit(tab: Page, button: str, **fields: str) -> None:
    """Fills the form of a button, agrees to its question, and waits until the node has taken it."""
    form = tab.locator("form", has=tab.get_by_role("button", name=button, exact=True)).first
    for name, value in fields.items():
        field = form.locator(f"[name={name}]")
        (field.select_option if field.evaluate("(one) => one.tagName") == "SELECT" else field.fill)(value)
    with tab.expect_response(lambda one: one.request.method == "POST") as answer:
        form.get_by_role("button").click()
    assert answer.value.ok, answer.value.text()
    expect(tab.locator("#toasts .good, #secret:visible")).to_be_visible()
    wait_live(tab)
    tab.evaluate("document.getElementById('toasts').replaceChildren()")


def test_claims_decide_the_role_in_the_console(browser: Browser, node: Node) -> None:
    admin, auditor = signed_in(browser, node, "admin-a"), signed_in(browser, node, "staff-b")
    for tab, person, buttons in ((admin, "admin-a admin", 1), (auditor, "staff-b auditor", 0)):
        expect(tab.locator(".person p")).to_have_text(person)
        expect(tab.get_by_role("button", name="Create user")).to_have_count(buttons)
        assert tab.url.endswith("/ui/users")
    stranger = signed_in(browser, node, "guest-c")
    expect(stranger.get_by_role("alert")).to_contain_text("guest-c has no operator role", ignore_case=True)
    assert examine(stranger, "sign-in") == []
    until("the audit log names who was refused", lambda: "guest-c" in json.dumps(node.dwctl("audit", "query").json))
    submit(admin, "Create user", name="by-sso")
    until(
        "the audit log names the person",
        lambda: "oidc/corp/admin-a" in json.dumps(node.dwctl("audit", "query", "--action=admin:CreateUser").json),
    )

    node.dwctl(*SIGN_ON, "--role=admin:groups=admin*").good()
    admin.goto(f"http://{node.admin}/ui/users")
    expect(admin.get_by_role("link", name="Sign in with corp")).to_be_visible()


def test_dwctl_login_gets_a_context_that_ends_with_single_sign_on(browser: Browser, node: Node, tmp_path: Path) -> None:
    own = {"XDG_CONFIG_HOME": str(tmp_path / "config"), "XDG_STATE_HOME": str(tmp_path / "state"), "DWCTL_CLUSTER": ""}
    command = [sys.executable, "-m", "dwctl.main", "login", f"http://{node.admin}", "--json"]
    with (log := tmp_path / "log").open("w") as errors:
        login = subprocess.Popen(command, env=os.environ | own, stdout=subprocess.PIPE, stderr=errors, text=True)
    try:
        (tab := new_tab(browser)).goto(
            until("it shows a link", lambda: re.search(r"http://localhost\S+", log.read_text()))[0]
        )
        tab.get_by_role("button", name="Continue").click()
        authenticate(tab, "staff-d")
        assert json.loads(login.communicate(timeout=60)[0])["role"] == "auditor"
    finally:
        login.kill()
    run("dwctl.main", "user", "list", env=own).good()
    assert run("dwctl.main", "user", "create", "x", "--json", env=own).json["error"]["code"] == "access.role"
    until("the audit log names the person", lambda: "subject=oidc/corp/staff-d" in node.dwctl("audit", "query").out)
    (token,) = {one for file in tmp_path.rglob("logins/*/*") for one in re.findall(TOKEN, file.read_text())}
    (tab := new_tab(browser)).goto(f"http://{node.admin}/ui/users")
    tab.locator("[name=user]").fill("staff-d")
    tab.locator("[name=key]").fill(token)
    tab.locator("[name=key]").press("Enter")
    expect(tab.get_by_role("alert")).to_contain_text("incorrect user or key", ignore_case=True)
    (provider,) = node.dwctl("oidc", "list").good().json["providers"]
    (keys := tmp_path / "keys.json").write_text(tab.request.get(provider["issuer"] + "/jwks").text())
    node.dwctl("oidc", "set", "corp", "--issuer=http://localhost:1", "--audience=dwd", f"--jwks-file={keys}").good()
    assert run("dwctl.main", "user", "list", env=own).code != 0
    refused = run("dwctl.main", "login", f"http://{node.admin}", "--json", env=own)
    assert refused.json["error"]["code"] == "sign_on.no_provider"


def test_bucket_and_application_are_set_up_without_dwctl(browser: Browser, node: Node) -> None:
    with closing(Window(browser, node.dwctl("console").good().json["url"])) as window:
        (tab := window.tab).on("dialog", lambda dialog: dialog.accept())
        steps = {
            "buckets": [
                ("Create bucket", {"name": "reports"}),
                ("Enable versioning", {}),
                ("Save Object Lock", {"mode": "governance", "days": "3"}),
                ("Save quota", {"bytes": "1GiB"}),
                ("Save encryption", {"encryption": "on"}),
                ("Save policy", {"document": policy(("Deny", "PutObject", "reports/no"), Principal="*")}),
            ],
            "policies": [("Create policy", {"name": "reports", "document": policy(("Allow", "*", "reports/*"))})],
            "groups": [("Create group", {"name": "team", "policies": "reports"})],
            "roles": [("Create role", {"name": "etl", "policies": "reports", "provider": "corp", "claims": "sub=a*"})],
            "users": [
                ("Create user", {"name": "app"}),
                ("Add to group", {"group": "team"}),
                ("Create key", {"expires": "9d"}),
            ],
        }
        flaws = []
        for page, forms in steps.items():
            tab.goto(f"/ui/{page}")
            wait_live(tab)
            for button, fields in forms:
                submit(tab, button, **fields)
            flaws += examine(tab, page) + tab.locator("[data-failure]").all_inner_texts()
        key, secret = re.findall(r"=(\S+)", tab.locator("#secret code").inner_text())
        s3 = client_at(node.s3_settings() | {"access_key": key, "secret_key": secret}, f"http://{node.s3}")
        s3.put_object(Bucket="reports", Key="k", Body=b"x")
        stored = s3.head_object(Bucket="reports", Key="k")
        assert (stored["ObjectLockMode"], stored["ServerSideEncryption"]) == ("GOVERNANCE", "AES256")
        with pytest.raises(ClientError, match="AccessDenied"):
            s3.put_object(Bucket="reports", Key="no", Body=b"x")
        tab.goto(f"/ui/keys?find={key}")
        submit(tab, "Disable")
        with pytest.raises(ClientError):
            s3.head_object(Bucket="reports", Key="k")
        assert flaws + examine(tab, "keys") + window.complaints == []
