"""Declares how backups, regions and cluster files treat the directory's settings."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind, Replication, RollbackCheck, StoredState
from dwd.base import gates
from dwd.meta.core.control.backup_rules import TEMPORARY
from dwd.meta.core.control.iam.entities import LDAP_LOGIN, LDAP_VERSION, Entity


async def _list_people(state: StoredState) -> list[str]:
    return state.meta.view.iam_names(Entity.USER, LDAP_LOGIN)


async def _list_unreliable_dns(state: StoredState) -> list[str]:
    from dwd.features.ldap import store  # noqa: PLC0415 - it loads pydantic

    return store.list_unreliable_dns(state)


async def _list_other_id_attributes(state: StoredState) -> list[str]:
    from dwd.features.ldap import store  # noqa: PLC0415 - it loads pydantic

    return store.list_other_id_attributes(state)


KINDS = (
    Kind(
        name="ldap",
        title="LDAP directory",
        stored_with="replicated_records",
        replication=Replication.ALL_REGIONS,
        rollback_checks=(
            RollbackCheck(
                version=LDAP_VERSION,
                when="users from the directory",
                find=_list_people,
                message="earlier releases would not check the directory accounts of {}",
                hint="run `dwctl ldap delete`, and delete these users",
            ),
            RollbackCheck(
                version=gates.LDAP_IDENTITIES,
                when="a moved or unreadable group",
                find=_list_unreliable_dns,
                message="earlier releases would apply the mappings of {} to the wrong people, which can lift a Deny",
                hint="see `dwctl ldap show`; map each group's current DN and detach the old one, or make it readable",
            ),
            RollbackCheck(
                version=gates.LDAP_IDENTITIES,
                when="IDs of 389 DS or FreeIPA",
                find=_list_other_id_attributes,
                message="earlier releases cannot find people by {}, so leavers would keep their keys",
                hint="run `dwctl ldap delete`",
            ),
        ),
        handler="dwd.features.ldap.kind_handlers:LdapHandler",
        after=("policies", "groups"),
    ),
    Kind(
        name="ldap_sign_on",
        title="Operator roles from LDAP",
        stored_with="sign_on",
        handler="dwd.features.ldap.kind_handlers:LdapSignOnHandler",
        after=("ldap",),
    ),
    Kind(name="ldap_status", records={"ldap.status": TEMPORARY, "ldap.regional": TEMPORARY}),
)
