"""Declares how backups, regions and cluster files treat the directory's settings."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind, Replication, RollbackCheck, StoredState
from dwd.meta.core.control.backup_rules import TEMPORARY
from dwd.meta.core.control.iam.entities import LDAP_LOGIN, LDAP_VERSION, Entity


async def _list_people(state: StoredState) -> list[str]:
    return state.meta.view.iam_names(Entity.USER, LDAP_LOGIN)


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
