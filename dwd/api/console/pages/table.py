"""All pages of the console. The menu lists those of a section in this order."""

from __future__ import annotations

from dwd.api.console.page import Page
from dwd.api.console.pages import (
    buckets,
    conflicts,
    consensus,
    events,
    healing,
    jobs,
    objects,
    overview,
    placement,
    regions,
    settings,
    shards,
    topology,
)
from dwd.features.alerting import pages
from dwd.features.audit import pages as audit
from dwd.features.backup import pages as backups
from dwd.features.compliance import pages as compliance
from dwd.features.runbooks import pages as runbooks
from dwd.features.slo import pages as slos

PAGES: tuple[Page, ...] = (
    *overview.PAGES,
    *topology.PAGES,
    *pages.PAGES,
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
