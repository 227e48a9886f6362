"""Lists who needs a second factor to operate this region, so that a failover does not end that unnoticed."""

from __future__ import annotations

from dwd.api.admin.context import AdminContext
from dwd.api.admin.operators import get_operator_state, list_operators
from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.base.validation.second_factors import ensures_second_factor
from dwd.features.compliance.usage import TOTP_RECORDS
from dwd.meta.core.control.api_tokens import SINGLE_SIGN_ON
from dwd.objects.iam.directory import SIGN_ON_NAME, SIGN_ON_PREFIX
from dwd.regions.failover.core.inventory import NO_FACTOR, PROVIDER_FACTOR, TOTP_FACTOR


async def collect_second_factors(context: AdminContext) -> dict[str, str]:
    """Returns the inventory's section of second factors. It omits tokens, which work in one region only."""
    sign_on, now_ms = SingleSignOn(context), context.clock.unix_ms()
    enrolled = {row.path.partition("/")[2] for row in context.meta.view.records(f"{TOTP_RECORDS}/")}
    operators = (await list_operators(context)).operators
    people = [f"operator/{row.name}" for row in operators if get_operator_state(row, now_ms) == "active"]
    if sign_on.has_directory_roles():
        people += [SINGLE_SIGN_ON + SIGN_ON_NAME, *(person for person in enrolled if person.startswith(SIGN_ON_PREFIX))]
    return {person: TOTP_FACTOR if person in enrolled else NO_FACTOR for person in people} | {
        SINGLE_SIGN_ON + name: PROVIDER_FACTOR if ensures_second_factor(provider.settings.second_factors) else NO_FACTOR
        for name, provider in sign_on.providers().items()
    }
