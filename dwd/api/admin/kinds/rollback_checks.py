"""The built-in rollback checks, which find stored configuration that an earlier release would misread."""

from __future__ import annotations

from functools import partial

from dwd.api.admin.kinds.declaration import RollbackCheck, StoredState
from dwd.api.admin.settings.needed_versions import find_needed_version
from dwd.api.admin.single_sign_on import SECOND_FACTOR_VERSION, SECRET_VERSION, SignOn
from dwd.base import gates
from dwd.base.formats.bucket_owners import OWNERS
from dwd.base.ids import CONTROL_GROUP
from dwd.base.json_form import from_json
from dwd.base.releases import SERIES
from dwd.base.settings.keys import split_key
from dwd.meta.core.audit.commands import RENEWAL_VERSION
from dwd.meta.core.control.api_tokens import SIGN_ON_RECORDS
from dwd.meta.core.control.iam.details import AFFECT_ACCESS, DETAILS_VERSION
from dwd.meta.core.control.iam.entities import GENERATION, Entity, is_ldap_user
from dwd.meta.core.control.iam.entities import VERSION as IAM_VERSION
from dwd.meta.core.control.queries import ListNamedKeys
from dwd.meta.core.control.rows import Standing
from dwd.meta.trash.client import Trash
from dwd.net.keys import vault
from dwd.objects.access.document import mentions_sessions
from dwd.objects.access.keys import LDAP_USERNAME
from dwd.objects.access.policy import EXTENDED_VERSION
from dwd.objects.access.stored_format import OWNERSHIP, POLICY
from dwd.objects.iam import revoked_sessions
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.objects.iam.stored_policies import read_stored_policies
from dwd.objects.revoked_links import REVOKED_LINKS


async def _list_buckets_with_trash(state: StoredState) -> list[str]:
    return sorted({total.bucket for total in await Trash(state.meta, state.clock).totals()})


async def _list_iam_entities(state: StoredState) -> list[str]:
    view = state.meta.view
    policies = {name: view.documents(name).get(POLICY) for name in view.buckets_with_document(POLICY)}
    return view.iam_entities() + [
        f"bucket {name}" for name, text in policies.items() if text and mentions_sessions(text)
    ]


async def _list_iam_details(state: StoredState) -> list[str]:
    return [f"{kind.label} {name}" for kind, name in state.meta.view.list_iam_holders(*AFFECT_ACCESS)]


async def _list_extended_policies(state: StoredState) -> list[str]:
    stored = read_stored_policies(state.meta.view)
    return [f"{kind} {name}" async for kind, name, policy in stored if policy.has_extended_syntax]


async def _list_policies_with_login(state: StoredState) -> list[str]:
    stored = read_stored_policies(state.meta.view)
    return [f"{kind} {name}" async for kind, name, policy in stored if LDAP_USERNAME in policy.keys]


async def _list_policies_with_listening(state: StoredState) -> list[str]:
    stored = read_stored_policies(state.meta.view)
    return [f"{kind} {name}" async for kind, name, policy in stored if policy.names_listening]


async def _find_stand_in(state: StoredState) -> list[str]:
    return ["this store"] if stands_in_for_minio(state.meta.view) else []


async def _list_transferred_acls(state: StoredState) -> list[str]:
    view = state.meta.view
    return [name for name in view.buckets_with_document(OWNERS) if OWNERSHIP in view.documents(name)]


async def _list_account_denials(state: StoredState) -> list[str]:
    if state.meta.version(CONTROL_GROUP) < gates.ACCOUNT_DENIALS:  # the earlier release itself has stored them
        return []
    stored = read_stored_policies(state.meta.view)
    return [name async for _, name, policy in stored if any(rule.principals.signed_in for rule in policy.statements)]


async def _list_reused_names(state: StoredState) -> list[str]:
    view = state.meta.view
    names = view.iam_names(Entity.USER, GENERATION) if view.buckets_with_document(OWNERSHIP) else ()
    return [name for name in names if (user := view.user(name)) and user.standing is Standing.ENABLED]


async def _list_buckets_of_people(state: StoredState) -> list[str]:
    return [row.name async for row in state.meta.view.iter_buckets() if is_ldap_user(row.owner)]


async def _list_keys_in_vault(state: StoredState) -> list[str]:
    answer = await state.meta.read(ListNamedKeys(), deadline=state.deadline())
    return [row.name for row in answer.keys if vault.is_in_vault(row.sealed_key)]


async def _list_keys_with_auth_mount(state: StoredState) -> list[str]:
    return [
        name
        for name, row in state.meta.view.named_keys().items()
        if vault.is_in_vault(row.sealed_key)
        and vault.open_vault_key(state.ring, name, row.sealed_key).transit.auth_mount != vault.AUTH_MOUNT
    ]


async def _list_providers_with_secret(state: StoredState) -> list[str]:
    folder = f"{SIGN_ON_RECORDS}/"
    return [row.path.removeprefix(folder) for row in state.meta.view.records(folder) if row.sealed]


async def _list_providers_with_second_factor(state: StoredState) -> list[str]:
    rows = state.meta.view.records(f"{SIGN_ON_RECORDS}/")
    return [row.path.partition("/")[2] for row in rows if from_json(SignOn, row.body).second_factors]


async def _list_revoked_links(state: StoredState) -> list[str]:
    return [row.path for row in state.meta.view.records(f"{REVOKED_LINKS}/")]


async def _list_keys_of_revoked_sessions(state: StoredState) -> list[str]:
    return revoked_sessions.list_keys_of_revoked_sessions(state.meta.view, state.clock.unix_ms())


