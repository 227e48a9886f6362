"""Identifies the caller of a query that is authenticated by a token."""

from __future__ import annotations

from functools import partial

from dwd.admin.tokens import operator_role
from dwd.doors.request import Request
from dwd.rest.authentication import Authenticator
from dwd.rest.principal import Principal
from dwd.sql.ports import Asker


def token_asker(principal: Principal, request: Request, authenticator: Authenticator) -> Asker:
    return Asker(
        request=request,
        caller=principal.caller,
        role=operator_role(principal.role) if principal.is_operator else None,
        scopes=principal.scopes,
        confirm=partial(authenticator.confirm, principal),
    )
