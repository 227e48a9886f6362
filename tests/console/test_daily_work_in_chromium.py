"""Objects, folders, rules and tags are changed in a real browser, and checked with an S3 client."""

import re
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from tests.console.chromium import Window, chromium, examine, wait_live
from tests.console.staging import MARKUP_KEY
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node
from tests.support.fakes.iam import policy

pytestmark = [pytest.mark.campaign, pytest.mark.integration]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    (node := Node(tmp_path_factory.mktemp("daily"))).init()
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        yield node


@pytest.fixture(scope="module")
def s3(node: Node) -> Iterator[Any]:
    with closing(client_at(node.s3_settings(), f"http://{node.s3}")) as client:
        yield client


@pytest.fixture(scope="module")
def tab(node: Node) -> Iterator[Page]:
    with chromium() as browser, closing(Window(browser, node.dwctl("console").good().json["url"])) as window:
        yield window.tab
        assert [line for line in window.complaints if not re.search("status of 4(00|09|12)", line)] == []


def visit(tab: Page, address: str) -> None:
    tab.goto(f"/ui/buckets{address}")
    wait_live(tab)


def follow(tab: Page, link: str) -> None:
    with tab.expect_navigation():
        tab.get_by_role("link", name=link, exact=True).first.click()
    wait_live(tab)


def press(tab: Page, button: str, answer: str, *, asks: str = "") -> None:
    questions = []
    if asks:
        tab.once("dialog", lambda dialog: questions.append(dialog.message) or dialog.accept())
    tab.get_by_role("button", name=button, exact=True).first.click()
    assert answer in tab.locator("#toasts button").inner_text()
    assert asks in "".join(questions)
    wait_live(tab)
    tab.evaluate("document.getElementById('toasts').replaceChildren()")


def list_keys(s3: Any, bucket: str) -> list[str]:
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def test_only_selected_and_unchanged_objects_are_deleted(tab: Page, s3: Any, node: Node) -> None:
    s3.create_bucket(Bucket="photos")
    node.dwctl("bucket", "set", "photos", "--audit=writes").good()
    for key in (MARKUP_KEY, "a\nb", "a\r\nb", " 100%+é\u202e ", "kept", "replaced", "2026/a"):
        s3.put_object(Bucket="photos", Key=key, Body=b"x")
    visit(tab, "/photos")
    tab.get_by_label("Select all objects").check()
    tab.get_by_label("Select kept").uncheck()
    flaws = examine(tab, "selection")
    tab.get_by_role("button", name="Delete 5 objects").click()  # Playwright dismisses the question
    swap = "document.getElementById('part-keys').addEventListener('dwd:swapped', done)"
    tab.evaluate(f"new Promise((done) => {{ {swap}; dispatchEvent(new Event('online')) }})")  # opens a new stream
    s3.put_object(Bucket="photos", Key="replaced", Body=b"new")
    assert len(list_keys(s3, "photos")) == 7
    press(tab, "Delete 5 objects", "4 of 5 objects. Failed: 'replaced': it has changed", asks="stay in the trash")
    assert list_keys(s3, "photos") == ["2026/a", "kept", "replaced"]
    expect(tab.locator("#part-keys")).to_contain_text("1 folder, 2 objects")
    until(
        "the deletion is audited",
        lambda: "onerror" in node.dwctl("audit", "query", "--action=admin:DeleteListedObject").out,
    )
    assert flaws == []


def test_folder_and_bucket_are_deleted_after_confirmation(tab: Page, s3: Any) -> None:
    s3.create_bucket(Bucket="scratch")
    for number in range(100):
        s3.put_object(Bucket="scratch", Key=f"{number:04}{'é' * 510}", Body=b"")
    visit(tab, "/scratch")
    tab.get_by_label("Select all objects").check()
    press(tab, "Delete 100 objects", "Deleted 100 objects", asks="Delete 100 objects?")
    for name, answer in (("..", "cannot be blank"), (MARKUP_KEY, "Created"), ("inner", "Created")):
        tab.get_by_label("New folder").fill(name)
        press(tab, "Create folder", answer)
    assert list_keys(s3, "scratch") == [f"{MARKUP_KEY}/", f"{MARKUP_KEY}/inner/"]
    visit(tab, "/scratch/settings")
    for name, answer in (("photos", "does not match"), ("scratch", "not empty")):
        tab.get_by_label("to confirm").fill(name)
        press(tab, "Delete bucket", answer)
    tab.get_by_role("button", name="Empty bucket").click()
    expect(tab.locator("main")).to_contain_text("delete every object in bucket scratch")
    visit(tab, "/scratch")
    follow(tab, f"Delete folder {MARKUP_KEY}/")
    press(tab, "Start this job", "has started")
    until("the folder is gone", lambda: not list_keys(s3, "scratch"))
    visit(tab, "/scratch/settings")
    tab.get_by_label("to confirm").fill("scratch")
    press(tab, "Delete bucket", "Deleted bucket scratch")
    assert "scratch" not in [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]


