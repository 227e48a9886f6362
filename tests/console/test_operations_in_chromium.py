"""The pages of data and operations in a real browser, on a federation with conflicts, a backup, a drill and runs."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Dialog, Page, expect

from dwd.api.console.formats import url
from tests.console.chromium import Window, chromium, examine, wait_live
from tests.support.daemons.clients import content
from tests.support.daemons.federation import Federation, federation
from tests.support.daemons.harness import until

pytestmark = [pytest.mark.campaign, pytest.mark.integration]
CART = '{{\n  "customer": 4711,\n  "items": [\n    "tea",\n    "{}"\n  ],\n  "note": "<b>ring twice</b>"\n}}\n'
PAGE_THAT_RUNS = b"<svg xmlns='http://www.w3.org/2000/svg' onload='localStorage.setItem(\"ran\", 1)'/>"


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Federation]:
    with federation(tmp_path_factory.mktemp("console") / "world") as made:
        made.bucket("shop")
        made.bucket("documents")
        made.s3["eu"].put_bucket_versioning(Bucket="documents", VersioningConfiguration={"Status": "Enabled"})
        yield made


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with chromium() as made:
        yield made


@pytest.fixture
def window(browser: Browser, world: Federation) -> Iterator[Window]:
    with closing(Window(browser, world.dwctl("eu", "console").good().json["url"])) as made:
        yield made


def flaws(tab: Page, name: str) -> list[str]:
    wait_live(tab)
    return [*tab.locator("[data-failure]").all_inner_texts(), *examine(tab, name)]


def confirm(tab: Page, button: str) -> str:
    """Presses a button, says yes to its question, and returns that."""
    asked: list[str] = []

    def agree(dialog: Dialog) -> None:
        asked.append(dialog.message)
        dialog.accept()

    tab.once("dialog", agree)
    tab.get_by_role("button", name=button, exact=True).first.click()
    assert asked, f"{button} asks first"
    return asked[0]


def test_upload_shows_its_progress_and_a_download_runs_nothing(window: Window, tmp_path: Path) -> None:
    tab, body = window.new_tab(url("buckets", "shop", prefix="ä b/")), content("film", 3_000_000)
    (tmp_path / "film #1+.bin").write_bytes(body)
    (tmp_path / "trap.svg").write_bytes(PAGE_THAT_RUNS)
    network = window.context.new_cdp_session(tab)
    network.send("Network.enable")
    slow = {"offline": False, "latency": 0, "downloadThroughput": -1, "uploadThroughput": 1_000_000}
    network.send("Network.emulateNetworkConditions", slow)
    tab.evaluate(
        "window.shares = []; new MutationObserver((all) => all.forEach((one) => shares.push(one.target.value)))"
        ".observe(document.getElementById('upload'), {subtree: true, attributeFilter: ['value']})"
    )
    tab.locator("[type=file]").set_input_files([tmp_path / "film #1+.bin", tmp_path / "trap.svg"])
    expect(tab.locator("#upload li[data-state=good]")).to_have_count(2)
    assert any(0 < share < 1 for share in tab.evaluate("shares"))
    expect(tab.locator("#part-keys")).to_contain_text("2 objects")
    for name, expected in (("film #1+.bin", body), ("trap.svg", PAGE_THAT_RUNS)):
        link = tab.get_by_role("link", name=f"Download {name}")
        link.evaluate("(one) => one.removeAttribute('download')")  # as a link from elsewhere would open it
        with tab.expect_download() as saving:
            link.click()
        assert (saving.value.suggested_filename, Path(saving.value.path()).read_bytes()) == (name, expected)
    assert tab.evaluate("localStorage.getItem('ran')") is None
    assert flaws(tab, "upload") + window.complaints == []
    tab.locator("[type=file]").set_input_files(tmp_path / "trap.svg")
    expect(tab.locator("#upload li[data-state=bad]")).to_contain_text("Select the option to replace existing objects")


def test_version_is_restored_and_shared(window: Window, world: Federation) -> None:
    for text in (b"the good one", b"a mistake"):
        world.s3["eu"].put_object(Bucket="documents", Key="2026/offer.txt", Body=text, Metadata={"author": "ana"})
    tab = window.new_tab(url("buckets", "documents", "object", key="2026/offer.txt"))
    assert "All versions are kept" in confirm(tab, "Restore")
    expect(tab.locator("#part-versions tbody tr")).to_have_count(3)
    tab.get_by_role("button", name="Create link").click()
    expect(tab.locator("#secret")).to_contain_text("The link is valid until")
    expect(tab.locator("#secret p.muted")).to_contain_text("dwctl object unshare")
    assert window.context.request.get(tab.locator("#secret .command code").inner_text()).body() == b"the good one"
    assert flaws(tab, "object") + window.complaints == []


def test_partition_is_shown_and_its_conflicts_are_resolved(window: Window, world: Federation) -> None:
    tab = window.new_tab("/ui/regions?span=15m")
    with world.apart("eu", "us"):
        for region, item in (("us", "coffee"), ("eu", "biscuits")):
            for key in ("carts/4711.json", "carts/<i>4712.json"):
                world.s3[region].put_object(Bucket="shop", Key=key, Body=CART.format(item).encode())
        expect(tab.locator("#part-health")).to_contain_text("unreachable")
        expect(tab.locator("#part-trend figure")).to_be_visible()
        tab.reload()
        problems = flaws(tab, "regions apart")
    until("both conflicts are open", lambda: len(_conflicts(world)) == 2, seconds=120)
    tab.goto("/ui/conflicts")
    problems += flaws(tab, "conflicts")
    tab.get_by_role("link", name="carts/4711.json").click()
    expect(tab.locator(".diff .good")).to_contain_text("coffee")
    problems += flaws(tab, "conflict")
    with tab.expect_download() as saving:
        tab.get_by_role("link", name="Download").last.click()
    assert b"coffee" in Path(saving.value.path()).read_bytes()
    assert "all regions" in confirm(tab, "Keep conflicting version")
    expect(tab.locator("#toasts")).to_contain_text("kept the conflicting version")
    world.arrives("us", "shop", "carts/4711.json", CART.format("coffee").encode())
    assert problems + window.complaints == []
    tab.get_by_role("link", name="carts/<i>4712.json").click()
    wait_live(tab)
    world.s3["eu"].put_object(Bucket="shop", Key="carts/<i>4712.json", Body=b"written after the person looked")
    confirm(tab, "Keep conflicting version")
    expect(tab.locator("#toasts .bad")).to_be_visible()
    assert world.read("eu", "shop", "carts/<i>4712.json") == b"written after the person looked"


def _conflicts(world: Federation) -> list[object]:
    return list(world.dwctl("eu", "geo", "conflict", "list", "shop").good().json["conflicts"])


def test_run_is_approved_by_another_person_and_a_job_is_cancelled(
    window: Window, world: Federation, tmp_path: Path
) -> None:
    tab = window.new_tab("/ui/runbooks/incident-opening")
    tab.get_by_label("title").fill("Checkout is slow")
    problems = flaws(tab, "runbook")
    tab.get_by_role("button", name="Start a dry run").click()
    expect(tab.get_by_role("heading", level=1)).to_have_text("Dry run of incident-opening")
    problems += flaws(tab, "dry run")
    confirm(tab, "Run")
    expect(tab.get_by_role("button", name="critical")).to_be_visible()
    problems += flaws(tab, "run")
    tab.goto(tab.url.replace("runbooks/runs", "jobs"))
    problems += flaws(tab, "job")
    tab.once("dialog", lambda dialog: dialog.dismiss())
    tab.get_by_role("button", name="Cancel job").click()
    assert "cannot be resumed" in confirm(tab, "Cancel job")
    expect(tab.locator("#part-progress .badge").first).to_have_text("cancelled")

    world.dwctl("eu", "operator", "add", "bob", "--role", "admin", "--out", str(tmp_path / "bob")).good()
    as_bob = ("--yes", "--no-wait", "--context", str(tmp_path / "bob"))
    for verdict, end in (("Reject", "failed"), ("Approve", "done")):
        job = world.dwctl("eu", "runbook", "run", "key-rotation", *as_bob).good().json["job"]
        tab.goto(url("runbooks", "runs", job))
        expect(tab.get_by_role("button", name=verdict)).to_be_visible()
        problems += flaws(tab, "approval") if verdict == "Approve" else []
        assert "Replace key version" in confirm(tab, verdict)
        expect(tab.locator("#part-steps .badge").first).to_have_text(end)
    job = world.dwctl("eu", "runbook", "run", "incident-opening", "title=Disks", *as_bob).good().json["job"]
    tab.goto(url("runbooks", "runs", job))
    confirm(tab, "high")
    expect(tab.locator("#part-steps .badge").first).to_have_text("done")
    assert problems + window.complaints == []


def test_backup_and_drill_start_from_their_plans(window: Window, world: Federation, tmp_path: Path) -> None:
    recipient = world.dwctl("eu", "backup", "keygen", str(tmp_path / "key"), json_out=False).good().out.strip()
    world.dwctl("eu", "backup", "repo", "add", "vault", str(tmp_path / "vault"), "--recipient", recipient).good()
    world.dwctl("eu", "backup", "policy", "set", "nightly", "--repo", "vault", "--schedule", "0 2 1 1 *").good()
    tab, problems = window.tab, []
    for row, button in (("nightly", "Back up now"), ("full-restore", "Run")):
        tab.goto("/ui/backups")
        tab.get_by_role("row").filter(has_text=row).get_by_role("button", name=button).click()
        expect(tab.get_by_role("button", name="Start this job")).to_be_visible()
        problems += flaws(tab, "plan") if button == "Run" else []
        tab.get_by_role("button", name="Start this job").click()
        expect(tab.locator("#part-progress .badge").first).to_have_text("done", timeout=300_000)
    tab.get_by_role("link", name="View report").click()
    problems += flaws(tab, "drill")
    with tab.expect_download() as saving:
        tab.get_by_role("link", name="PDF").click()
    assert Path(saving.value.path()).read_bytes().startswith(b"%PDF")
    for address, words in (("/ui/backups", "RTO over time"), ("/ui/backups/repositories/vault", "b1")):
        tab.goto(address)
        expect(tab.locator("main")).to_contain_text(words)
        problems += flaws(tab, address)
    assert problems + window.complaints == []
