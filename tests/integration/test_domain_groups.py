"""Active Directory's groups give no more here than in the domain, with Samba's `tokenGroups` as the judge."""

import asyncio
import base64
import os
import sys
from contextlib import ExitStack, closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from dwd.base.errors import InvalidArgument, PermissionDenied
from dwd.features.ldap.client import LdapClient
from dwd.features.ldap.settings import LdapSettings
from dwd.features.ldap.sign_in import LdapSignIn
from dwd.features.ldap.store import LdapStore
from dwd.features.ldap.sync import SyncPass
from dwd.features.ldap.verification import verify_config
from dwd.meta.core.control.iam.entities import LDAP_SUSPENDED, Entity
from tests.support.daemons.directories import BASE, WORD, find_program, run_samba
from tests.support.fakes.iam import iam_world, policy

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
SECURITY, DISTRIBUTION = -2147483646, 2
AUTHENTICATED_USERS = f"cn=S-1-5-11,cn=ForeignSecurityPrincipals,{BASE}"
HIDE_MEMBERS = "(OD;;RP;bf9679c0-0de6-11d0-a285-00aa003049e2;;AU)"
HIDE_EXPIRY = "(OD;;RP;bf967915-0de6-11d0-a285-00aa003049e2;;AU)"
HIDE_DISABLING = "(OD;;RP;bf967a68-0de6-11d0-a285-00aa003049e2;;AU)"
PEOPLE = ("direct", "listed", "former", "both")
DENYING = ("barred", "anybody", "secret")


def dn(name: str) -> str:
    return name if "=" in name else f"cn={name},cn=Users,{BASE}"


def person(name: str) -> str:
    password = base64.b64encode(f'"{WORD}"'.encode("utf-16-le")).decode()
    names = f"sAMAccountName: {name}\nuserPrincipalName: {name}.mail@example.test"
    return f"dn: {dn(name)}\nobjectClass: user\n{names}\nuserAccountControl: 512\nunicodePwd:: {password}\n\n"


def group(name: str, kind: int, *members: str) -> str:
    lines = "".join(f"member: {dn(member)}\n" for member in members)
    return f"dn: {dn(name)}\nobjectClass: group\nsAMAccountName: {name}\ngroupType: {kind}\n{lines}\n"


ENTRIES = "".join(
    [
        *map(person, ("dwd", *PEOPLE)),
        group("newsletter", DISTRIBUTION, "listed", "both"),
        group("team", SECURITY, "former"),
        group("staff", SECURITY, "direct", "both", "newsletter", "team"),
        group("barred", SECURITY, "newsletter"),
        group("anybody", SECURITY, AUTHENTICATED_USERS),
        group("secret", SECURITY, "direct"),
    ]
)


async def test_groups_allow_only_as_in_the_domain_and_lift_no_deny(tmp_path: Path, request) -> None:
    find_program("samba")
    if os.geteuid():
        pytest.skip("Samba needs root")
    if "IN_OWN_NETWORK" not in os.environ:
        inside = ["unshare", "-n", "sh", "-c", 'ip link set lo up && IN_OWN_NETWORK=1 exec "$@"', "sh"]
        child = await asyncio.create_subprocess_exec(*inside, sys.executable, "-m", "pytest", request.node.nodeid)
        assert await child.wait() == 0
        return
    with run_samba(tmp_path / "dc") as samba, ExitStack() as stack:
        samba.ask("ldapadd", ldif=ENTRIES)
        async with iam_world(tmp_path / "node") as world:
            context = SimpleNamespace(**vars(world.context), stack=stack, note_event=lambda _: None)
            store, sign_in = LdapStore(context), LdapSignIn(context)
            client = stack.enter_context(closing(LdapClient(context.clock, threads=1, timeout_seconds=60)))
            for name in DENYING:
                await world.admin("PutIamPolicy", name=name, document=policy(("Deny", "GetObject", "one/*")))
            settings = LdapSettings(
                servers=["ldaps://127.0.0.1"],
                authority=samba.authority.read_text(),
                bind_dn="dwd@corp.test",
                user_base=BASE,
                policies=[f"readonly:{dn('staff')}", *(f"{name}:{dn(name)}" for name in DENYING)],
            )
            await store.save(settings, WORD)
            await store.set_role_rules([f"admin:{dn('staff')}"], by="operator/op")
            with pytest.raises(PermissionDenied, match="groups"):
                await sign_in.authenticate("listed", WORD, "127.0.0.1")
            users = {name: (await sign_in.authenticate(name, WORD, "")).user for name in PEOPLE if name != "listed"}

            def list_policies(name: str) -> list[str]:
                return Entity.POLICY.list_referenced(context.meta.view.iam_attributes(Entity.USER, users.get(name, "")))

            async def check_against_tokens() -> str:
                sync = SyncPass(context, client, store.require())
                assert await sync.run()
                for name in PEOPLE:
                    assert ("readonly" in list_policies(name)) == samba.is_in_token(dn("staff"), dn(name)), name
                assert list_policies("direct") == ["anybody", "readonly", "secret"]
                assert list_policies("both") == ["anybody", "barred", "readonly"]
                return sync.failure

            assert "Authenticated Users" in await check_against_tokens()
            assert "readonly" in list_policies("former")
            change = f"dn: {dn('team')}\nchangetype: modify\nreplace: groupType\ngroupType: {DISTRIBUTION}\n"
            samba.ask("ldapmodify", ldif=change)
            samba.tool("dsacl", "set", f"--objectdn={dn('secret')}", f"--sddl={HIDE_MEMBERS}")
            assert "are hidden" in await check_against_tokens()
            assert not list_policies("former")

            config = store.preview(settings.model_copy(update={"policies": (f"readonly:{dn('team')}",)}), WORD)
            with pytest.raises(InvalidArgument, match="distribution group"):
                await verify_config(context.clock, config, [dn("team")])
            for login in ("corp\\direct", "direct@CORP.test", "direct.mail@example.test"):
                assert (await sign_in.authenticate(login, WORD, "")).user == users["direct"]
            assert "secret" in list_policies("direct")
            for login in ("other\\direct", "direct@example.test", "corp\\direct.mail@example.test"):
                with pytest.raises(PermissionDenied, match="incorrect name"):
                    await sign_in.authenticate(login, WORD, "")

            for name, rule in (("direct", HIDE_EXPIRY), ("both", HIDE_DISABLING)):
                samba.tool("dsacl", "set", f"--objectdn={dn(name)}", f"--sddl={rule}")
                assert await SyncPass(context, client, store.require()).run()
                assert "hidden" in context.meta.view.iam_attributes(Entity.USER, users[name])[LDAP_SUSPENDED]