async def _list_settings_added_in(version: int, state: StoredState) -> list[str]:
    rows = state.meta.view.topology().settings
    return sorted({split_key(row.name)[0] for row in rows if find_needed_version(row.name, row.value) == version})


NEW_SETTINGS = tuple(
    RollbackCheck(
        version=series.version,
        when="a value for a newer setting",
        find=partial(_list_settings_added_in, series.version),
        message=f"releases before {series.name} would ignore the settings {{}}",
        hint="remove their values with `dwctl settings unset`, also for single nodes, buckets and regions",
    )
    for series in SERIES
    if series.follows
)
IAM_IN_USE = RollbackCheck(
    version=IAM_VERSION,
    when="any use",
    find=_list_iam_entities,
    message="earlier releases would ignore the access settings of {}",
    hint="delete the policies, groups, roles, providers and limited or imported keys, and reset the users",
)
IAM_DETAILS = RollbackCheck(
    version=DETAILS_VERSION,
    when="IAM API",
    find=_list_iam_details,
    message="earlier releases would ignore the inline policies, tags, paths, parent key, any_user or iam_api of {}",
    hint="remove those fields with `dwctl export` and `dwctl apply`, and delete the keys that have a parent",
)
EXTENDED_POLICY = RollbackCheck(
    version=EXTENDED_VERSION,
    when="other services or `s3:LocationConstraint`",
    find=_list_extended_policies,
    message="earlier releases cannot read the policy document of {}",
    hint="remove other services and s3:LocationConstraint from these policies, and replace these keys",
)
POLICY_WITH_LOGIN = RollbackCheck(
    version=gates.LDAP_USERNAME,
    when="`ldap:username`",
    find=_list_policies_with_login,
    message="earlier releases cannot read the policy document of {}",
    hint="remove ldap:username from these policies, and replace these keys",
)
POLICY_WITH_LISTENING = RollbackCheck(
    version=gates.LISTEN_ACTION,
    when="listening",
    find=_list_policies_with_listening,
    message="earlier releases cannot read the policy document of {}",
    hint="remove s3:ListenBucketNotification from these policies, and replace these keys",
)
MINIO_STAND_IN = RollbackCheck(
    version=gates.MINIO_STAND_IN,
    when="MinIO's meanings",
    find=_find_stand_in,
    message="{} stands in for MinIO, and earlier releases would give its policies another meaning",
    hint="stay on this release",
)
TRASH = RollbackCheck(
    version=gates.TRASH,
    when="objects in the trash",
    find=_list_buckets_with_trash,
    message="the earlier release would lose the trash of {}",
    hint="restore what you need, set trash.period to off, and run `dwctl trash purge` for these buckets",
)
TRANSFERRED_ACLS = RollbackCheck(
    version=gates.BUCKET_OWNERS,
    when="ACLs after a change of owner",
    find=_list_transferred_acls,
    message="earlier releases would give objects back to the former owners of the buckets {}",
    hint="set the object ownership of these buckets to BucketOwnerEnforced",
)
ACCOUNT_DENIAL = RollbackCheck(
    version=gates.ACCOUNT_DENIALS,
    when="a Deny for the account",
    find=_list_account_denials,
    message="earlier releases would ignore the Deny for the account in the policies of the buckets {}",
    hint='deny the principal "*" instead',
)
REUSED_NAME = RollbackCheck(
    version=gates.REPLICATED_RECORDS,
    when="ACLs after a name is reused",
    find=_list_reused_names,
    message="earlier releases would give the objects and object ACLs of deleted users to their namesakes {}",
    hint="disable these users, or set the object ownership of all buckets to BucketOwnerEnforced",
)
OWNED_BY_PERSON = RollbackCheck(
    version=gates.BUCKET_OWNERS,
    when="an owner from the directory",
    find=_list_buckets_of_people,
    message="earlier releases give people from the directory an owner's rights to the buckets {}",
    only_warns=True,
)
KEY_IN_VAULT = RollbackCheck(
    version=vault.VERSION,
    when="a key in Vault",
    find=_list_keys_in_vault,
    message="earlier releases cannot read the objects of named keys in Vault: {}",
    hint="stay on this release",
)
AUTH_MOUNT = RollbackCheck(
    version=vault.AUTH_MOUNT_VERSION,
    when="`--auth-mount`",
    find=_list_keys_with_auth_mount,
    message="earlier releases cannot log in to Vault for the named keys {}",
    hint="run `dwctl keyring vault` without --auth-mount",
)
CLIENT_SECRET = RollbackCheck(
    version=SECRET_VERSION,
    when="a client secret",
    find=_list_providers_with_secret,
    message="earlier releases cannot sign operators in with the client secret of {}",
    hint="run `dwctl oidc sign-on` with a client that needs no secret, or turn single sign-on off",
)
SECOND_FACTOR = RollbackCheck(
    version=SECOND_FACTOR_VERSION,
    when="a second factor",
    find=_list_providers_with_second_factor,
    message="earlier releases would not require a second factor from {}",
    hint="run `dwctl oidc sign-on NAME --second-factor=`",
)
REVOKED_LINK = RollbackCheck(
    version=RENEWAL_VERSION,
    when="a revoked link",
    find=_list_revoked_links,
    message="revoked shared links become valid again until they expire",
    only_warns=True,
)
REVOKED_SESSION = RollbackCheck(
    version=revoked_sessions.VERSION,
    when="for 13 hours",
    find=_list_keys_of_revoked_sessions,
    message="earlier releases would accept revoked sessions that were issued with the keys {}",
    hint="wait up to 13 hours, or end everybody's sessions by running `dwctl key disable` on these keys",
)
