"""The console in a real browser, against a real cluster that loses a node and then its quorum."""

from collections.abc import Iterator
from contextlib import closing

import pytest
from playwright.sync_api import Browser, expect

from dwd.api.console.pages.table import all_pages
from dwd.base.units import format_bytes
from tests.console.chromium import Window, chromium, examine, wait_live
from tests.console.staging import MARKUP_KEY, stage
from tests.console.visitor import Visitor, crawl, page_at
from tests.support.daemons.clients import Load
from tests.support.daemons.harness import Cluster, running, until

pytestmark = [pytest.mark.campaign, pytest.mark.integration]
SEEN_FROM, VICTIM = "n1", "n3"
ELSEWHERE = {
    *("/ui/jobs/plan", "/ui/conflicts/{bucket}", "/ui/runbooks/runs/{job}", "/ui/runbooks/{name}/dry-run"),
    *("/ui/backups/repositories/{repo}", "/ui/backups/drills/{drill}"),
}
"""No link of a plain cluster leads to these pages. test_operations_in_chromium.py examines them."""


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("console") / "lisbon", 3)
    running.append(cluster)
    try:
        stage(cluster.up())
        yield cluster
    finally:
        cluster.down()
        running.remove(cluster)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with chromium() as made:
        yield made


def link(cluster: Cluster) -> str:
    """Returns a link to the console of SEEN_FROM. dwctl asks that node first, as long as it answers."""

    def ask() -> str:
        found: str = cluster.dwctl("console").good().json["url"]
        assert cluster.node(SEEN_FROM)["admin"].removeprefix("http://") in found
        return found

    return until(f"{SEEN_FROM} makes a link", ask)


@pytest.fixture
def window(browser: Browser, three: Cluster) -> Iterator[Window]:
    with closing(Window(browser, link(three))) as made:
        yield made


def test_two_tabs_show_each_others_changes_and_sign_out_together(window: Window) -> None:
    first, second = window.tab, window.new_tab("/ui/alerts")
    first.goto("/ui/alerts")
    first.get_by_label("Comment").fill(MARKUP_KEY)
    first.get_by_label("Matchers", exact=True).fill("node=n9")
    first.get_by_label("Comment").press("Enter")
    expect(first.locator("#toasts")).to_contain_text("was created for 2 h")
    expect(second.locator("#part-silences")).to_contain_text(MARKUP_KEY)
    second.get_by_role("button", name="End now").click()
    expect(first.locator("#part-silences")).to_contain_text("No silences")
    first.get_by_role("button", name="Sign out").click()
    expect(first.locator("h1")).to_have_text("Sign in to the console")
    expect(second.locator("#outage")).to_contain_text("you signed out")
    expect(second.locator(".content")).to_be_empty()
    assert examine(first, "sign-in") == []
    assert window.complaints == []


def test_keyboard_reaches_the_content_and_the_theme_is_kept(window: Window) -> None:
    tab = window.tab
    tab.keyboard.press("Tab")
    expect(tab.get_by_role("link", name="Skip to content")).to_be_focused()
    tab.keyboard.press("Enter")
    expect(tab.locator("main")).to_be_focused()
    for _ in ("light", "dark"):
        tab.get_by_role("button", name="Theme").press("Enter")
    tab.reload()
    expect(tab.locator("html")).to_have_css("color-scheme", "dark")
    wait_live(tab)
    inside = tab.locator("#part-figures").get_by_role("link", name="Nodes up")
    inside.focus()
    tab.evaluate("document.getElementById('part-figures').firstElementChild.id = 'before'")
    tab.evaluate("dispatchEvent(new Event('online'))")  # a new stream begins with every part
    expect(tab.locator("#before")).to_have_count(0)
    expect(inside).to_be_focused()
    assert window.complaints == []


def test_lost_network_is_shown_and_the_page_catches_up(window: Window, three: Cluster) -> None:
    tab = window.new_tab("/ui/alerts")
    was_online = tab.evaluate("navigator.onLine")
    window.context.set_offline(True)
    if not was_online:  # on a machine with only loopback, the browser has no change to announce
        tab.evaluate("dispatchEvent(new Event('offline'))")
    expect(tab.locator("#outage")).to_contain_text("No connection to this node")
    three.dwctl("alert", "silence", "add", "rule=NodeDown", "node=n9", "--for", "1h", "--comment", "meanwhile").good()
    window.context.set_offline(False)
    wait_live(tab)
    expect(tab.locator("#outage")).to_be_empty()
    expect(tab.locator("#part-silences")).to_contain_text("meanwhile")
    tab.goto("/ui")
    wait_live(tab)
    three.act("pause", SEEN_FROM)  # the connection stays open, and nothing comes
    try:
        expect(tab.locator("#link")).to_have_text("Offline")
    finally:
        three.act("resume", SEEN_FROM)
    wait_live(tab)
    assert [one for one in window.complaints if "net::ERR_" not in one] == []
    three.wait_healthy()