def test_deleted_object_is_restored_and_locked_version_stays(tab: Page, s3: Any) -> None:
    s3.create_bucket(Bucket="ledger", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": datetime(2099, 1, 1, tzinfo=UTC)}
    locked = s3.put_object(Bucket="ledger", Key="accounts.csv", Body=b"x", **lock)["VersionId"]
    visit(tab, "/ledger")
    tab.get_by_label("Select accounts.csv").check()
    press(tab, "Delete 1 object", "Deleted 1 object", asks="can be restored")
    assert list_keys(s3, "ledger") == []
    follow(tab, "All versions")
    press(tab, "Restore", "Restored", asks="All versions are kept")
    assert list_keys(s3, "ledger") == ["accounts.csv"]
    expect(tab.locator("#part-keys")).to_contain_text("3 versions")
    flaws = examine(tab, "versions")
    tab.get_by_label("Select all versions").check()
    press(tab, "Delete 3 versions", "Deleted 2 of 3 versions", asks="stay in the trash")
    assert [version["VersionId"] for version in s3.list_object_versions(Bucket="ledger")["Versions"]] == [locked]
    assert flaws == []


def test_forms_keep_other_fields_and_concurrent_changes(tab: Page, s3: Any) -> None:
    s3.create_bucket(Bucket="site")
    tags = [{"Key": "lines", "Value": "a\nb"}, {"Key": "markup", "Value": MARKUP_KEY}]
    rule = {"ID": "logs", "Status": "Disabled", "Expiration": {"Days": 90}}
    rule["Filter"] = {"And": {"Prefix": " logs/", "Tags": tags, "ObjectSizeGreaterThan": 1_025}}
    rule["Transitions"] = [{"Days": 30, "StorageClass": "STANDARD_IA"}]
    s3.put_bucket_lifecycle_configuration(Bucket="site", LifecycleConfiguration={"Rules": [rule]})
    visit(tab, "/site/settings")
    follow(tab, "Edit")
    flaws = examine(tab, "lifecycle form")
    tab.get_by_role("group", name="Move objects").get_by_role("button", name="Remove").click()
    for days, answer in (("soon", "neither a number of days nor a date"), ("365", "Saved")):
        tab.get_by_role("group", name="Expire objects").get_by_role("textbox").fill(days)
        press(tab, "Save lifecycle rule", answer, asks="permanently delete")
    del rule["Transitions"]
    assert s3.get_bucket_lifecycle_configuration(Bucket="site")["Rules"] == [rule | {"Expiration": {"Days": 365}}]

    follow(tab, "Add CORS rule")
    tab.get_by_role("button", name="Add origin").click()
    for number, origin in enumerate(origins := ["https://a.example", "https://*.b.example"]):
        tab.get_by_label("Origin, such as").nth(number).fill(origin)
    tab.get_by_label("PUT").check()
    flaws += examine(tab, "cors form")
    press(tab, "Save CORS rule", "Saved")
    assert s3.get_bucket_cors(Bucket="site")["CORSRules"] == [{"AllowedOrigins": origins, "AllowedMethods": ["PUT"]}]

    follow(tab, "Add tag")
    s3.put_bucket_tagging(Bucket="site", Tagging={"TagSet": tags})
    for answer in ("has changed", "Saved"):
        tab.get_by_label("Key", exact=True).fill("team")
        press(tab, "Save tag", answer)
        visit(tab, "/site/settings/tagging")
    assert s3.get_bucket_tagging(Bucket="site")["TagSet"] == [*tags, {"Key": "team", "Value": ""}]
    visit(tab, "/site/settings")
    flaws += examine(tab, "bucket settings")
    press(tab, "Remove", "Removed the lifecycle rule", asks="logs")
    expect(tab.locator("main")).to_contain_text("No lifecycle rules")
    assert flaws == []


def test_bucket_is_marked_while_everybody_can_use_it(tab: Page, s3: Any) -> None:
    s3.create_bucket(Bucket="downloads")
    mark = tab.locator(".badge", has_text="public")
    visit(tab, "/downloads/settings")
    expect(mark).to_have_count(0)
    tab.get_by_label("S3's JSON").fill(policy(("Allow", "GetObject", "downloads/*"), Principal="*"))
    tab.get_by_label("If it lets in").select_option("allow")
    press(tab, "Save policy", "Saved", asks="who can use")
    visit(tab, "")
    expect(mark).to_have_count(1)
    assert examine(tab, "public bucket") == []
    s3.put_public_access_block(Bucket="downloads", PublicAccessBlockConfiguration={"RestrictPublicBuckets": True})
    until("the mark is gone", lambda: visit(tab, "/downloads") or not mark.count())


def test_writer_is_shown_and_undone(tab: Page, s3: Any, node: Node) -> None:
    s3.create_bucket(Bucket="undone")
    s3.put_bucket_versioning(Bucket="undone", VersioningConfiguration={"Status": "Enabled"})
    for key, body in (("a", b"good"), ("a", b"bad"), (MARKUP_KEY, b"bad")):
        s3.put_object(Bucket="undone", Key=key, Body=body)
    for address in ("?show=versions", "/object?key=a"):
        visit(tab, f"/undone{address}")
        expect(tab.locator("main")).to_contain_text(node.s3_settings()["access_key"])
        assert examine(tab, f"writers{address}") == []
    follow(tab, "Undo writer…")
    assert examine(tab, "undo plan") == []
    press(tab, "Start this job", "has started")
    until("the writer is undone", lambda: list_keys(s3, "undone") == ["a"])
    assert s3.get_object(Bucket="undone", Key="a")["Body"].read() == b"good"

    visit(tab, "/undone/settings")
    assert examine(tab, "undo form") == []
    tab.get_by_label("Since").fill("1h")
    with tab.expect_navigation():
        tab.get_by_role("button", name="Plan undo…").click()
    wait_live(tab)
    press(tab, "Start this job", "has started")
    until("everything is undone", lambda: not list_keys(s3, "undone"))
