"""Generates the commands that restore a backup's buckets, users, keys and settings, adapted to this cluster.

The commands are for the control Raft group. A bucket document is one S3 configuration of a bucket, such as its policy
or lifecycle rules. A remote is a registered external S3 server.

Invariants:
* whatever existed before the job is unchanged, except that restoring accounts also overwrites cluster settings, and
  that the first administrator of a new cluster gets the saved policies and grants;
* a bucket is created with its own settings and compliance frameworks, before any of its objects can be read;
* configuration that contacts other servers or deletes data automatically is restored only with the option `connect`.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from dwd.api.admin.deleted_keys import is_revoked
from dwd.api.admin.s3_certificates import CERTIFICATE_ID, S3_CERTIFICATES
from dwd.api.plugins.registry import CATALOGUE
from dwd.base import gates
from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.formats.bucket_owners import OWNER_GRANT, OWNERS, encode_owners, list_former_owners
from dwd.base.formats.classification import CLASSIFICATION, decode_classification, encode_classification
from dwd.base.ids import CONTROL_GROUP, stamp_ms
from dwd.base.policy import AUTO, Policy
from dwd.base.replication import REPLICATION, SEEDED
from dwd.base.settings.keys import Level, Scope
from dwd.base.settings.kinds import SWITCH
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.goals import GOAL, with_goal
from dwd.blocks.placement.settings import CLASS_PLACES, DEFAULT_PROFILE
from dwd.features.backup.context import DrContext
from dwd.features.backup.control import FRAMEWORKS
from dwd.features.backup.core.control_kinds import PENDING_RESTORES
from dwd.features.backup.core.saved_control import SavedBucket, SavedControl, SavedRemote, SavedUser
from dwd.features.backup.restore.iam import IamRestore
from dwd.features.backup.restore.source import Source
from dwd.meta.core.control.api_tokens import SINGLE_SIGN_ON
from dwd.meta.core.control.commands import (
    NO_QUOTA,
    ChangeIam,
    ControlCommand,
    CreateAccessKey,
    CreateApiToken,
    CreateBucket,
    CreateNamedKey,
    CreateUser,
    Holder,
    SetAccessKeyState,
    SetBucketDocument,
    SetNamedKeyState,
    SetQuota,
    SetRemote,
    SetUserState,
)
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, VERSIONING
from dwd.meta.core.control.iam.entities import CREATED, GENERATION, Entity, build_edit
from dwd.meta.core.control.rows import AccessKeyRow, BucketRow, NamedKeyRow, Standing, UserRow
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.meta.replicated.records import Stored, split_values
from dwd.net.keys import access_keys, remote_keys
from dwd.net.keys.data_keys import NAMED_PURPOSE, OpenedKeys, new_key
from dwd.net.keys.vault import is_in_vault
from dwd.net.pki.host_names import explain_invalid_period
from dwd.net.pki.peers import load_certificate
from dwd.objects.access.deleted_names import remove_grants
from dwd.objects.access.owner_grant import is_created_only
from dwd.objects.access.principals import ROLE
from dwd.objects.access.stored_format import ACL, BLOCK, OWNERSHIP, POLICY
from dwd.objects.core.lifecycle_rules import LIFECYCLE
from dwd.objects.documents import FENCED
from dwd.objects.iam.generations import FIRST_GENERATION, read_generation
from dwd.objects.iam.stand_in import SET_MARKER, stands_in_for_minio

TOKEN_LEFT_MS_MIN = 60_000
_FIRST = (VERSIONING, OBJECT_LOCK)
_ACCESS = (POLICY, OWNERSHIP, ACL, BLOCK)
ACTING = (LIFECYCLE, "notification", "logging")
_SPECIAL = frozenset({*_FIRST, *_ACCESS, *ACTING, REPLICATION, SEEDED})
"""The bucket document kinds that need special handling. All other kinds are simply restored with their bucket."""


class Settings:
    """Generates idempotent commands for whatever this cluster lacks of the saved state.

    `notes` collects a message for each item that is not restored exactly as saved.
    """

    def __init__(self, source: Source) -> None:
        self._source, self._dr, self._spec = source, source.dr, source.spec
        self._view = source.dr.meta.view
        self.notes: list[str] = []
        self._iam = IamRestore(self._view, self.notes)
        self._policies_differ = False
        """Whether the saved policies would have another meaning in this cluster."""

    def plan_commands(self, control: SavedControl) -> Iterator[ControlCommand]:
        yield from self._keep_meaning_of_policies(control)
        for name, status in control.named_keys:
            key = self._view.named_key(name)
            is_unprotected = (
                self.may_configure(key) and not (key and is_in_vault(key.sealed_key)) and not self._spec.drill
            )
            if was_in_vault := name in control.vault_keys and is_unprotected:
                self.notes.append(
                    f"named key {name} was in Vault and is disabled: see `dwctl keyring vault` and `enable`"
                )
            yield from self.named_key(name, Standing.DISABLED if was_in_vault else status)
        if self.restores_accounts:
            yield from self._restore_settings(control)
            for name, settings in control.deleted_buckets:
                yield from self._restore_bucket_settings(name, (pair for pair in settings if pair[0] in FRAMEWORKS))
            yield from () if self._spec.drill else self._iam.commands(control.entities)
            for user in control.users:
                yield from self._restore_user(replace(user, keys=(), iam=()) if self._spec.drill else user)
            yield from () if self._spec.drill else self._restore_tokens(control)
        if self._spec.drill:
            self.notes.append("a drill does not restore access keys, tokens, access rules or frameworks")
        yield from self._restore_buckets(control)
        yield from self._restore_remotes(control)

    def _restore_buckets(self, control: SavedControl) -> Iterator[ControlCommand]:
        known = {user.name for user in control.users} if self.restores_accounts else set()
        configured: dict[str, SavedBucket] = {}
        for bucket in control.buckets:
            name = self._spec.bucket_for(bucket.name)
            row = self._view.bucket(name)
            if bucket.created > self._source.earlier.settled or (row is None and self._spec.scope.bucket):
                if self.may_configure(row):
                    configured[name] = bucket
                yield from self.bucket(bucket, owner_known=bucket.owner in known)
            elif row is None:
                self.notes.append(f"bucket {name} was deleted since this restore first started, and stays deleted")
            else:
                self.require_owner(row, bucket.name, bucket.owner)
                self._note_left_out(row, bucket)
                yield from self._restore_documents(name, bucket, ACTING if self._spec.connect else ())
        yield from () if self._spec.drill else self._restore_goals(dict(control.local_settings), configured)

    def _restore_goals(self, saved: Mapping[str, str], buckets: Mapping[str, SavedBucket]) -> Iterator[ControlCommand]:
        """Restores the survival goals that this cluster can meet. Any other goal would make it reject writes.

        `buckets` are those that the restore configures, by their names in this cluster.
        """
        stored = self._view.topology()
        inheriting = {Policy(profile=DEFAULT_PROFILE.effective_value(stored))}
        for policy, names in self._view.buckets_by_policy().items():
            if any(name not in buckets for name in names):
                inheriting.add(policy)
        for name, bucket in buckets.items():
            policy, value = self._choose_fitting(bucket.policy), saved.get(GOAL.key(bucket=bucket.name))
            if value:
                yield from self._restore_goal(GOAL.key(bucket=name), value, [policy])
            if not (value and self._can_store(with_goal(policy, GOAL.parse(value)))):
                inheriting.add(policy)
        if self.restores_accounts and (value := saved.get(GOAL.name)):
            yield from self._restore_goal(GOAL.name, value, inheriting)

    def _restore_goal(self, key: str, value: str, policies: Iterable[Policy]) -> Iterator[ControlCommand]:
        if all(self._can_store(with_goal(policy, GOAL.parse(value))) for policy in policies):
            yield from self._plan_settings_change([SettingEdit(key=key, value=value)])
        else:
            self.notes.append(f"{key}={value} is LEFT OUT, because this cluster cannot meet it; add nodes, then set it")

    def _choose_fitting(self, policy: Policy) -> Policy:
        return policy if self._can_store(policy) else replace(policy, profile=AUTO)

    def _can_store(self, policy: Policy) -> bool:
        try:
            self._dr.objects.blocks.validate(policy)
        except InvalidArgument:
            return False
        return True

    def _keep_meaning_of_policies(self, control: SavedControl) -> Iterator[ControlCommand]:
        """Lets an empty cluster stand in for MinIO if the saved one did. Raises SafetyRefused."""
        view = self._view
        if self._spec.drill or control.as_minio == stands_in_for_minio(view):
            return
        has_accounts = control.records or control.entities or any(user.keys for user in control.users)
        if not (self.restores_accounts and has_accounts):
            self._policies_differ = True
            return
        if not control.as_minio or view.federation() or view.iam_entities() or any(view.bucket_pages()):
            which = "the saved store" if control.as_minio else "this store"
            message = f"only {which} stands in for MinIO, so the restored policies would have another meaning"
            hint = "restore without --accounts, or into a new cluster with `dwd init --from-backup`"
            raise SafetyRefused("restore.policies_differ", message, hint=hint)
        self.notes.append("this store will stand in for MinIO, like the saved one")
        yield SET_MARKER

    @property
    def restores_accounts(self) -> bool:
        """Whether to restore accounts: they were requested, and no earlier attempt has restored them."""
        return self._spec.accounts and not self._source.earlier.accounts

    def plan_connections(self, control: SavedControl) -> Iterator[ControlCommand]:
        """Yields only the commands that `--connect` adds.

        They restore the remotes, and the lifecycle, notification and logging configurations of buckets that exist here.
        """
        yield from self._restore_remotes(control)
        for saved in control.buckets:
            if (row := self._view.bucket(saved.name)) and self._view.has_owned(saved.owner, row):
                yield from self._restore_documents(saved.name, saved, ACTING)

    def _restore_remotes(self, control: SavedControl) -> Iterator[ControlCommand]:
        for remote in control.remotes if not self._spec.scope.bucket else ():
            if self._view.remote(remote.row.name) is not None:
                continue
            if self._spec.connect:
                yield build_set_remote(self._dr, remote)
            else:
                self.notes.append(f"remote {remote.row.name} is restored only with --connect")

    def named_key(self, name: str, status: Standing) -> Iterator[ControlCommand]:
        """Yields the commands that create a named encryption key with its saved status, if the key is missing."""
        row = self._view.named_key(name)
        if row is None:
            sealed = OpenedKeys(self._dr.ring, purpose=NAMED_PURPOSE).encrypt_key(name, new_key())
            yield CreateNamedKey(name=name, sealed_key=sealed)
        if self.may_configure(row) and status is not Standing.ENABLED:
            yield SetNamedKeyState(name=name, standing=status)

    def bucket(self, saved: SavedBucket, *, owner_known: bool = False) -> Iterator[ControlCommand]:
        """Yields the commands that create a saved bucket, if it is new, and restore its configuration."""
        name = self._spec.bucket_for(saved.name)
        row = self._view.bucket(name)
        if row and self._source.was_made_without_settings(row) and not self._view.has_owned(saved.owner, row):
            owners = encode_owners({*list_former_owners(dict(saved.documents)), row.owner}, saved.owner)
            saved = replace(saved, documents=tuple((dict(saved.documents) | {OWNERS: owners}).items()))
        elif row is not None:
            self.require_owner(row, saved.name, saved.owner)
        if row is not None:
            self._note_left_out(row, saved)
        if self.may_configure(row):
            policy = replace(saved.policy, profile=self._fit_profile(saved.policy, f"bucket {name}"))
            if self._view.user(saved.owner) is None and not owner_known:
                self.notes.append(f"user {saved.owner}, the owner of bucket {name}, is created without access keys")
                yield CreateUser(name=saved.owner)
            elif self._is_namesake(saved.owner):
                saved = self._pass_to_admin(saved, name)
            yield CreateBucket(
                name=name,
                owner=row.owner if row else saved.owner,
                without_grant=row is None and self._is_created_only(saved),
                profile=policy.profile,
                at_rest=saved.at_rest,
                sealed_key=self._source.keys.new_bucket_key(name),
                tier=policy.tier,
                criticality=policy.criticality,
                allow_fallback=policy.allow_fallback,
            )
            yield from self._restore_documents(name, saved, (OWNER_GRANT, OWNERS))
            if saved.quota != NO_QUOTA:
                yield SetQuota(holder=Holder.BUCKET, name=name, quota=saved.quota)
            yield from self._restore_bucket_settings(name, saved.settings)
        if LIFECYCLE in self._view.documents(name):
            self.notes.append(f"the lifecycle rules of bucket {name} use the original dates of the restored objects")
        kinds = self._select_document_kinds(
            name, dict(saved.documents), new=self.may_configure(row), renamed=name != saved.name
        )
        yield from self._restore_documents(name, saved, kinds)

    def _note_left_out(self, row: BucketRow, saved: SavedBucket) -> None:
        """Names the saved settings that a bucket does not get, because it exists already with other ones."""
        if self._source.was_running(row.created):
            return
        present, stored = self._view.documents(row.name), self._view.topology()
        is_configured = self.may_configure(row)
        left_out = [
            kind
            for kind, document in saved.documents
            if kind not in {OWNERS, OWNER_GRANT, SEEDED}
            and present.get(kind) != document
            and (kind in present or not (self._spec.connect if kind in ACTING else is_configured))
        ]
        if saved.at_rest != row.at_rest:
            left_out.append("encryption and compression")
        if saved.policy != row.policy:
            left_out.append("redundancy")
        if not is_configured:
            if saved.quota not in {NO_QUOTA, self._view.quota(Holder.BUCKET, row.name)}:
                left_out.append("quota")
            suffix = Scope(bucket=row.name).suffix(Level.BUCKET)
            left_out += (key for key, value in saved.settings if stored.setting(key + suffix) != value)
        if left_out:
            self.notes.append(
                f"bucket {row.name} exists already, so these saved settings are LEFT OUT: {', '.join(left_out)}"
            )

    def _restore_documents(self, name: str, saved: SavedBucket, kinds: Iterable[str]) -> Iterator[ControlCommand]:
        documents, present = dict(saved.documents), self._view.documents(name)
        if CLASSIFICATION in documents and not self._spec.accounts:
            documents[CLASSIFICATION] = _limit_to_bucket(documents[CLASSIFICATION])
        for kind in kinds:
            # A bucket inherits the classes of its name and a plain object lock. What was saved adds to those.
            inherited = kind == CLASSIFICATION or (kind == OBJECT_LOCK and present.get(kind) == ENABLED)
            if kind in documents and (kind not in present or (inherited and present[kind] != documents[kind])):
                document = documents[kind]
                if kind in {POLICY, ACL}:
                    document = remove_grants(kind, document, self._is_namesake)
                if document != documents[kind]:
                    self.notes.append(f"the {kind} of bucket {name} grants nothing to users and roles created later")
                yield SetBucketDocument(bucket=name, kind=kind, document=document, fenced=kind in FENCED)

    def _pass_to_admin(self, saved: SavedBucket, name: str) -> SavedBucket:
        """Adds the document that changes the bucket's owner. Raises SafetyRefused if that is impossible."""
        admins, documents = self._view.list_admin_users(), dict(saved.documents)
        if not admins:
            message = f"bucket {name} would go to a later user named {saved.owner}"
            raise SafetyRefused("restore.other_owner", message, hint="create a bucket, and name it with --to-bucket")
        self.notes.append(
            f"bucket {name} goes to {admins[0]}, because {saved.owner} is now another user: see `dwctl bucket set`"
        )
        documents[OWNERS] = encode_owners({*list_former_owners(documents), saved.owner}, admins[0])
        return replace(saved, documents=tuple(documents.items()))

    def _is_namesake(self, name: str) -> bool:
        """Returns whether a later user or role would gain from the name. An administrator has all access anyway."""
        return self._is_newer(name) and not ((user := self._view.user(name)) and user.admin)

    def _is_newer(self, name: str) -> bool:
        """Returns whether this cluster has given the name to another user or role since the recovery point."""
        if name.startswith(ROLE):
            created = int(self._view.iam_attributes(Entity.ROLE, name.removeprefix(ROLE)).get(CREATED, 0))
        else:
            created = read_generation(self._view, name)
        saved = self._source.view
        return saved.manifest.cluster == self._dr.cluster and created > stamp_ms(saved.stamp)

    def require_owner(self, row: BucketRow, origin: str, owner: str) -> None:
        """Raises SafetyRefused if the bucket's name now belongs to a user other than `owner`.

        An existing bucket that the operator chose as a different destination may have any owner. So may one that an
        admin has passed on from `owner`.
        """
        if not self._view.has_owned(owner, row) and (row.name == origin or self.may_configure(row)):
            message = f"bucket {row.name} now belongs to another user, {row.owner}"
            raise SafetyRefused("restore.other_owner", message, hint="restore it under another name with --to-bucket")
        has_same_names = (row.name, row.owner) == (origin, owner) and OWNERS not in self._view.documents(row.name)
        if has_same_names and not self.may_configure(row) and self._is_namesake(owner):
            message = f"bucket {row.name} now belongs to a later user named {owner}"
            hint = f"pass --to-bucket, or first run `dwctl bucket set {row.name} --owner USER` with another user"
            raise SafetyRefused("restore.other_owner", message, hint=hint)

    def may_configure(self, row: BucketRow | UserRow | AccessKeyRow | NamedKeyRow | None) -> bool:
        """Returns whether the restore may still create or configure this bucket, user or key.

        That is true if it is missing (None), or was created during a restore attempt, which may have left it
        incomplete. It is also true of a bucket that a restore created without its settings.
        """
        if isinstance(row, BucketRow) and self._source.was_made_without_settings(row):
            return True
        return row is None or self._source.was_running(row.created)

    def _select_document_kinds(
        self, name: str, documents: Mapping[str, bytes], *, new: bool, renamed: bool
    ) -> Iterator[str]:
        if new:
            if self._source.view.manifest.cluster == self._dr.cluster:
                yield REPLICATION  # first, since it may say that the objects must stay in some regions
            elif REPLICATION in documents:
                self.notes.append(
                    f"bucket {name} is restored without its replication settings, which refer to other regions"
                )
            yield from (*_FIRST, *sorted(documents.keys() - _SPECIAL - {OWNERS, OWNER_GRANT}))
            if self._policies_differ and POLICY in documents:
                self.notes.append(
                    f"bucket {name} is restored without its access rules, since only one store stands in for MinIO"
                )
            elif not renamed:
                yield from (BLOCK,) if self._spec.drill else _ACCESS
            elif documents.keys() & _ACCESS:
                self.notes.append(
                    f"only the owner can access bucket {name}: the backed-up access rules refer to another bucket"
                )
        if self._spec.connect:
            yield from ACTING
        elif new and (held := [kind for kind in ACTING if kind in documents]):
            self.notes.append(f"the {', '.join(held)} configuration of bucket {name} is restored only with --connect")

    def _is_created_only(self, saved: SavedBucket) -> bool:
        has_grants = self._dr.meta.version(CONTROL_GROUP) >= gates.OWNER_GRANTS
        return has_grants and is_created_only(saved.owner, dict(saved.documents))

    def _fit_profile(self, policy: Policy, what: str) -> str:
        """Returns the policy's redundancy profile, or the `auto` profile if this cluster has too few devices."""
        if policy.profile not in {"", AUTO} and not self._can_store(policy):
            self.notes.append(f"{what} falls back to profile {AUTO}: {policy.profile} does not fit this cluster")
            return AUTO
        return policy.profile

    def _restore_settings(self, control: SavedControl) -> Iterator[ControlCommand]:
        edits, classes = [], {setting.name for setting in CLASS_PLACES.values()}
        for name, value in self._filter_restorable(control.settings):
            if (name in classes or _is_node_setting(name)) and self._view.topology().setting(name):
                continue  # this cluster's clients may rely on its own value, such as a newer certificate
            if name == CERTIFICATE_ID and (cause := self._explain_unusable_certificate(control, value)):
                self.notes.append(f"{name} is LEFT OUT, because {cause}; run `dwctl certificate set`")
            elif name in classes and is_remote_tier(value):
                self.notes.append(
                    f"{name} falls back to this cluster's devices: its remote tier belongs to the original cluster"
                )
            elif name in classes or name == DEFAULT_PROFILE.name:
                edits.append(SettingEdit(key=name, value=self._fit_profile(Policy(profile=value), name)))
            else:
                edits.append(SettingEdit(key=name, value=value))
        yield from self._plan_settings_change(edits)

    def _explain_unusable_certificate(self, control: SavedControl, name: str) -> str:
        bodies = {record.path: record.body for record in control.records.records} if control.records else {}
        saved = S3_CERTIFICATES.decode(Stored(values=split_values(bodies.get(S3_CERTIFICATES.build_path(name), b""))))
        if saved is None:
            return "the backup has no such certificate"
        return explain_invalid_period(load_certificate(saved.chain.encode()), self._dr.clock.unix_ms())

    def _restore_bucket_settings(self, name: str, settings: Iterable[tuple[str, str]]) -> Iterator[ControlCommand]:
        suffix = Scope(bucket=name).suffix(Level.BUCKET)
        yield from self._plan_settings_change(
            [SettingEdit(key=key + suffix, value=value) for key, value in self._filter_restorable(settings)]
        )

    def _filter_restorable(self, settings: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
        """Yields the settings, except those that would disable a compliance framework.

        A recovery drill enables no framework either, because the framework would reject the drill's own requests. For
        the same reason, it keeps its own node settings.
        """
        for name, value in settings:
            if self._spec.drill and _is_node_setting(name):
                continue
            if name not in FRAMEWORKS or (SWITCH.parse(value) and not self._spec.drill):
                yield name, value

    def _plan_settings_change(self, edits: list[SettingEdit]) -> Iterator[ControlCommand]:
        if edits:
            yield ChangeSettings(edits=tuple(edits), by="restore", reason=f"restored from repository {self._spec.repo}")

    def _restore_user(self, user: SavedUser) -> Iterator[ControlCommand]:
        row = self._view.user(user.name)
        if self._exists_with_different_permissions(user):
            self.notes.append(
                f"user {user.name} has different permissions in this cluster, so its access keys are not restored"
            )
            return
        lacking = self._iam.find_missing_reference(dict(user.iam))
        if self.may_configure(row):
            yield CreateUser(name=user.name, admin=user.admin)
            if lacking or user.standing is not Standing.ENABLED:
                yield SetUserState(name=user.name, standing=Standing.DISABLED)
        if user.quota != NO_QUOTA and self._view.quota(Holder.USER, user.name) == NO_QUOTA:
            yield SetQuota(holder=Holder.USER, name=user.name, quota=user.quota)
        if lacking:
            self.notes.append(f"user {user.name} is disabled, without keys or policies: its {lacking} is not restored")
            return
        if user.iam and (self.may_configure(row) or self._is_first_admin(row)):
            yield ChangeIam(edits=(build_edit(Entity.USER, user.name, dict(user.iam)),))
        yield from self._restore_keys(user)

    def _restore_keys(self, user: SavedUser) -> Iterator[ControlCommand]:
        ring = self._dr.ring.for_purpose(access_keys.PURPOSE)
        for key in user.keys:
            if self.may_configure(row := self._view.access_key(key.access_key).key):
                sealed = ring.seal(key.secret, context=access_keys.secret_context(key.access_key))
                if revoked := is_revoked(self._view, self._dr.ring, key.access_key, key.secret.decode()):
                    self.notes.append(f"access key {key.access_key} is restored disabled, because it was revoked")
                disabled = revoked or key.standing is not Standing.ENABLED
                create = CreateAccessKey(
                    access_key=key.access_key, user=user.name, sealed_secret=sealed, disabled=disabled
                )
                limits = build_edit(Entity.KEY, key.access_key, dict(key.iam))
                yield ChangeIam(edits=(limits,), key=create) if key.iam else create
                if disabled and row and row.standing is Standing.ENABLED:
                    yield SetAccessKeyState(access_key=key.access_key, standing=Standing.DISABLED)

    def _restore_tokens(self, control: SavedControl) -> Iterator[ControlCommand]:
        restored = (
            user
            for user in control.users
            if not self._exists_with_different_permissions(user)
            and not self._iam.find_missing_reference(dict(user.iam))
        )
        users = {"", *(user.name for user in restored)}
        for row in (token for token in control.tokens if not token.created_by.startswith(SINGLE_SIGN_ON)):
            if row.user in users and row.expires_unix_ms > self._dr.clock.unix_ms() + TOKEN_LEFT_MS_MIN:
                yield CreateApiToken(
                    token=row.token,
                    name=row.name,
                    role=row.role,
                    user=row.user,
                    scopes=row.scopes,
                    digest=row.digest,
                    expires_unix_ms=row.expires_unix_ms,
                    created_by=row.created_by,
                )

    def _exists_with_different_permissions(self, user: SavedUser) -> bool:
        row = self._view.user(user.name)
        if row is None or self.may_configure(row):
            return False
        own = self._view.iam_attributes(Entity.USER, user.name)
        saved = dict(user.iam)
        # Release 1.5 gave a user no generation, and neither does a restore that only creates a bucket's owner.
        own, saved = ({GENERATION: FIRST_GENERATION, **attributes} for attributes in (own, saved))
        attributes_differ = own != saved and not self._is_first_admin(row)
        return attributes_differ or (row.admin, row.standing) != (user.admin, user.standing)

    def _is_first_admin(self, row: UserRow | None) -> bool:
        """Returns whether `dwd init --from-backup` created this user, so that it stands for the saved one."""
        if row is None or not row.admin or self._view.iam_attributes(Entity.USER, row.name):
            return False
        return self._view.has_records(PENDING_RESTORES)


def build_set_remote(dr: DrContext, saved: SavedRemote) -> SetRemote:
    """Returns the command that registers a saved remote, with its credentials encrypted for this cluster."""
    row, ring = saved.row, dr.ring.for_purpose(remote_keys.PURPOSE)
    return SetRemote(
        name=row.name,
        endpoint=row.endpoint,
        region=row.region,
        virtual_host=row.virtual_host,
        authority=row.authority,
        source=row.source,
        profile=row.profile,
        access_key=row.access_key,
        sealed_keys=saved.keys and ring.seal(saved.keys, context=remote_keys.remote_key_context(row.name)),
        changed_by=row.changed_by,
    )


def _limit_to_bucket(document: bytes) -> bytes:
    """Limits the cluster-wide legal holds and retention rules in a bucket's saved data classification to that bucket.

    Those rules may have ended since the backup, so they must not spread to other buckets again.
    """
    saved = decode_classification(document)
    holds = tuple(replace(rule, everywhere=False) for rule in saved.holds)
    retentions = tuple(replace(rule, everywhere=False) for rule in saved.retentions)
    return encode_classification(replace(saved, holds=holds, retentions=retentions))


def _is_node_setting(name: str) -> bool:
    return name in CATALOGUE and CATALOGUE[name].is_in_node_file
