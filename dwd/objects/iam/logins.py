"""Finds the people of a directory by their login, and decides whom `${ldap:username}` stands for.

A directory can give a leaver's login to somebody else. The variable is withheld from that person until an admin passes
the login on, because folders with that name still hold the leaver's files. Logins are compared without regard to case.
"""

from hashlib import sha256

from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.units import join_first_few
from dwd.meta.client import MetaClient
from dwd.meta.core.control.iam.details import select_prefixed
from dwd.meta.core.control.iam.entities import LDAP_LOGIN, YES, Attributes, Entity, IamEdit, build_edit
from dwd.meta.replicated.records import RecordKind, ReplicatedRecords
from dwd.meta.view import ControlView

LOGIN_PREFIX = "ldap:"
"""Marks a name in a command as a login. No user's name has a colon."""
WITHHELD = "ldap-login-withheld"
"""The attribute of a user whose login was somebody else's first. Its value is that login."""
FORMER = "ldap-former-login:"
"""Starts the attributes that name the logins which a user had before."""


@frozen
class RetiredLogin:
    user: str


RETIRED = RecordKind(name="ldap.retired-login", shape=RetiredLogin)
"""The logins of deleted users. A record's name is a digest, since a login can have any character."""


def read_login(view: ControlView, user: str) -> str:
    """Returns the user's login, or an empty string for a local user."""
    return view.iam_attributes(Entity.USER, user).get(LDAP_LOGIN, "")


def resolve_user(view: ControlView, name: str, *, with_former: bool = False) -> str:
    """Returns the user whom a name or login means, or else `name`. Raises InvalidArgument user.ambiguous.

    The name of an existing user always means that user. `with_former` also finds renamed and deleted people.
    """
    if not name or view.user(name) is not None:
        return name
    login = name.removeprefix(LOGIN_PREFIX).casefold()
    users = sorted({*view.list_users_with_login(login), *(_list_former_holders(view, login) if with_former else ())})
    if len(users) > 1:
        message = f"several people have had the login {login!r}: {join_first_few(users)}"
        raise InvalidArgument("user.ambiguous", message, hint="name one of these users; see `dwctl user list`")
    return users[0] if users else name


def is_withheld(attributes: Attributes) -> bool:
    return attributes.get(WITHHELD) == attributes.get(LDAP_LOGIN, "").casefold()


def read_username(attributes: Attributes) -> str:
    """Returns a user's value of `${ldap:username}`, if any. A login with a slash would lead into another's folder."""
    login = attributes.get(LDAP_LOGIN, "")
    return "" if "/" in login or is_withheld(attributes) else login


def plan_login(view: ControlView, user: str, login: str) -> dict[str, str]:
    """Returns the attributes to store together with the login that the directory reports."""
    old, login = view.iam_attributes(Entity.USER, user), login.casefold()
    is_new = old.get(LDAP_LOGIN, "").casefold() != login and FORMER + login not in old
    others = {*_list_holders(view, login), *(view.list_users_with_login(login) if is_new else ())} - {user}
    is_taken = old.get(WITHHELD) == login or others
    changes = {WITHHELD: login if is_taken else ""}
    if (before := read_username(old).casefold()) not in {"", login}:
        changes[FORMER + before] = YES
    return changes


def plan_inheritance(view: ControlView, user: str) -> list[IamEdit]:
    """Returns the edits that take the user's login from all who had it before. Raises InvalidArgument."""
    if not (login := read_login(view, user).casefold()):
        message = f"user {user[:64]!r} is not from the directory"
        raise InvalidArgument("user.no_login", message, hint="name a person who has signed in")
    renamed, namesakes = view.iam_names(Entity.USER, FORMER + login), view.list_users_with_login(login)
    return [
        *(build_edit(Entity.USER, name, {FORMER + login: ""}) for name in renamed),
        *(build_edit(Entity.USER, name, {WITHHELD: "" if name == user else login}) for name in namesakes),
    ]


async def retire_logins(meta: MetaClient, clock: Clock, user: str) -> None:
    """Remembers the logins of a user who is about to be deleted."""
    attributes = meta.view.iam_attributes(Entity.USER, user)
    for login in sorted({read_username(attributes).casefold(), *select_prefixed(attributes, FORMER)} - {""}):
        await ReplicatedRecords(RETIRED, meta=meta, clock=clock).put(_name_record(login), RetiredLogin(user=user))


async def release_retired_login(meta: MetaClient, clock: Clock, login: str) -> None:
    if RETIRED.find(meta.view, name := _name_record(login.casefold())):
        await ReplicatedRecords(RETIRED, meta=meta, clock=clock).remove(name)


def _list_holders(view: ControlView, login: str) -> set[str]:
    """Returns the users whose files may be stored under this login."""
    namesakes = view.list_users_with_login(login)
    current = {user for user in namesakes if not is_withheld(view.iam_attributes(Entity.USER, user))}
    return current | _list_former_holders(view, login)


def _list_former_holders(view: ControlView, login: str) -> set[str]:
    retired = RETIRED.find(view, _name_record(login))
    return {*view.iam_names(Entity.USER, FORMER + login), *([retired.user] if retired else [])}


def _name_record(login: str) -> str:
    return sha256(login.encode()).hexdigest()
