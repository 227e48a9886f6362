"""Applies and shows the trust policies of roles."""

import json
import secrets
from contextlib import suppress
from functools import partial

from dwd.api.admin import iam
from dwd.api.iam import access
from dwd.api.iam.call import Call
from dwd.api.iam.names import format_arn
from dwd.base.errors import InvalidArgument
from dwd.meta.core.control.iam.details import ANY_USER, TRUST
from dwd.meta.core.control.iam.entities import CLAIMS, GENERATION, ISSUER, YES, Entity, IamEdit
from dwd.meta.view import ControlView
from dwd.objects.access.principals import ACCOUNT
from dwd.objects.iam.trust_policy import ASSUME, NOBODY, WEB_IDENTITY, Trust, parse_trust, read_issuers, strip_scheme


def plan_trust(call: Call, role: str, document: str) -> tuple[dict[str, str], list[IamEdit]]:
    """Returns the changes to the role and to users that apply a trust policy. Raises InvalidArgument."""
    old, new = _read_trust(call.view, role), _parse(call, document)
    changes = {TRUST: document, ANY_USER: YES if new.any_user else ""}
    if (old.provider, old.claims) != (new.provider, new.claims):
        providers = Entity.PROVIDER.list_referenced(call.view.iam_attributes(Entity.ROLE, role))
        changes |= dict.fromkeys((CLAIMS, *map(Entity.PROVIDER.reference, providers)), "")
        changes |= iam.build_references(Entity.PROVIDER, filter(None, [new.provider]))
        conditions = sorted(f"{claim}={pattern}" for claim, patterns in new.claims.items() for pattern in patterns)
        changes |= iam.encode_role_limits(conditions, 0) | {GENERATION: secrets.token_hex(8)}
    return changes, plan_trusted_users(call.view, role, new.users)


def plan_trusted_users(view: ControlView, role: str, wanted: set[str]) -> list[IamEdit]:
    reference = Entity.ROLE.reference(role)
    current = set(view.iam_names(Entity.USER, reference) if view.iam_attributes(Entity.ROLE, role) else ())
    for user in current ^ wanted:
        access.require_local_user(user)
    return [
        *iam.build_link_edits(Entity.USER, sorted(wanted - current), reference, present=True),
        *iam.build_link_edits(Entity.USER, sorted(current - wanted), reference, present=False),
    ]


def format_trust(call: Call, role: str) -> str:
    """Returns the trust policy as it was given. If that is not accurate, for example after dwctl, it writes one."""
    trust, given = _read_trust(call.view, role), call.view.iam_attributes(Entity.ROLE, role).get(TRUST, "")
    with suppress(InvalidArgument):
        if given and _parse(call, given) == trust:
            return given
    statements: list[object] = []
    arns = [format_arn(call.view, Entity.USER, user) for user in sorted(trust.users)]
    if principals := ["*", *arns] if trust.any_user else arns:
        statements.append({"Effect": "Allow", "Principal": {"AWS": principals}, "Action": ASSUME})
    if trust.provider:
        url = read_provider_url(call.view, trust.provider)
        condition = {"StringLike": {f"{url}:{claim}": sorted(patterns) for claim, patterns in trust.claims.items()}}
        principal = {"Federated": format_provider_arn(call.view, trust.provider)}
        statements.append({"Effect": "Allow", "Principal": principal, "Action": WEB_IDENTITY, "Condition": condition})
    return json.dumps({"Version": "2012-10-17", "Statement": statements or [NOBODY]})


def read_provider_url(view: ControlView, provider: str) -> str:
    return strip_scheme(view.iam_attributes(Entity.PROVIDER, provider).get(ISSUER, provider))


def format_provider_arn(view: ControlView, provider: str) -> str:
    return f"arn:aws:iam::{ACCOUNT}:oidc-provider/{read_provider_url(view, provider)}"


def _read_trust(view: ControlView, role: str) -> Trust:
    attributes = view.iam_attributes(Entity.ROLE, role)
    return Trust(
        users=set(view.iam_names(Entity.USER, Entity.ROLE.reference(role))),
        any_user=ANY_USER in attributes,
        provider="".join(Entity.PROVIDER.list_referenced(attributes)[-1:]),
        claims={claim: set(patterns) for claim, patterns in json.loads(attributes.get(CLAIMS, "{}")).items()},
    )


def _parse(call: Call, document: str) -> Trust:
    return parse_trust(document, partial(call.resolve, Entity.USER), read_issuers(call.view))
