"""Identifies the caller of a query that is authenticated by a token."""

from functools import partial

from dwd.api.admin.tokens import operator_role
from dwd.api.rest.authentication import Authenticator
from dwd.api.rest.principal import Principal
from dwd.features.sql.ports import Requester
from dwd.net.middleware.request import Request


def token_requester(principal: Principal, request: Request, authenticator: Authenticator) -> Requester:
    return Requester(
        request=request,
        caller=principal.caller,
        role=operator_role(principal.role) if principal.is_operator else None,
        scopes=principal.scopes,
        confirm=partial(authenticator.revalidate, principal),
    )
