"""Ordinary tasks in both consoles, in Chromium and in Firefox, behind an nginx that terminates TLS."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from playwright.sync_api import expect

from dwctl.dev.layout import free_ports
from tests.console.chromium import PICTURES, SIZES, chromium, examine, wait_live
from tests.console.company import running_company
from tests.console.oidc_pages import authenticate, new_tab, running_provider
from tests.support.daemons.directories import (
    BASE,
    LOOKUP,
    LOOKUP_WORD,
    WORD,
    group,
    group_dn,
    person,
    person_dn,
    run_slapd,
)
from tests.support.daemons.harness import until
from tests.support.daemons.nginx import NGINX, running_nginx
from tests.support.s3.certificate import self_signed
from tests.support.s3.second_servers import PROGRAMS, program

pytestmark = [pytest.mark.campaign, pytest.mark.integration, pytest.mark.skipif(NGINX is None, reason="needs nginx")]
FIREFOX_SCRIPT = Path(__file__).parents[1] / "clients/javascript/firefox.mjs"
COUNT_POSTS = """() => {
    const send = fetch;
    window.posts = 0;
    fetch = (address, options) => ((posts += options?.method === "POST"), send(address, options));
}"""


@pytest.fixture(scope="module")
def company(tmp_path_factory):
    root, (port,) = tmp_path_factory.mktemp("proxied"), free_ports(1)
    certificate, key = self_signed(root)
    with running_company(root, f'url = "https://127.0.0.1:{port}"\n[rest]\ntls_proxy = true\n') as made:
        site = f"""server {{
            listen 127.0.0.1:{port} ssl; ssl_certificate {certificate}; ssl_certificate_key {key};
            location /ui {{
                proxy_pass {made.origin}; proxy_http_version 1.1; proxy_set_header Host $http_host;
                proxy_set_header X-Forwarded-For $remote_addr; proxy_request_buffering off; client_max_body_size 0;
            }}
        }}"""
        made.origin = f"https://127.0.0.1:{port}"
        with running_nginx(root, site, port):
            yield made


@pytest.fixture(scope="module")
def browser():
    with chromium() as made:
        yield made


@pytest.fixture
def name(request):
    """Names a user or bucket of this test."""
    return f"test-{request.node.originalname.split('_')[1]}"


@pytest.fixture
def open_tab(browser, company):
    contexts, faults = [], []

    def open_tab(address):
        contexts.append(browser.new_context(base_url=company.origin, ignore_https_errors=True))
        tab = contexts[-1].new_page()
        tab.on("pageerror", lambda error: faults.append(str(error)))
        tab.on("dialog", lambda dialog: dialog.accept())
        tab.goto(address)
        return tab

    yield open_tab
    for context in contexts:
        context.pages[0].goto("about:blank")
    assert faults == []


@pytest.fixture
def operator(company, open_tab):
    wait_live(tab := open_tab(company.do("console")["url"]))
    return tab


@pytest.fixture
def key(company, name):
    company.do("user", "create", name)
    return company.create_key(user=name)


@pytest.fixture
def user(open_tab, key):
    tab = open_tab("/ui")
    tab.get_by_label("Access key ID").fill(key["user"])
    tab.get_by_label("Secret").fill(key["key"])
    find(tab, "Sign in").click()
    expect(tab.locator("main")).to_contain_text("Your buckets")
    return tab


def find(tab, label, role="button"):
    return tab.get_by_role(role, name=label, exact=True).first


def follow(tab, label, role="link"):
    with tab.expect_navigation():
        find(tab, label, role).click()


def expect_message(tab, text):
    expect(tab.locator("#toasts")).to_contain_text(text)


def test_double_click_submits_once(company, name, user, operator):
    for tab, address in ((user, "/ui/my-keys"), (operator, f"/ui/users/{name}")):
        tab.goto(address)
        tab.evaluate(COUNT_POSTS)
        find(tab, "Create key").dblclick()
        expect(tab.locator("#secret")).to_be_visible()
        find(tab, "Create key").dispatch_event("click", {"detail": 2})  # a second click that comes after the answer
        assert tab.evaluate("posts") == 1
    assert len(company.do("user", "show", name)["keys"]) == 3
    find(user, "Revoke").click()
    expect(user.locator("#secret")).to_be_hidden()


def test_refused_form_keeps_its_input(company, name, operator):
    company.s3.create_bucket(Bucket=name)
    operator.goto(f"/ui/buckets/{name}/settings")
    company.do("bucket", "quota", name, "--objects=7")
    operator.get_by_label("Size, such as").fill("1GiB")
    find(operator, "Save quota").click()
    expect_message(operator, "has changed since the page was loaded")
    operator.get_by_label("Since").fill("ten minutes")
    find(operator, "Plan undo…").click()
    expect_message(operator, "ten minutes")
    expect(operator.get_by_label("Since")).to_have_value("ten minutes")
    operator.goto("/ui/audit")
    operator.get_by_label("Action").fill("Nonsense")
    find(operator, "Filter").click()
    expect_message(operator, "Nonsense")
    operator.get_by_label("Action").fill("")
    operator.get_by_label("Bucket").fill(name)
    follow(operator, "Filter", "button")
    expect(find(operator, "trash", "link")).to_have_attribute("href", f"/ui/buckets/{name}/trash")
    assert examine(operator, "audit of a bucket") == []


def test_doubtful_input_changes_nothing(company, name, operator):
    company.s3.create_bucket(Bucket=name)
    company.s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
    company.s3.put_object(Bucket=name, Key="file", Body=b"text")
    operator.goto(f"/ui/buckets/{name}/settings")
    operator.get_by_label("Days").fill("30")
    find(operator, "Save Object Lock").click()
    expect_message(operator, "The days need a mode")
    with pytest.raises(ClientError, match="ObjectLockConfigurationNotFound"):
        company.s3.get_object_lock_configuration(Bucket=name)
    operator.goto(f"/ui/buckets/{name}/object?key=file")
    operator.get_by_label("S3 endpoint").fill("not a url")
    find(operator, "Create link").click()
    expect_message(operator, "not a valid S3 endpoint")
    expect(operator.locator("#secret")).to_be_hidden()


def test_long_listing_has_folders_first_a_position_and_a_way_back(company, name, key, user):
    (s3 := company.client(key)).create_bucket(Bucket=name)
    for path in (*(f"file-{number:03}" for number in range(100)), "zoo/file"):
        s3.put_object(Bucket=name, Key=path, Body=b"")
    user.goto(f"/ui/buckets/{name}")
    follow(user, "Next page")
    expect(user.locator("#part-keys")).to_contain_text("101 to 101 of 101")
    follow(user, "Previous page")
    expect(user.locator("#part-keys tbody tr").first).to_contain_text("zoo/")


def test_damaged_backup_is_marked_and_a_drill_offers_its_repository_first(company, name, operator, tmp_path):
    company.s3.create_bucket(Bucket=name)
    company.s3.put_object(Bucket=name, Key="file", Body=os.urandom(100_000))
    recipient = company.do("backup", "keygen", str(tmp_path / "key"))["recipient"]
    for repository in ("empty", "vault"):
        company.do("backup", "repo", "add", repository, str(tmp_path / repository), "--recipient", recipient)
    company.do("backup", "policy", "set", "nightly", "--repo=vault", f"--bucket={name}")
    company.do("backup", "run", "nightly")
    (pack,) = (tmp_path / "vault/packs").iterdir()
    pack.chmod(0o600)
    pack.write_bytes(pack.read_bytes()[::-1])
    assert company.node.dwctl("backup", "verify", "vault", "--depth=content").code != 0
    operator.goto("/ui/backups")
    expect(operator.locator(".notice", has_text="verification of vault FAILED")).to_have_count(1)
    choice = operator.get_by_label("Repository for full-restore")
    expect(choice.locator("option")).to_have_text(["vault", "empty"])
    follow(operator, "vault")
    expect(operator.get_by_role("row").filter(has_text="b1")).to_contain_text("damaged")
    assert examine(operator, "damaged repository") == []


def test_upload_appears_beside_a_selected_row(company, name, key, user, operator, tmp_path):
    (s3 := company.client(key)).create_bucket(Bucket=name)
    s3.put_object(Bucket=name, Key="old", Body=b"")
    for tab, file in ((user, tmp_path / "first"), (operator, tmp_path / "second")):
        tab.goto(f"/ui/buckets/{name}")
        tab.get_by_label("Select old").check()
        file.write_bytes(b"text")
        tab.locator("[type=file]").set_input_files(file)
        expect(tab.locator("#part-keys")).to_contain_text(file.name)
        expect(tab.get_by_label("Select old")).to_be_checked()
        expect(tab.locator("#selection")).to_have_attribute("data-confirm", re.compile("1 object.*trash for up to 7"))


def test_user_creates_a_bucket_shares_and_revokes_until_the_session_ends(company, name, key, user):
    assert examine(user, "new user") == []
    user.get_by_label("Name", exact=True).fill(name)
    follow(user, "Create bucket", "button")
    user.get_by_label("New folder").fill("letters")
    follow(user, "Create folder", "button")
    expect(user.locator("#part-keys")).to_contain_text("This folder is empty")
    company.client(key).put_object(Bucket=name, Key="letters/old.txt", Body="café".encode("latin1"))
    user.reload()
    assert examine(user, "folder with a file") == []
    user.set_viewport_size({"width": SIZES["phone"][0], "height": SIZES["phone"][1]})
    assert user.locator(".scroll").evaluate("(table) => table.scrollWidth <= table.clientWidth")
    user.set_viewport_size({"width": SIZES["laptop"][0], "height": SIZES["laptop"][1]})
    follow(user, "old.txt")
    find(user, "Create link").click()
    expect(user.locator("#secret")).to_contain_text("X-Amz-Signature")
    find(user, "Preview").click()
    expect(user.locator("#preview")).to_contain_text("not UTF-8")
    assert examine(user, "shared file") == []
    follow(user, "Shared links")
    assert examine(user, "shared links") == []
    find(user, "Revoke").click()
    expect(user.locator("main")).to_contain_text("You have no valid links")
    user.goto(f"/ui/buckets/{name}?prefix=letters/")
    with user.expect_download() as saved:
        find(user, "Download old.txt", "link").click()
    assert saved.value.suggested_filename == "old.txt"
    user.evaluate("dwd.request('POST', '/ui/sign-out')")
    find(user, "Download old.txt", "link").click()
    follow(user, "Sign in again")
    expect(user.locator("#sign-in")).to_be_visible()


def test_overview_says_what_a_failure_costs(company, operator):
    status = company.do("status")
    expect(operator.locator(".losses .stat")).to_have_count(len(status["if_lost"]))
    expect(operator.locator(".losses")).to_contain_text("Data is lost")
    expect(operator.locator(".losses")).to_be_in_viewport()
    assert examine(operator, "overview of one node") == []


def test_deleted_bucket_leads_to_its_trash(company, name, operator):
    company.s3.create_bucket(Bucket=name)
    company.s3.put_object(Bucket=name, Key="needed", Body=b"text")
    company.s3.delete_object(Bucket=name, Key="needed")
    company.s3.delete_bucket(Bucket=name)
    until("the page says that it is gone", lambda: operator.goto(f"/ui/buckets/{name}").status == 404)
    follow(operator, "Buckets and trash")
    assert examine(operator, "deleted buckets") == []
    follow(operator, f"Trash of {name}")
    expect(operator.locator("#part-entries")).to_contain_text("needed")


def test_emptied_bucket_leads_from_its_alert_to_the_undo(company, name, operator):
    company.s3.create_bucket(Bucket=name)
    company.s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
    keys = [{"Key": str(number)} for number in range(30)]
    for entry in keys:
        company.s3.put_object(Bucket=name, Body=b"text", **entry)

    def count_samples():
        return next(
            int(row["runs"]) for row in company.do("worker", "list")["workers"] if row["name"] == "trash.emptied"
        )

    samples = count_samples()
    until("the objects are counted", lambda: count_samples() > samples + 1)
    company.s3.delete_objects(Bucket=name, Delete={"Objects": keys})
    follow(operator, "Buckets")
    expect(operator.locator("tr", has_text=name).locator(".num").first).to_have_text("0")
    follow(operator, "Alerts")
    expect(find(operator, "Plan the restore", "link")).to_be_visible(timeout=120_000)
    assert examine(operator, "alerts with a remedy") == []
    with operator.expect_navigation():
        operator.get_by_role("link", name=f"Most of bucket {name}").click()
    expect(operator.locator("#part-alert")).to_contain_text("confirm the restore")
    assert examine(operator, "alert with a remedy") == []
    follow(operator, "Plan the restore")
    follow(operator, "Start this job", "button")
    until("the objects are back", lambda: company.s3.list_objects_v2(Bucket=name)["KeyCount"] == len(keys))


def test_directory_user_signs_in_and_creates_a_key(company, open_tab, tmp_path):
    with run_slapd(tmp_path, person("cat") + group("staff", person_dn("cat"))) as slapd:
        server = f"--server={slapd.tls_url}", f"--ca-file={slapd.authority}", f"--user-base={BASE}"
        company.do("ldap", "set", *server, f"--bind-dn={LOOKUP}", f"--password-file={company.write(LOOKUP_WORD)}")
        try:
            company.do("ldap", "attach", group_dn("staff"), "--policy=readwrite")
            tab = open_tab("/ui")
            tab.get_by_label("Company account").fill("cat")
            tab.get_by_label("Password").fill(WORD)
            find(tab, "Sign in").click()
            expect(tab.locator(".person b")).to_have_text("cat")
            follow(tab, "Access keys")
            find(tab, "Create key").click()
            expect(tab.locator("#secret")).to_be_visible()
        finally:
            company.do("ldap", "delete", "--yes")  # the other tests expect the form for keys


def test_oidc_operator_returns_through_the_proxy_and_creates_a_key(company, name, browser):
    company.do("user", "create", name)
    with running_provider(company):
        (tab := new_tab(browser)).goto(f"{company.origin}/ui/users/{name}")
        follow(tab, "Sign in with corp")
        authenticate(tab, "admin-al")
        expect(tab).to_have_url(f"{company.origin}/ui/users/{name}")
        find(tab, "Create key").click()
        expect(tab.locator("#secret")).to_be_visible()


def test_firefox_does_the_tasks_of_both_consoles(company, name, key, tmp_path):
    modules = PROGRAMS.absolute().parent / "javascript/node_modules"
    firefox = shutil.which("firefox-esr") or shutil.which("firefox")
    if not (firefox and (modules / "puppeteer-core").is_dir()):
        pytest.skip("needs Firefox, and the clients of `make s3`")
    (tmp_path / "node_modules").symlink_to(modules)
    (downloads := tmp_path / "downloads").mkdir()
    given = {"program": firefox, "origin": company.origin, "directory": str(downloads), "pictures": PICTURES, **key}
    token = company.do("token", "create", name, "--role=admin")
    (tmp_path / "given.json").write_text(json.dumps(given | {"operator": [name, token["secret"]]}))
    command = [program("node"), shutil.copy(FIREFOX_SCRIPT, tmp_path), tmp_path / "given.json"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert len(company.do("user", "show", name)["keys"]) == 2  # the double click has created one
