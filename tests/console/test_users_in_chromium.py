"""An S3 user's day in the console, in a real browser."""

import re
from urllib.request import urlopen

import pytest
from playwright.sync_api import expect

from tests.console.chromium import chromium, examine
from tests.console.company import create_own_key, home_policy, running_company
from tests.console.oidc_pages import authenticate, new_tab, running_provider
from tests.console.staging import MARKUP_KEY
from tests.console.visitor import Visitor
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

pytestmark = [pytest.mark.campaign, pytest.mark.integration]


@pytest.fixture(scope="module")
def company(tmp_path_factory):
    with running_company(tmp_path_factory.mktemp("company")) as made:
        yield made


@pytest.fixture(scope="module")
def browser():
    with chromium() as made:
        yield made


def press(tab, name, role="button"):
    tab.get_by_role(role, name=name, exact=True).first.click()
    tab.wait_for_load_state()


def upload(tab, name, content):
    tab.locator("[type=file]").set_input_files({"name": name, "mimeType": "text/html", "buffer": content})
    expect(tab.locator("#upload li").last).to_have_attribute("data-state", "good")


def read_shared(tab):
    press(tab, "Create link")
    expect(tab.locator("#secret")).to_be_visible()
    with urlopen(tab.locator("#secret code").first.inner_text()) as answer:
        return answer.read()


def test_user_works_with_files_and_keys(company, browser):
    key, tab, faults = company.create_key("--expires=100d"), new_tab(browser), []
    company.do("user", "quota", "ann", "--bytes=500GiB")
    company.do("bucket", "quota", "homes", "--bytes=10MiB", "--objects=1000")
    company.s3.put_object(Bucket="homes", Key=f"ann/{MARKUP_KEY}", Body=bytes(3 << 20))
    tab.on("pageerror", lambda error: faults.append(str(error)))
    tab.on("dialog", lambda dialog: dialog.accept())
    tab.goto(company.origin)
    faults += examine(tab, "user sign-in")
    tab.get_by_label("Access key ID").fill(key["user"])
    tab.get_by_label("Secret").fill(key["key"])
    press(tab, "Sign in")
    faults += examine(tab, "user buckets")
    press(tab, "homes", "link")
    faults += examine(tab, "user bucket")
    press(tab, "ann/", "link")
    upload(tab, "plan.html", b"<script>first</script>")
    tab.get_by_label("Replace existing objects").check()
    upload(tab, "plan.html", b"second")
    expect(tab.locator("#part-keys")).to_contain_text(re.compile(r"plan.html\s*6.B"))
    faults += examine(tab, "user folder")
    press(tab, "plan.html", "link")
    press(tab, "Restore")
    expect(tab.locator("#part-versions tbody tr")).to_have_count(3)
    with tab.expect_download() as saved:
        press(tab, "Download", "link")
    assert saved.value.path().read_bytes() == read_shared(tab) == b"<script>first</script>"
    faults += examine(tab, "user object")
    press(tab, "ann", "link")
    tab.get_by_label("Select plan.html").check()
    press(tab, "Delete 1 object")
    expect(tab.locator("#part-keys")).not_to_contain_text("plan.html")
    press(tab, "Access keys", "link")
    press(tab, "Create key")
    expect(tab.locator("#part-keys tbody tr")).to_have_count(1)
    expect(tab.locator("#secret")).to_contain_text("AWS_SECRET_ACCESS_KEY=")
    faults += examine(tab, "user keys")
    press(tab, "Revoke")
    expect(tab.locator("#part-keys")).to_contain_text("You have not created any keys")
    press(tab, "Sign out")
    expect(tab.locator("#sign-in")).to_be_visible()
    assert faults == []


@pytest.fixture
def provider(company):
    with running_provider(company):
        yield


@pytest.mark.usefixtures("provider")
def test_oidc_user_gets_only_the_roles_of_their_token(company, browser):
    def sign_in(login, path="/ui"):
        (tab := new_tab(browser)).goto(company.origin + path)
        press(tab, "Sign in with corp", "link")
        authenticate(tab, login)
        return tab

    company.do("policy", "set", "own", company.write(home_policy("${jwt:sub}")))
    for role, policy, claim in (
        ("home", "own", "staff"),
        ("reader", "readonly", "staff"),
        ("all", "readwrite", "admin"),
    ):
        company.do("role", "create", role, f"--policy={policy}", "--provider=corp", f"--claim=groups={claim}")
    expect(sign_in("guest-eve").get_by_role("alert")).to_contain_text("has no role")
    expect(sign_in("admin-al").locator("#menu")).to_contain_text("Topology")
    expect(sign_in("admin-al", "/ui/files").locator("main")).to_contain_text("Your buckets")
    tab = sign_in("staff-bo")
    expect(tab.locator("[name=role] option")).to_have_text(["home", "reader"])
    press(tab, "staff-bo/", "link")
    upload(tab, "note", b"mine")
    press(tab, "note", "link")
    assert read_shared(tab) == b"mine"
    press(tab, "Access keys", "link")
    press(tab, "Show credentials")
    expect(tab.locator("#secret")).to_contain_text("AWS_SESSION_TOKEN=")
    faults = examine(tab, "role keys")
    headers = {"Origin": company.origin, "X-CSRF-Token": tab.evaluate("dwd.csrfToken")}
    assert tab.request.post(tab.url, form={"action": "create"}, headers=headers).status == 403
    press(tab, "Buckets", "link")
    assert tab.request.post(tab.url, form={"action": "switch-role", "role": "all"}, headers=headers).status == 400
    tab.locator("[name=role]").select_option("reader")
    press(tab, "Switch role")
    expect(tab.locator("main")).to_contain_text("payroll")
    assert "ChecksumCRC32" in company.s3.head_object(Bucket="homes", Key="staff-bo/note", ChecksumMode="ENABLED")
    earlier, later = sign_in("staff-cy"), sign_in("staff-cy", "/ui/my-keys")
    expect(later.get_by_role("button", name="Revoke all")).to_be_visible()
    headers["X-CSRF-Token"] = later.evaluate("dwd.csrfToken")
    assert later.request.post(later.url, form={"action": "revoke-temporary"}, headers=headers).status == 200
    for page, shown in ((earlier, "#sign-in"), (tab, "#menu"), (sign_in("staff-cy"), "#menu")):
        page.wait_for_url("**/ui/buckets")
        page.reload()
        expect(page.locator(shown)).to_be_visible()
    company.do("role", "revoke-sessions", "reader", "--yes")
    tab.reload()
    expect(tab.locator("#sign-in")).to_be_visible()
    assert faults == []


