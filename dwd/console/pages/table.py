"""All pages of the console. The menu lists those of a section in this order."""

from __future__ import annotations

from dwd.console.page import Page
from dwd.console.pages import alerts, overview, slos, topology

PAGES: tuple[Page, ...] = (
    *overview.PAGES,
    *topology.PAGES,
    *alerts.PAGES,
    *slos.PAGES,
)
