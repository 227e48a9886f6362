"""Builds a node's components for access reviews, including the worker that revokes unconfirmed access."""

from functools import partial

from dwd.api.admin.scopes import scope_of
from dwd.features.audit.recording.context import AuditContext
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.enforcement.second_factors import SecondFactors
from dwd.features.compliance.reports.holders import Holders
from dwd.features.compliance.reports.reviews import Reviews, ReviewWatch
from dwd.features.context import FeatureContext, per_node


@per_node
def grant_store(context: FeatureContext) -> GrantStore:
    return GrantStore(meta=context.meta, clock=context.clock, ring=context.keyring())


@per_node
def second_factors(context: FeatureContext) -> SecondFactors:
    return SecondFactors(meta=context.meta, clock=context.clock, ring=context.keyring(), access=grant_store(context))


@per_node
def reviews_of(context: FeatureContext) -> Reviews:
    meta, clock = context.meta, context.clock
    holders = Holders(
        meta, clock, grant_store(context), partial(scope_of, meta.view), context.objects.access.iter_object_rules
    )
    return Reviews(meta, clock, context.get(AuditContext).recorder, holders)


def build_review_watch(context: FeatureContext) -> ReviewWatch:
    return ReviewWatch(reviews_of(context), context.meta, context.clock, context.cluster)


def build_review_workers(context: FeatureContext) -> tuple[ReviewWatch]:
    return (build_review_watch(context),)
