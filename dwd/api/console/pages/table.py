"""All pages of the console. Pages with the same section and rank appear in the menu in this order."""

from dwd.api.console.page import Page
from dwd.api.console.pages import (
    access,
    bucket_rules,
    bucket_settings,
    buckets,
    conflicts,
    consensus,
    events,
    healing,
    jobs,
    objects,
    overview,
    placement,
    policies,
    regions,
    roles,
    settings,
    shards,
    topology,
    users,
)
from dwd.api.points import CONSOLE_PAGES


def all_pages() -> tuple[Page, ...]:
    first = (overview, topology, buckets, objects, placement, conflicts, healing, consensus, shards, regions, jobs)
    groups = (*(module.PAGES for module in first), *CONSOLE_PAGES.load_all(), events.PAGES, settings.PAGES)
    groups += (bucket_settings.PAGES, bucket_rules.PAGES, users.PAGES, policies.PAGES, roles.PAGES, access.PAGES)
    return tuple(page for group in groups for page in group)
