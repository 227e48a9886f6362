"""The page on which users create and revoke their own access keys.

What they manage depends on how they signed in:

* With a key: its child keys (`dwd.objects.iam.child_keys`). The user's other keys may have more rights, so
  they are only listed, and only for a key without a policy.
* Through the directory: all keys of their user, which end with the directory's account.
* Through OIDC: only temporary credentials, since no provider reports that somebody has left.
"""

from dwd.api.admin import users
from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.browsing import get_local_endpoint
from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.options import FILES
from dwd.api.console.page import Arguments, Done
from dwd.api.console.user_site.view import Content, UserPage, UserView
from dwd.base.errors import Conflict, DwError, NotFound, PermissionDenied
from dwd.base.ids import stamp_ms
from dwd.base.units import DAY_MS, counted, format_time
from dwd.meta.core.control.iam.entities import DOCUMENT, EXPIRES, Entity
from dwd.meta.core.control.queries import ListAccessKeys
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.meta.core.control.users import KEYS_PER_USER_MAX
from dwd.net.middleware.request import Effect
from dwd.objects.iam.child_keys import build_parent_reference, find_parent
from dwd.objects.iam.key_use import read_last_uses
from dwd.objects.iam.revoked_sessions import ASK_ADMIN, revoke_sessions
from dwd.objects.s3client.core.requests import Keys
from dwd.regions.failover.messages import AskActiveVersion
from dwd.runtime.concurrency import map_concurrent

OWN_KEYS_MAX = 20
RESERVED_KEYS = 20
"""How many of a user's keys only operators can create, so that they can always rotate one."""
DAYS = (1, 7, 30, 90, 365)


def _get_kind(view: UserView) -> str:
    """Returns how the user signed in: "role", "directory", "key" or "child"."""
    if (session := view.credential.session) is not None:
        return "role" if session.role else "directory"
    return "child" if find_parent(view.services.node.meta.view, view.credential.caller.access_key) else "key"


def _read_limits(view: UserView) -> tuple[int, str]:
    """Returns the expiry and the policy that new keys inherit."""
    if view.credential.session is not None:
        return 0, ""
    limits = view.services.node.meta.view.iam_attributes(Entity.KEY, view.credential.caller.access_key)
    return view.credential.expires_unix_ms, limits.get(DOCUMENT, "")


async def _list_keys(view: UserView) -> tuple[list[AccessKeyRow], list[AccessKeyRow]]:
    """Returns the keys that this session manages, and all keys of its user."""
    node, caller, kind = view.services.node, view.credential.caller, _get_kind(view)
    if kind in {"role", "child"}:
        return [], []
    rows = (await node.meta.read(ListAccessKeys(user=caller.user), deadline=node.deadline())).keys
    await node.meta.refresh_view(deadline=node.deadline())
    own = [
        row for row in rows if kind == "directory" or find_parent(node.meta.view, row.access_key) == caller.access_key
    ]
    return own, list(rows)


async def _load(view: UserView) -> Content:
    node, (own, every), (ends_unix_ms, policy) = view.services.node, await _list_keys(view), _read_limits(view)
    listed = own if policy else [row for row in every if row.access_key != view.credential.caller.access_key]
    uses, now_ms, rows = await read_last_uses(node.meta, node.clock) if listed else {}, node.clock.unix_ms(), []
    for row in listed:
        limits = node.meta.view.iam_attributes(Entity.KEY, row.access_key)
        rows.append(
            {
                "id": row.access_key,
                "is_managed": row in own,
                "enabled": row.standing is Standing.ENABLED,
                "has_policy": DOCUMENT in limits,
                "created_unix_ms": stamp_ms(row.created),
                "expires_unix_ms": int(limits.get(EXPIRES, 0)),
                "last_used_unix_ms": uses.get(row.access_key, 0),
            }
        )
    lifetimes = [(str(days), f"in {counted(days, 'day')}") for days in _list_allowed_days(ends_unix_ms, now_ms)]
    values = {
        "kind": _get_kind(view),
        "access_key": "" if view.credential.session else view.credential.caller.access_key,
        "ends_unix_ms": view.credential.expires_unix_ms,
        "lifetimes": [*lifetimes, ("", f"at {format_time(ends_unix_ms)}" if ends_unix_ms else "when my access ends")],
        "has_policy": bool(policy),
        "endpoint": get_local_endpoint(node),
        "region": node.s3().region,
    }
    return Content(values=values, parts={"keys": {"rows": rows, "now_ms": now_ms}})


def _list_allowed_days(ends_unix_ms: int, now_ms: int) -> list[int]:
    return [days for days in DAYS if not ends_unix_ms or now_ms + days * DAY_MS <= ends_unix_ms]


