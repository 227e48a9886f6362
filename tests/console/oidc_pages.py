"""Signs in at the pages of the OIDC provider that the tests start."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page

from dwctl.dev.layout import free_ports
from tests.console.company import Company
from tests.support.daemons.harness import until
from tests.support.s3.second_servers import PROGRAMS, program, running

SCRIPT = Path(__file__).parents[1] / "clients/javascript/oidc_provider.mjs"


@contextmanager
def running_provider(company: Company) -> Iterator[None]:
    """Starts the provider `corp`, whose group `admin` are operators."""
    if not (modules := PROGRAMS.absolute().parent / "javascript/node_modules").joinpath("oidc-provider").is_dir():
        pytest.skip("oidc-provider is not installed: run `make s3`")
    root, (port,) = company.node.root, free_ports(1)
    (root / "node_modules").symlink_to(modules)
    (script := root / SCRIPT.name).write_text(SCRIPT.read_text())
    command = [program("node"), str(script), str(port), f"{company.origin}/ui/sign-in/oidc/corp"]
    with running(command, log := root / "provider.log"):
        until("the provider listens", lambda: "listening" in log.read_text())
        company.do("oidc", "set", "corp", f"--issuer=http://localhost:{port}", "--audience=dwd")
        company.do("oidc", "sign-on", "corp", "--client-id=dwd", "--scope=groups", "--role=admin:groups=admin")
        yield


def new_tab(browser: Browser) -> Page:
    """The provider's pages ask for a font on the Internet."""
    tab = browser.new_context(ignore_https_errors=True).new_page()
    tab.route(re.compile(r"^https://(?!127\.0\.0\.1:)"), lambda route: route.abort())
    return tab


def authenticate(tab: Page, login: str) -> None:
    tab.locator("[name=login]").fill(login)
    tab.locator("[name=password]").fill("any")
    tab.get_by_role("button", name="Sign-in").click()
    tab.get_by_role("button", name="Continue").click()
