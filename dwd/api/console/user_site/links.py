"""The page on which users list and revoke the links that they have shared.

After a sign-in with a key, these are the links of that key and of its child keys. The user's other keys may have more
rights, and their links may name objects that this key must not learn of.
"""

from dwd.api.admin.rpc.browsing import REVOKED_MAX, revoke_share_link
from dwd.api.console.page import Arguments, Done
from dwd.api.console.pages.lists import paginate
from dwd.api.console.user_site.view import Content, UserPage, UserView
from dwd.base.errors import NotFound
from dwd.net.middleware.request import Effect
from dwd.objects.iam.child_keys import find_parent
from dwd.objects.shared_links import SharedLink, iter_valid_links

REVOKED_BY_USERS_MAX = REVOKED_MAX // 2
"""While nodes of release 1.5 may run, users leave half of the revocations that those can know of to operators."""


async def _list_links(view: UserView) -> list[SharedLink]:
    node, credential = view.services.node, view.credential
    await node.meta.refresh_view(deadline=node.deadline())

    def is_own(link: SharedLink) -> bool:
        signers = link.access_key, find_parent(node.meta.view, link.access_key)
        return credential.session is not None or credential.caller.access_key in signers

    links = iter_valid_links(node.meta.view, node.clock.unix_ms())
    own = [link async for link in links if link.by == credential.who and is_own(link)]
    return sorted(own, key=lambda link: (link.bucket, link.key, link.expires_unix_ms))


async def _load(view: UserView) -> Content:
    return Content(parts={"links": {"shown": paginate(view, await _list_links(view))}})


async def _revoke(view: UserView, form: Arguments) -> Done:
    request = view.incoming.request.create_sibling("RevokeOwnLink", Effect.POLICY)
    async with view.middleware.wrap_request(request):
        if (link := next((link for link in await _list_links(view) if link.id == form["id"]), None)) is None:
            raise NotFound("console.no_link", "you have no such link", hint="reload the page")
        request.bucket, request.target = link.bucket, link.id
        await revoke_share_link(view.services.node, link.id, by=view.credential.who, limit=REVOKED_BY_USERS_MAX)
    return Done(message="Revoked the link.")


PAGE = UserPage(
    path="/ui/my-links", title="Shared links", template="own_links.html", load=_load, actions={"revoke": _revoke}
)
