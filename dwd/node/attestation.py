"""Access reviews and incidents on one node: their checks, and the worker that lets access expire."""

from __future__ import annotations

from dwd.attestation.incidents import Incidents
from dwd.attestation.review_watch import ReviewWatch
from dwd.attestation.reviews import Reviews
from dwd.base.compliance import Check, CheckId
from dwd.compliance.register import Register
from dwd.node.background import Background


def reviews_of(background: Background, register: Register) -> Reviews:
    metadata = background.metadata
    return Reviews(metadata.client, background.essentials.clock, metadata.trail, register)


def reviewing(background: Background, register: Register) -> dict[CheckId, Check]:
    """Adds the worker, and returns the checks."""
    meta, essentials = background.metadata.client, background.essentials
    watch = ReviewWatch(reviews_of(background, register), meta, essentials.clock, essentials.identity.cluster_id)
    background.workers.add(watch)
    return {CheckId.ACCESS_REVIEW: watch, CheckId.INCIDENTS: Incidents(meta, essentials.clock)}
