"""The pages that manage named IAM policies, and attach them to users, groups and roles."""

from dwd.api.console.formats import url
from dwd.api.console.page import Arguments, Done, Page, Part, Section, Values, View
from dwd.api.console.pages.lists import paginate
from dwd.base.errors import AlreadyExists, InvalidArgument

_HOLDERS = {"user": "users", "group": "groups", "role": "roles"}


async def _load_policies(view: View) -> Values:
    return {"shown": paginate(view, (await view.read("Iam/ListIamPolicies")).policies)}


async def _load_policy(view: View) -> Values:
    return {"policy": await view.read("Iam/GetIamPolicy", name=view.arguments["policy"])}


async def _create_policy(view: View, form: Arguments) -> Done:
    name = form["name"].strip()
    if any(policy.name == name for policy in (await view.call("Iam/ListIamPolicies")).policies):
        raise AlreadyExists("iam.exists", f"policy {name} already exists", hint="open it to change its document")
    await view.call("Iam/PutIamPolicy", name=name, document=form["document"])
    return Done(message=f"Created policy {name}.", go_to=url("policies", name))


async def _save_policy(view: View, form: Arguments) -> Done:
    policy = await view.call(
        "Iam/PutIamPolicy", name=view.arguments["policy"], document=form["document"], seen_sha256=form["seen"]
    )
    return Done(message=f"Saved policy {policy.name}.", go_to=url("policies", policy.name))


async def _delete_policy(view: View, _form: Arguments) -> Done:
    await view.call("Iam/DeleteIamPolicy", name=view.arguments["policy"])
    return Done(message=f"Deleted policy {view.arguments['policy']}.", go_to=url("policies"))


def _parse_attachment(form: Arguments) -> dict[str, object]:
    if form["holder_kind"] not in _HOLDERS:
        raise InvalidArgument("console.value", "a policy is attached to a user, group or role", hint="reload the page")
    return {"name": form["policy"].strip(), _HOLDERS[form["holder_kind"]]: [form["holder"].strip()]}


async def _attach(view: View, form: Arguments) -> Done:
    policy = await view.call("Iam/AttachIamPolicy", **_parse_attachment(form))
    return Done(message=f"Attached {policy.name} to {form['holder_kind']} {form['holder']}.")


async def _detach(view: View, form: Arguments) -> Done:
    policy = await view.call("Iam/DetachIamPolicy", **_parse_attachment(form))
    return Done(message=f"Detached {policy.name} from {form['holder_kind']} {form['holder']}.")


ATTACHING = {"attach": _attach, "detach": _detach}
PAGES = (
    Page(
        path="/ui/policies",
        title="Policies",
        template="policies.html",
        section=Section.ACCESS,
        query=("skip",),
        parts=(Part(name="policies", load=_load_policies, seconds=None),),
        actions={"create": _create_policy},
        files=("pages.css",),
    ),
    Page(
        path="/ui/policies/{policy}",
        title="Policy {policy}",
        template="policy.html",
        load=_load_policy,
        parts=(Part(name="holders", load=_load_policy, seconds=None),),
        actions={"save": _save_policy, "delete": _delete_policy, **ATTACHING},
        files=("pages.css",),
    ),
)
