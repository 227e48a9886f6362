"""The pages that manage users, their access keys, and groups."""

from dataclasses import replace

from dwd.api.console.formats import url, with_query
from dwd.api.console.page import Arguments, Done, Page, Part, Section, Values, View
from dwd.api.console.pages.lists import ROWS, ListPage, paginate
from dwd.api.console.pages.policies import ATTACHING
from dwd.base.errors import NotFound
from dwd.base.instants import parse_time
from dwd.meta.core.control.iam.entities import INTERNAL_USERS


async def _list_users(view: View, *, with_keys: bool = False) -> ListPage:
    """Reads one page of the matching users, except the internal ones."""
    find, after = view.arguments["find"], view.arguments["after"]
    page = await view.read("Admin/ListUsers", find=find, after=after, limit=ROWS, with_keys=with_keys)
    return ListPage(
        rows=[user for user in page.users if user.name not in INTERNAL_USERS],
        caption="",
        earlier=with_query(view.path, find=find) if after else "",
        later=with_query(view.path, find=find, after=page.next_after) if page.next_after else "",
    )


async def _load_users(view: View) -> Values:
    return {"shown": await _list_users(view)}


async def _load_user(view: View) -> Values:
    name = view.arguments["user"]
    users = () if name in INTERNAL_USERS else (await view.read("Admin/ListUsers", name=name)).users
    if (user := next((entry for entry in users if entry.name == name), None)) is None:
        raise NotFound("user.not_found", f"user {name[:63]!r} not found", hint="see `dwctl user list`")
    return {"user": user, "now_ms": view.clock.unix_ms()}


async def _load_keys(view: View) -> Values:
    page, word = await _list_users(view, with_keys=True), view.arguments["find"].lower()
    keys = [key for user in page.rows for key in user.keys if word in f"{key.id} {key.user} {user.ldap_login}".lower()]
    return {"shown": replace(page, rows=keys), "now_ms": view.clock.unix_ms()}


async def _load_groups(view: View) -> Values:
    return {"shown": paginate(view, (await view.read("Iam/ListIamGroups")).groups)}


async def _create_user(view: View, form: Arguments) -> Done:
    user = await view.call("Admin/CreateUser", name=form["name"].strip(), no_new_buckets=form["buckets"] != "yes")
    return Done(message=f"Created user {user.name}.", go_to=url("users", user.name))


async def _set_user_enabled(view: View, form: Arguments) -> Done:
    user = await view.call("Admin/SetUser", name=view.arguments["user"], enabled=form["enabled"] == "yes")
    return Done(message=f"User {user.name} is {'enabled' if user.enabled else 'disabled'}.")


async def _delete_user(view: View, _form: Arguments) -> Done:
    await view.call("Admin/DeleteUser", name=view.arguments["user"])
    return Done(message=f"Deleted user {view.arguments['user']}.", go_to=url("users"))


async def _create_key(view: View, form: Arguments) -> Done:
    expires = parse_time(form["expires"], view.clock.unix_ms(), ahead=True) if form["expires"].strip() else 0
    limits = {"expires_unix_ms": expires, "policy": form["policy"].strip()}
    key = await view.call("Admin/CreateAccessKey", user=view.arguments["user"], **limits)
    secret = f"AWS_ACCESS_KEY_ID={key.id} AWS_SECRET_ACCESS_KEY={key.secret}"
    return Done(message=f"Created access key {key.id}.", secret=secret)


async def _set_key_enabled(view: View, form: Arguments) -> Done:
    key = await view.call("Admin/SetAccessKey", id=form["id"], enabled=form["enabled"] == "yes")
    return Done(message=f"Key {key.id} is {'enabled' if key.enabled else 'disabled'}.")


async def _delete_key(view: View, form: Arguments) -> Done:
    await view.call("Admin/DeleteAccessKey", id=form["id"])
    return Done(message=f"Deleted key {form['id']}.")


async def _create_group(view: View, form: Arguments) -> Done:
    group = await view.call("Iam/CreateIamGroup", name=form["name"].strip(), policies=form.parse_names("policies"))
    return Done(message=f"Created group {group.name}.")


async def _add_to_group(view: View, form: Arguments) -> Done:
    group = await view.call("Iam/SetIamGroup", name=form["group"].strip(), add_users=[form["user"].strip()])
    return Done(message=f"Added {form['user']} to group {group.name}.")


async def _remove_from_group(view: View, form: Arguments) -> Done:
    group = await view.call("Iam/SetIamGroup", name=form["group"], remove_users=[form["user"]])
    return Done(message=f"Removed {form['user']} from group {group.name}.")


async def _delete_group(view: View, form: Arguments) -> Done:
    await view.call("Iam/DeleteIamGroup", name=form["name"])
    return Done(message=f"Deleted group {form['name']}.")


_KEY_ACTIONS = {"set-key": _set_key_enabled, "delete-key": _delete_key}
_MEMBER_ACTIONS = {"join": _add_to_group, "leave": _remove_from_group, **ATTACHING}
PAGES = (
    Page(
        path="/ui/users",
        title="Users",
        template="users.html",
        section=Section.ACCESS,
        query=("find", "after"),
        parts=(Part(name="users", load=_load_users, seconds=None),),
        actions={"create": _create_user},
        files=("pages.css",),
    ),
    Page(
        path="/ui/users/{user}",
        title="User {user}",
        template="user.html",
        load=_load_user,
        parts=(Part(name="details", load=_load_user, seconds=None),),
        actions={
            "set": _set_user_enabled,
            "delete": _delete_user,
            "create-key": _create_key,
            **_KEY_ACTIONS,
            **_MEMBER_ACTIONS,
        },
        files=("pages.css",),
    ),
    Page(
        path="/ui/keys",
        title="Access keys",
        template="keys.html",
        section=Section.ACCESS,
        query=("find", "after"),
        parts=(Part(name="access_keys", load=_load_keys, seconds=None),),
        actions=_KEY_ACTIONS,
        files=("pages.css",),
    ),
    Page(
        path="/ui/groups",
        title="Groups",
        template="groups.html",
        section=Section.ACCESS,
        query=("skip",),
        parts=(Part(name="groups", load=_load_groups, seconds=None),),
        actions={"create": _create_group, "delete": _delete_group, **_MEMBER_ACTIONS},
        files=("pages.css",),
    ),
)
