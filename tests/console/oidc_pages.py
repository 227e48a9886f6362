"""Signs in at the pages of the OIDC provider that the tests start."""

from __future__ import annotations

import re
from pathlib import Path

from playwright.sync_api import Browser, Page

SCRIPT = Path(__file__).parents[1] / "clients/javascript/oidc_provider.mjs"


def new_tab(browser: Browser) -> Page:
    """The provider's pages ask for a font on the Internet."""
    tab = browser.new_context().new_page()
    tab.route(re.compile(r"^https://"), lambda route: route.abort())
    return tab


def authenticate(tab: Page, login: str) -> None:
    tab.locator("[name=login]").fill(login)
    tab.locator("[name=password]").fill("any")
    tab.get_by_role("button", name="Sign-in").click()
    tab.get_by_role("button", name="Continue").click()
