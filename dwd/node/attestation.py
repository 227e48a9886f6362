"""Access reviews and incidents on one node: their checks, and the worker that lets access expire."""

from __future__ import annotations

from functools import partial

from dwd.admin.scopes import scope_of
from dwd.attestation.holders import Holders
from dwd.attestation.incidents import Incidents
from dwd.attestation.review_watch import ReviewWatch
from dwd.attestation.reviews import Reviews
from dwd.base.compliance import Check, CheckId
from dwd.compliance.register import Register
from dwd.node.background import Background


def reviews_of(background: Background, register: Register) -> Reviews:
    meta, clock = background.metadata.client, background.essentials.clock
    holders = Holders(meta, clock, register, partial(scope_of, meta.view))
    return Reviews(meta, clock, background.metadata.trail, holders)


def reviewing(background: Background, reviews: Reviews) -> dict[CheckId, Check]:
    """Adds the worker, and returns the checks."""
    meta, essentials = background.metadata.client, background.essentials
    watch = ReviewWatch(reviews, meta, essentials.clock, essentials.identity.cluster_id)
    background.workers.add(watch)
    return {CheckId.ACCESS_REVIEW: watch, CheckId.INCIDENTS: Incidents(meta, essentials.clock)}