async def _create(view: UserView, form: Arguments) -> Done:
    node, caller = view.services.node, view.credential.caller
    request = view.incoming.request.create_sibling("CreateOwnKey", Effect.POLICY)
    async with view.middleware.wrap_request(request):
        kind, (expires_unix_ms, policy), now_ms = _get_kind(view), _read_limits(view), node.clock.unix_ms()
        parent = build_parent_reference(node.meta.view, caller.access_key) if kind == "key" else ""
        if kind in {"role", "child"}:
            raise PermissionDenied("console.no_keys", "this sign-in cannot create keys", hint="ask an administrator")
        if policy and form["policy"].strip():
            raise make_form_error("a new key inherits the policy of your key", "leave the policy empty")
        if form["days"]:
            if form.number("days") not in _list_allowed_days(expires_unix_ms, now_ms):
                raise make_form_error("a key cannot have this lifetime", "reload the page, and choose a listed one")
            expires_unix_ms = now_ms + form.number("days") * DAY_MS
        own, every = await _list_keys(view)
        if len(own) >= OWN_KEYS_MAX or len(every) >= KEYS_PER_USER_MAX - RESERVED_KEYS:
            raise Conflict("console.too_many_keys", "you have too many keys", hint="revoke one first")
        view.limit_creation()
        _ = await view.sessions.authenticate(view.session)  # the limits above must not be those of a replaced key
        key = await users.create_access_key(
            node, caller.user, expires_unix_ms=expires_unix_ms, policy=policy or form["policy"].strip(), parent=parent
        )
        request.target = key.id
    return Done(message=f"Created key {key.id}.", secret=_format(Keys(access_key=key.id, secret_key=key.secret)))


async def _revoke(view: UserView, form: Arguments) -> Done:
    request = view.incoming.request.create_sibling("RevokeOwnKey", Effect.POLICY)
    async with view.middleware.wrap_request(request):
        own, _ = await _list_keys(view)
        if not any(row.access_key == form["id"] for row in own):
            raise NotFound("key.not_found", "you have no such key", hint="reload the page")
        request.target = form["id"]
        await users.delete_access_key(view.services.node, form["id"])
    return Done(message=f"Revoked key {form['id']}.")


async def _show_temporary(view: UserView, _form: Arguments) -> Done:
    async with view.middleware.wrap_request(view.incoming.request.create_sibling("ShowCredentials", Effect.POLICY)):
        if _get_kind(view) != "role":
            raise make_form_error("only roles have temporary credentials to show", "create a key")
    message = f"These credentials expire at {format_time(view.credential.expires_unix_ms)}."
    return Done(message=message, secret=_format(view.session.login.keys))


async def _revoke_temporary(view: UserView, _form: Arguments) -> Done:
    node, session = view.services.node, view.credential.session
    request = view.incoming.request.create_sibling("RevokeOwnKey", Effect.POLICY)
    async with view.middleware.wrap_request(request):
        if session is None or not session.provider:
            raise make_form_error("only roles have temporary credentials to revoke", "revoke a key")
        request.target = session.web_identity
        await revoke_sessions(node.meta, node.clock, session)
    await _require_regions_follow(node)
    others = " Other regions follow shortly." if node.meta.view.federation() else ""
    return Done(message=f"Revoked your earlier credentials and links.{others}", go_to=FILES)


async def _require_regions_follow(node: AdminContext) -> None:
    """Raises Conflict if a region does not answer. It may go on accepting the sessions that this one has revoked."""
    if (federation := node.meta.view.federation()) is None:
        return
    links, deadline = node.regions.links, node.deadline()
    others = [region for region in federation.charter.members() if region != federation.own]
    try:
        await map_concurrent(others, lambda region: links.ask(region, AskActiveVersion(), deadline=deadline))
    except DwError as error:
        message = "your credentials are revoked here, but may still work in a region that does not answer"
        raise Conflict("console.partly_revoked", message, hint=f"{ASK_ADMIN} there") from error


def _format(keys: Keys) -> str:
    token = f" AWS_SESSION_TOKEN={keys.session_token}" if keys.session_token else ""
    return f"export AWS_ACCESS_KEY_ID={keys.access_key} AWS_SECRET_ACCESS_KEY={keys.secret_key}{token}"


PAGE = UserPage(
    path="/ui/my-keys",
    title="Access keys",
    template="own_keys.html",
    load=_load,
    actions={
        "create": _create,
        "revoke": _revoke,
        "show-temporary": _show_temporary,
        "revoke-temporary": _revoke_temporary,
    },
)
