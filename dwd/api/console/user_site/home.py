"""The first page of a user, with their buckets, folders and quota."""

from contextlib import suppress
from dataclasses import replace

from dwd.api.admin.context import AdminContext
from dwd.api.console.formats import url, with_query
from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.page import Arguments, Done
from dwd.api.console.pages.lists import ROWS
from dwd.api.console.user_site.view import Content, UserPage, UserView
from dwd.base.errors import DeadlineExceeded, Unavailable
from dwd.base.frozen import frozen
from dwd.meta.core.control.commands import Holder
from dwd.meta.usage import iter_bucket_usage, list_user_buckets
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import Reason, decide_cluster_access
from dwd.objects.authorisation import build_access_request
from dwd.objects.core.names import BUCKET_NAME, NEW_BUCKET_NAME
from dwd.objects.granted_folders import find_granted_buckets, may_create_bucket
from dwd.objects.s3client.core.answers import read_bucket_names
from dwd.objects.s3client.core.requests import Request
from dwd.runtime.turns import run_in_steps

USAGE_SECONDS = 3.0


@frozen
class QuotaUse:
    """The lowest limits that apply, where 0 means none, and this region's usage, or None if it is unknown."""

    bytes_max: int
    objects_max: int
    bytes: int | None = None
    objects: int | None = None


async def read_quota(node: AdminContext, holder: Holder, name: str) -> QuotaUse | None:
    """Returns the quota of a user or bucket, or None if it has none."""
    view = node.meta.view
    quotas = [view.quota(holder, name), *([view.federal_quota(holder, name)] if view.federation() else [])]
    use = QuotaUse(
        bytes_max=min((quota.bytes for quota in quotas if quota.bytes), default=0),
        objects_max=min((quota.objects for quota in quotas if quota.objects), default=0),
    )
    if not (use.bytes_max or use.objects_max):
        return None
    buckets = [name] if holder is Holder.BUCKET else await list_user_buckets(node.meta, name)
    with suppress(Unavailable, DeadlineExceeded):
        usages = [usage async for usage in iter_bucket_usage(node.meta, buckets, deadline=node.deadline(USAGE_SECONDS))]
        use = replace(use, bytes=sum(usage.bytes for usage in usages), objects=sum(usage.objects for usage in usages))
    return use


async def _load(view: UserView) -> Content:
    node, caller, after = view.services.node, view.caller, view.arguments["after"]
    folders = await find_granted_buckets(view.services.objects, caller, deadline=node.deadline())
    listing = decide_cluster_access(build_access_request(caller, Action.LIST_ALL_MY_BUCKETS, ""))
    may_list = listing.reason is not Reason.IDENTITY_DENIES
    if caller.rights and caller.rights.as_minio and not listing.allowed:  # S3 refuses to return an empty list
        may_list = bool(await node.objects.list_bucket_page(caller, deadline=node.deadline(), limit=1))
    if may_list:
        reply = await view.s3.send("", Request(method="GET"))
        folders = {name: [] for name in await run_in_steps(read_bucket_names(bytes(reply.body)))} | folders
    names = sorted(name for name in folders if name > after)
    session = view.credential.session
    values = {
        "rows": [(name, list(filter(None, folders[name]))) for name in names[:ROWS]],
        "later": with_query(view.path, after=names[ROWS - 1]) if names[ROWS:] else "",
        "quota": await read_quota(node, Holder.USER, caller.user) if listing.allowed else None,
        "may_create": may_create_bucket(caller),
        "roles": list(view.session.login.roles),
        "role": session.role if session else "",
    }
    return Content(values=values)


async def _create_bucket(view: UserView, form: Arguments) -> Done:
    name = form["name"].strip()
    NEW_BUCKET_NAME.check(name)
    await view.s3.change_bucket(name, "PUT")
    return Done(message=f"Bucket {name} is ready.", go_to=url("buckets", name))


async def _open_path(_view: UserView, form: Arguments) -> Done:
    bucket, _, rest = form["path"].strip().removeprefix("s3://").partition("/")
    BUCKET_NAME.check(bucket)
    if rest and not rest.endswith("/"):
        return Done(message="", go_to=url("buckets", bucket, "object", key=rest))
    return Done(message="", go_to=url("buckets", bucket, prefix=rest))


async def _switch_role(view: UserView, form: Arguments) -> Done:
    login = view.session.login
    if form["role"] not in login.roles:
        raise make_form_error("you do not have this role", "sign in again if it was just granted")
    view.session.login = replace(login, keys=login.roles[form["role"]])
    return Done(message=f"Switched to role {form['role']}.", go_to=view.path)


PAGE = UserPage(
    path="/ui/buckets",
    title="Buckets",
    template="own_buckets.html",
    load=_load,
    actions={"create": _create_bucket, "open": _open_path, "switch-role": _switch_role},
)