def test_form_on_another_origin_does_nothing(window: Window, three: Cluster) -> None:
    """The other origin is a port of the same host, to which SameSite makes no difference."""
    tab = window.context.new_page()
    other = three.document["s3"]["endpoint"] + "/trap"
    form = f'<form method="post" action="{window.origin}/ui/sign-out"><button>Win</button></form>'
    tab.route(other, lambda route: route.fulfill(content_type="text/html", body=form))
    tab.goto(other)
    with tab.expect_response("**/ui/sign-out") as answer:
        tab.get_by_role("button").click()
    assert answer.value.status == 403
    window.tab.reload()
    wait_live(window.tab)


def test_disk_that_nodes_share_counts_once(window: Window, three: Cluster) -> None:
    tab, size = window.tab, format_bytes(three.dwctl("status").good().json["devices"][0]["total_bytes"])
    expect(tab.locator(".losses .stat", has_text="If disk")).to_contain_text("Data is lost")
    expect(tab.locator("#part-capacity")).to_contain_text(f"free of {size}")
    tab.goto("/ui/topology")
    expect(tab.locator(".map > header")).to_contain_text(f"of {size} used")


def test_s3_key_is_told_how_users_get_in(browser: Browser, window: Window, three: Cluster) -> None:
    tab = browser.new_context(base_url=window.origin).new_page()
    tab.goto("/ui")
    tab.get_by_label("User").fill(three.document["s3"]["access_key"])
    tab.get_by_label("Key").fill(three.document["s3"]["secret_key"])
    tab.get_by_role("button", name="Sign in").click()
    expect(tab.get_by_role("alert")).to_contain_text("dwctl settings set console.users true")


def test_console_tells_what_to_do_without_a_quorum(browser: Browser, three: Cluster) -> None:
    three.act("kill", "n2", "n3")
    try:
        with closing(Window(browser, link(three))) as window:
            tab = window.tab
            expect(tab.locator("#part-attention")).to_contain_text("The cluster cannot serve")
            expect(tab.locator("#part-attention")).to_contain_text("Do this first")
            problems = examine(tab, "no quorum")
            tab.goto("/ui/topology")
            expect(tab.locator("[data-node=n2]")).not_to_contain_text("If lost")
            assert problems + examine(tab, "no quorum topology") + window.complaints == []
            assert {
                one for seen in crawl(Visitor.by_link(link(three)), each=1).values() for one in seen.failures
            }.isdisjoint({"console.failed"})
    finally:
        three.start_all(["n2", "n3"])
    three.wait_healthy()


@pytest.fixture(scope="class")
def wounded(browser: Browser, three: Cluster) -> Iterator[tuple[Window, Visitor, dict[str, str]]]:
    """A window that was open when the node died, and an address of each page that links lead to."""
    visitor = Visitor.by_link(link(three))
    with closing(Window(browser, link(three))) as window:
        with Load(three, "photos", threads=1):
            until("the graphs have something to show", lambda: "data-graph" in visitor.get("/ui").html)
        three.act("kill", VICTIM)
        try:
            expect(window.tab.get_by_role("link", name=f"Node {VICTIM} is down", exact=True)).to_be_visible()
            yield window, visitor, {page.path: one for one in reversed(crawl(visitor)) if (page := page_at(one))}
        finally:
            three.act("start", VICTIM)
    three.wait_healthy()


class TestWhileNodeIsDead:
    def test_open_page_tells_what_helps_and_what_one_more_loss_costs(self, wounded) -> None:
        window, visitor, _ = wounded
        window.tab.goto("/ui")
        expect(window.tab.locator(".losses .stat", has_text="If any node")).to_contain_text("Stops, recoverable")
        alert = window.tab.locator(".steps li", has_text=f"Node {VICTIM} is down")
        expect(alert).to_contain_text(f"dwctl why node/{VICTIM}")
        alert.get_by_role("button", name="Acknowledge").click()
        expect(alert).to_contain_text("acknowledged by operator")
        expect(window.tab.locator("#part-traffic canvas")).to_have_count(3)
        assert "One more node Stops, recoverable" in visitor.get("/ui/topology").text
        assert visitor.get("/ui/slos/reports/this?format=pdf").body.startswith(b"%PDF")

    def test_placement_of_an_object_is_sound(self, wounded) -> None:
        window, _, _ = wounded
        window.complaints.clear()
        window.tab.goto("/ui/placement?bucket=photos&key=2026/lisbon.jpg")
        wait_live(window.tab)
        expect(window.tab.locator(".fragment.bad").first).to_be_visible()
        assert examine(window.tab, "placement of an object") + window.complaints == []

    @pytest.mark.parametrize("path", [page.path for page in all_pages() if page.path not in ELSEWHERE])
    def test_page_is_sound(self, wounded, path: str) -> None:
        window, _, addresses = wounded
        assert path in addresses, "a link leads to every page"
        window.complaints.clear()
        window.tab.goto(addresses[path])
        wait_live(window.tab)
        failures = window.tab.locator("[data-failure]").all_inner_texts()
        assert failures + examine(window.tab, addresses[path]) + window.complaints == []
