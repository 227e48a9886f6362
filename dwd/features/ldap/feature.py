"""Declares sign-in through LDAP and Active Directory."""

from typing import Any

from dwd.api.admin.kinds.declaration import KINDS, Kind, Replication
from dwd.api.admin.points import DIRECTORY_GROUPS
from dwd.api.plugins.feature import Feature, WorkerSpec, declare_service
from dwd.features.alerting.points import ALERT_RULES
from dwd.meta.core.control.api_tokens import SIGN_ON_RECORDS
from dwd.meta.core.control.backup_rules import TEMPORARY
from dwd.meta.core.control.state import Part
from dwd.objects.iam.directory import SIGN_ON_NAME, has_directory
from dwd.runtime.pacing import PACE_FULL


def _is_in_use(context: Any) -> bool:
    """Operators must also be signed out after another region has removed the directory."""
    view = context.meta.view
    return has_directory(view) or bool(view.records(f"{SIGN_ON_RECORDS}/{SIGN_ON_NAME}"))


OWN_KINDS = (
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
"""How backups, regions and cluster files treat the directory's settings."""

FEATURE = Feature(
    name="ldap",
    needs=("alerting",),
    services=(declare_service("Ldap", "dwd.features.ldap.api:LdapServicer"),),
    workers=(
        WorkerSpec(
            "ldap.sync",
            "dwd.features.ldap.sync:build_workers",
            when=_is_in_use,
            pace=PACE_FULL,
            wakes_on=frozenset({Part.USERS}),
        ),
    ),
    admin_only=("ldap.",),
    audited_fields="bind_dn group_base user_base user_filter",
    extensions=(
        DIRECTORY_GROUPS.add("dwd.features.ldap.review:list_mapped_groups", when=_is_in_use),
        KINDS.add("dwd.features.ldap.feature:OWN_KINDS"),
        ALERT_RULES.add("dwd.features.ldap.alerts:SECTIONS"),
    ),
)
