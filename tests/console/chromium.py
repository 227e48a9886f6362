"""Drives the Chromium of this machine, and holds every page that it shows to the same rules."""

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Error, Page, expect, sync_playwright

SIZES = {"phone": (360, 740), "laptop": (1280, 800), "wide": (1440, 900), "desktop": (1920, 1080), "4k": (3840, 2160)}
WAIT_MS = 60_000
RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"]
EDGES = Path(__file__).with_name("edges.js").read_text()
PICTURES = os.environ.get("CONSOLE_PICTURES", "")
"""The directory that gets a screenshot of every page that is examined."""


@contextmanager
def chromium() -> Iterator[Browser]:
    program = shutil.which("chromium") or shutil.which("chromium-browser")
    assert program, "these tests need Chromium on the PATH: apt install chromium"
    expect.set_options(timeout=WAIT_MS)
    with sync_playwright() as playwright, closing(playwright.chromium.launch(executable_path=program)) as browser:
        yield browser


class Window:
    """A browser profile with its tabs. `complaints` gathers what they write to the console or throw."""

    def __init__(self, browser: Browser, link: str) -> None:
        self.origin = link.partition("/ui/")[0]
        self.context = browser.new_context(base_url=self.origin)
        self.context.set_default_timeout(WAIT_MS)
        self.complaints: list[str] = []
        self.tab = self.new_tab()
        self.tab.goto(link)
        wait_live(self.tab)

    def new_tab(self, address: str = "") -> Page:
        tab = self.context.new_page()
        tab.set_viewport_size({"width": SIZES["laptop"][0], "height": SIZES["laptop"][1]})
        tab.on("pageerror", lambda error: self.complaints.append(f"{tab.url}: {error}"))
        tab.on("console", lambda one: one.type in {"error", "warning"} and self.complaints.append(f"{tab.url}: {one}"))
        tab.on("request", lambda one: one.url.startswith(self.origin) or self.complaints.append(f"asks {one.url}"))
        if address:
            tab.goto(address)
            wait_live(tab)
        return tab

    def close(self) -> None:
        """Leaves every page. The profile goes with the browser: closing it during a navigation can wait for ever."""
        for tab in self.context.pages:
            with suppress(Error):
                tab.goto("about:blank")


def wait_live(tab: Page) -> None:
    expect(tab.locator("#link")).to_have_attribute("data-state", "live")


def examine(tab: Page, name: str) -> list[str]:
    """Returns what is wrong with the page at every size. axe checks the phone in dark and the laptop in light."""
    found = []
    for size, (width, height) in SIZES.items():
        theme = "dark" if size in {"phone", "4k"} else "light"
        show(tab, width, height, theme)
        if (beyond := tab.evaluate("document.documentElement.scrollWidth - innerWidth")) > 0:
            found.append(f"{name}, {size}: it is {beyond} pixels wider than the window")
        found += [f"{name}, {size}: {fault}" for fault in tab.evaluate(EDGES, size == "phone")]
        if size in {"phone", "laptop"}:
            found += [f"{name}, {size}, {theme}: {violation}" for violation in violations(tab)]
        if PICTURES:
            picture(tab, Path(PICTURES) / f"{re.sub(r'[^a-zA-Z0-9]+', '-', name).strip('-')[:60]}.{size}.png")
    show(tab, *SIZES["laptop"], "light")
    return found


def show(tab: Page, width: int, height: int, theme: str) -> None:
    """Returns once the page has been laid out and painted at that size."""
    tab.set_viewport_size({"width": width, "height": height})
    tab.emulate_media(color_scheme="dark" if theme == "dark" else "light")
    tab.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")


def violations(tab: Page) -> list[str]:
    """Runs axe. Live parts are held meanwhile, for axe misjudges an element that is replaced under it."""
    hold = "(parts, held) => parts.forEach((part) => part.toggleAttribute('data-edited', held))"
    tab.locator(".part").evaluate_all(hold, True)
    options = {"runOnly": RULES, "resultTypes": ["violations"], "preload": False}
    found = Axe().run(tab, options=options).response["violations"]
    tab.locator(".part").evaluate_all(hold, False)
    return [f"{one['id']}: {one['nodes'][0]['html'][:160]} {one['nodes'][0]['failureSummary']}" for one in found]


def picture(tab: Page, path: Path) -> None:
    """Playwright would hide the caret with a style element, which the policy forbids."""
    tab.screenshot(path=path, full_page=True, caret="initial")
