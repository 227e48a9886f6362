"""Looks up operators, tokens and single sign-ons for the rules in `core.approvers`."""

from functools import partial

from dwd.base.ids import stamp_ms
from dwd.base.json_form import from_json
from dwd.features.approvals.core.approvers import Identities, Identity
from dwd.meta.core.control.api_tokens import SIGN_ON_RECORDS, SINGLE_SIGN_ON
from dwd.meta.view import ControlView
from dwd.regions.approval_delay import ACTIVATION, Activation

_CREDENTIALS = ("operator/", "token/")


def name_caller(view: ControlView, who: str) -> str:
    """Returns the person behind a single sign-on, whose token may end before the delay. Others keep their name."""
    token = view.api_token(who.removeprefix("token/")) if who.startswith("token/") else None
    return token.created_by if token and token.created_by.startswith(SINGLE_SIGN_ON) else who


def read_identities(view: ControlView) -> Identities:
    return Identities(partial(_find_identity, view))


def _find_identity(view: ControlView, who: str) -> Identity | None:
    kind, _, name = who.partition("/")
    activation = next(iter(view.records(f"{ACTIVATION}/")), None)
    if activation is None:
        return None
    if who.startswith(SINGLE_SIGN_ON):  # whoever changes the sign-on rules can invent people
        path = f"{SIGN_ON_RECORDS}/{name.partition('/')[0]}"
        is_older = any(row.path == path and row.revision < activation.revision for row in view.records(path))
        return Identity() if is_older else None
    if kind == "token":
        token = view.api_token(name)
        return Identity(created_unix_ms=stamp_ms(token.created), creator=token.created_by) if token else None
    if kind != "operator":  # any admin can create an access key for any user
        return None
    for row in view.operators().operators:
        if row.name == name:
            is_new = stamp_ms(row.created) >= from_json(Activation, activation.body).unix_ms
            creator = row.added_by if is_new and row.added_by.startswith(_CREDENTIALS) else ""
            return Identity(created_unix_ms=stamp_ms(row.created), creator=creator)
    return None
