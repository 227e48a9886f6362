"""Access reviews and incidents on one node: their checks, and the worker that lets access expire."""

from __future__ import annotations

from functools import partial

from dwd.api.admin.scopes import scope_of
from dwd.base.formats.compliance import Check, CheckId
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.reports.holders import Holders
from dwd.features.compliance.reports.incidents import Incidents
from dwd.features.compliance.reports.review_watch import ReviewWatch
from dwd.features.compliance.reports.reviews import Reviews
from dwd.node.background import Background


def reviews_of(background: Background, register: GrantStore) -> Reviews:
    meta, clock = background.metadata.client, background.node_context.clock
    holders = Holders(meta, clock, register, partial(scope_of, meta.view))
    return Reviews(meta, clock, background.metadata.trail, holders)


def reviewing(background: Background, reviews: Reviews) -> dict[CheckId, Check]:
    """Adds the worker, and returns the checks."""
    meta, node_context = background.metadata.client, background.node_context
    watch = ReviewWatch(reviews, meta, node_context.clock, node_context.identity.cluster_id)
    background.workers.add(watch)
    return {CheckId.ACCESS_REVIEW: watch, CheckId.INCIDENTS: Incidents(meta, node_context.clock)}
