"""Shows the mapped groups to `dwctl access who`, because their members have no user until they first sign in."""

from collections import defaultdict

from dwd.api.admin.context import AdminContext
from dwd.api.admin.operators import parse_role
from dwd.features.ldap.settings import split_rule
from dwd.features.ldap.store import LdapStore
from dwd.meta.core.control.iam.entities import FROM_LDAP, Attributes
from dwd.meta.core.control.rows import Role


def list_mapped_groups(context: AdminContext) -> list[tuple[str, Attributes, list[Role]]]:
    if (config := LdapStore(context).find()) is None:
        return []
    references, roles = defaultdict[str, dict[str, str]](dict), defaultdict[str, list[Role]](list)
    for kind, name, dn in config.settings.list_grants():
        references[dn][kind.reference(name)] = FROM_LDAP
    for role, dn in map(split_rule, config.role_rules):
        roles[dn].append(parse_role(role))
    return [(dn, references[dn], roles[dn]) for dn in {*references, *roles}]
