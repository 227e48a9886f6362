"""The page that manages the IAM roles that applications assume, and lists the OIDC providers that roles trust."""

from dwd.api.console.page import Arguments, Done, Page, Part, Section, Values, View
from dwd.api.console.pages.lists import paginate
from dwd.api.console.pages.policies import ATTACHING
from dwd.base.quantities import parse_duration


async def _load_roles(view: View) -> Values:
    return {"shown": paginate(view, (await view.read("Iam/ListIamRoles")).roles)}


async def _load_providers(view: View) -> Values:
    return {"rows": (await view.read("Iam/ListOidcProviders")).providers}


async def _create_role(view: View, form: Arguments) -> Done:
    role = await view.call(
        "Iam/CreateIamRole",
        name=form["name"].strip(),
        policies=form.parse_names("policies"),
        users=form.parse_names("users"),
        provider=form["provider"].strip(),
        claims=[line.strip() for line in form["claims"].splitlines() if line.strip()],
        seconds_max=min(int(parse_duration(form["duration"])), 2**31 - 1) if form["duration"].strip() else 0,
    )
    return Done(message=f"Created role {role.arn}.")


async def _set_role_enabled(view: View, form: Arguments) -> Done:
    role = await view.call("Iam/SetIamRole", name=form["name"], enabled=form["enabled"] == "yes")
    return Done(message=f"Role {role.name} is {'enabled' if role.enabled else 'disabled'}.")


async def _revoke_sessions(view: View, form: Arguments) -> Done:
    role = await view.call("Iam/SetIamRole", name=form["name"], revoke_sessions=True)
    return Done(message=f"The sessions of role {role.name} end within five seconds.")


async def _delete_role(view: View, form: Arguments) -> Done:
    await view.call("Iam/DeleteIamRole", name=form["name"])
    return Done(message=f"Deleted role {form['name']}.")


PAGES = (
    Page(
        path="/ui/roles",
        title="Roles",
        template="roles.html",
        section=Section.ACCESS,
        query=("skip",),
        parts=(
            Part(name="roles", load=_load_roles, seconds=None),
            Part(name="providers", load=_load_providers, seconds=None),
        ),
        actions={
            "create": _create_role,
            "set": _set_role_enabled,
            "revoke": _revoke_sessions,
            "delete": _delete_role,
            **ATTACHING,
        },
        files=("pages.css",),
    ),
)
