"""Lists who can operate this region, and which second factor each of them needs."""

from dwd.api.admin.operators import get_operator_state, list_operators
from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.api.admin.tokens import get_token_state, list_tokens
from dwd.base.frozen import frozen
from dwd.base.validation.second_factors import ensures_second_factor
from dwd.features.compliance.reports.wiring import second_factors
from dwd.features.context import FeatureContext
from dwd.meta.core.control.api_tokens import ACT_AS_USERS, SINGLE_SIGN_ON
from dwd.objects.iam.directory import SIGN_ON_NAME

NONE, TOTP, PROVIDER = "none", "totp", "provider"


@frozen(kw_only=False)
class FactorStatus:
    who: str
    name: str
    factor: str


async def list_factor_statuses(context: FeatureContext) -> list[FactorStatus]:
    """Returns the operators, operator tokens, providers and people who have signed in. Those without one come first."""
    factors, now_ms = second_factors(context), context.clock.unix_ms()
    statuses = [FactorStatus(person, "", TOTP) for person in await factors.list_people()]
    by_provider = {
        name: PROVIDER if ensures_second_factor(provider.settings.second_factors) else NONE
        for name, provider in SingleSignOn(context).providers().items()
    }
    statuses += [
        FactorStatus(SINGLE_SIGN_ON + name, f"everybody at {name}", factor) for name, factor in by_provider.items()
    ]
    if SingleSignOn(context).has_directory_roles():
        statuses.append(FactorStatus(SINGLE_SIGN_ON + SIGN_ON_NAME, "any other operator in the directory", NONE))
    operators = (await list_operators(context)).operators
    names = {f"operator/{row.name}": row.name for row in operators if get_operator_state(row, now_ms) == "active"}
    for token in await list_tokens(context):
        state = get_token_state(token, now_ms)
        may_sign_in_again = state == "expired" and token.created_by.startswith(SINGLE_SIGN_ON)
        if token.role not in ACT_AS_USERS and (state == "active" or may_sign_in_again):
            names[f"token/{token.token}"] = token.name
    for subject, name in names.items():
        person = factors.name_person(subject)
        factor = TOTP if factors.find(person) else by_provider.get(factors.find_provider(person), NONE)
        statuses.append(FactorStatus(person, name, factor))
    return sorted({status.who: status for status in statuses}.values(), key=lambda status: (status.factor, status.who))
