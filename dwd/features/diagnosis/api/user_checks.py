"""Adds the checks of `dwctl doctor` for users who can do less than their policies suggest."""

import asyncio
from collections.abc import Iterator

from dwd.features.context import FeatureContext
from dwd.features.diagnosis.core.check import DoctorFinding, FeatureChecks, advice, check, warning
from dwd.features.diagnosis.core.facts import Facts
from dwd.meta.core.control.iam.entities import Entity
from dwd.objects.access.keys import LDAP_USERNAME
from dwd.objects.iam.directory import explain_suspension
from dwd.objects.iam.logins import WITHHELD, read_login
from dwd.objects.iam.policies import read_policy_document
from dwd.objects.iam.stored_policies import read_stored_policies

LOGINS = "logins"
ADMIN_POLICIES = "admin_policies"


async def _gather_admin_policies(context: FeatureContext) -> list[str]:
    """Returns the attached policies that name MinIO's admin actions."""
    view, names = context.meta.view, list[str]()
    for name in view.iam_names(Entity.POLICY):
        if '"admin:' in read_policy_document(view, name) and any(
            view.iam_names(kind, Entity.POLICY.reference(name)) for kind in (Entity.USER, Entity.GROUP, Entity.ROLE)
        ):
            names.append(name)
        await asyncio.sleep(0)
    return names


async def _gather_withheld_logins(context: FeatureContext) -> dict[str, str]:
    view = context.meta.view
    users = [user for user in view.iam_names(Entity.USER, WITHHELD) if not explain_suspension(view, user)]
    if users and [name async for _, name, policy in read_stored_policies(view) if LDAP_USERNAME in policy.keys]:
        return {user: read_login(view, user) for user in users}
    return {}


@check(
    "reused-login",
    "A directory login has passed to another person",
    "Policies with ldap:username give that person nothing, because the folders may hold somebody else's files.",
    LOGINS,
)
def check_reused_logins(facts: Facts) -> Iterator[DoctorFinding]:
    for user, login in facts.of_features.get(LOGINS, {}).items():
        command = f"dwctl user set {user} --inherit-login # first move the former holder's files away"
        yield warning(f"user {user}", f"somebody else had the login {login}", command)


@check(
    "minio-admin-actions",
    "A policy names MinIO's admin actions",
    "Policies such as consoleAdmin grant only their S3 rights. Managing users needs a separate grant.",
    ADMIN_POLICIES,
)
def check_admin_policies(facts: Facts) -> Iterator[DoctorFinding]:
    for name in facts.of_features.get(ADMIN_POLICIES, ()):
        yield advice(f"policy {name}", "grants only S3 rights", "dwctl user set USER --iam-api # to allow `mc admin`")


CHECKS = FeatureChecks(
    checks=(check_reused_logins, check_admin_policies),
    after="policy-keys",
    sources={
        LOGINS: _gather_withheld_logins,
        ADMIN_POLICIES: _gather_admin_policies,
    },
)
