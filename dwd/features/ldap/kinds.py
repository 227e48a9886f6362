"""Declares how backups, regions and cluster files treat the directory's settings."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind, Replication
from dwd.meta.core.control.backup_rules import TEMPORARY

KINDS = (
    Kind(
        name="ldap",
        title="LDAP directory",
        stored_with="replicated_records",
        replication=Replication.ALL_REGIONS,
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
