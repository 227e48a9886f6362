"""All pages of the console. The menu lists those of a section in this order."""

from __future__ import annotations

from dwd.console.page import Page
from dwd.console.pages import (
    alerts,
    audit,
    backups,
    buckets,
    compliance,
    conflicts,
    consensus,
    events,
    healing,
    jobs,
    objects,
    overview,
    placement,
    regions,
    runbooks,
    settings,
    shards,
    slos,
    topology,
)

PAGES: tuple[Page, ...] = (
    *overview.PAGES,
    *topology.PAGES,
    *alerts.PAGES,
    *slos.PAGES,
    *events.PAGES,
    *buckets.PAGES,
    *objects.PAGES,
    *placement.PAGES,
    *conflicts.PAGES,
    *healing.PAGES,
    *consensus.PAGES,
    *shards.PAGES,
    *regions.PAGES,
    *jobs.PAGES,
    *backups.PAGES,
    *runbooks.PAGES,
    *audit.PAGES,
    *compliance.PAGES,
    *settings.PAGES,
)