def test_directory_user_makes_a_key_that_ends_with_their_access(company, browser, tmp_path):
    entries = person("cat") + group("staff", person_dn("cat"))
    with run_slapd(tmp_path, entries) as slapd:
        server = (f"--server={slapd.tls_url}", f"--ca-file={slapd.authority}", f"--user-base={BASE}", "--sync-every=1s")
        company.do("ldap", "set", *server, f"--bind-dn={LOOKUP}", f"--password-file={company.write(LOOKUP_WORD)}")
        company.do("ldap", "attach", group_dn("staff"), "--policy=readwrite")
        for name, word in (("cat", ""), ("cat", "wrong"), ("*", WORD), (MARKUP_KEY, WORD)):
            refusal = Visitor(company.origin).post("/ui/sign-in", user=name, password=word)
            assert (refusal.status, "<img src=x" in refusal.html) == (403, False)
        (tab := new_tab(browser)).goto(company.origin)
        faults = examine(tab, "directory sign-in")
        tab.get_by_label("Company account").fill("cat")
        tab.get_by_label("Password").fill(WORD)
        press(tab, "Sign in")
        expect(tab.locator(".person b")).to_have_text("cat")
        press(tab, "payroll", "link")
        upload(tab, "note", b"mine")
        key = create_own_key(Visitor(company.origin).sign_in(user="cat", password=WORD))
        press(tab, "Access keys", "link")
        expect(tab.locator("#part-keys")).to_contain_text(key["user"])
        by_key = company.sign_in(key)
        assert "cat Theme" in by_key.get("/ui/buckets").text
        company.do("ldap", "sign-on", f"--role=auditor:{group_dn('staff')}")
        for path, status in (("/ui", 200), ("/ui/files", 404)):
            assert (
                Visitor(company.origin).sign_in(user="cat", password=WORD, next=path).get("/ui/jobs").status == status
            )
        company.do("ldap", "detach", group_dn("staff"), "--policy=readwrite")
        until("the key has stopped", lambda: by_key.get("/ui/buckets").status == 303, seconds=20)
        tab.reload()
        expect(tab.locator("#directory")).to_be_visible()
        assert faults == []


def test_user_restores_files_from_the_trash(company, browser):
    company.do("user", "create", "tom")
    key, tab = company.create_key(user="tom"), new_tab(browser)
    s3 = company.client(key)
    s3.create_bucket(Bucket="drafts")
    for name in ("budget.ods", MARKUP_KEY):
        s3.put_object(Bucket="drafts", Key=name, Body=b"1")
        s3.delete_object(Bucket="drafts", Key=name)
    for body in (b"good", b"bad"):
        s3.put_object(Bucket="drafts", Key="notes.txt", Body=body)
    tab.on("dialog", lambda dialog: dialog.accept())
    tab.goto(company.origin)
    for folded in tab.get_by_text("Sign in with a key").all():  # another test may have connected a directory
        folded.click()
    tab.get_by_label("Access key ID").fill(key["user"])
    tab.get_by_label("Secret").fill(key["key"])
    tab.get_by_label("Secret").press("Enter")
    press(tab, "drafts", "link")
    press(tab, "Trash", "link")
    assert examine(tab, "user trash") == []
    press(tab, "Restore 2 deleted files")
    expect(tab.locator("tbody tr")).to_have_count(1)
    tab.get_by_role("button", name="Restore notes.txt").dblclick()
    until("the content is back", lambda: s3.get_object(Bucket="drafts", Key="notes.txt")["Body"].read() == b"good")
    assert s3.list_objects_v2(Bucket="drafts")["KeyCount"] == 3
    expect(tab.get_by_text("A file of this name exists")).to_have_count(0)

    names = [f"work/{number:03}" for number in range(151)]  # more than a page, and the last is deleted on purpose
    for body, uploaded in ((b"first", names), (b"second", names[:-1])):
        for name in uploaded:
            s3.put_object(Bucket="drafts", Key=name, Body=body)
        s3.delete_objects(Bucket="drafts", Delete={"Objects": [{"Key": name} for name in uploaded]})
    tab.goto(f"{company.origin}/ui/buckets/drafts/trash?prefix=work/")
    expect(tab.get_by_role("button", name="Restore 151 deleted files")).to_be_visible()
    press(tab, "Restore 150 deleted files")
    expect(tab.get_by_text("Restored 150 files.")).to_be_visible(timeout=60_000)
    restored = s3.list_objects_v2(Bucket="drafts", Prefix="work/")["Contents"]
    assert [(row["Key"], row["Size"]) for row in restored] == [(name, len(b"second")) for name in names[:-1]]
