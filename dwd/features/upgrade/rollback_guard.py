"""Prevents a rollback from leaving data that the earlier release would misread or never clean up."""

from __future__ import annotations

from collections.abc import AsyncIterator

from dwd.api.admin.single_sign_on import SECRET_VERSION
from dwd.base.errors import SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import first_few
from dwd.features.audit.recording.bootstrap import KEY_KIND, BootstrapState
from dwd.features.audit.retention.archive import VAULT_KIND, ArchiveState
from dwd.features.backup.capture import deleted_buckets
from dwd.features.backup.context import DrContext
from dwd.features.backup.restore import attempts
from dwd.features.upgrade.ports import Downgrader
from dwd.meta.core.audit.commands import RENEWAL_VERSION
from dwd.meta.core.control.api_tokens import SIGN_ON_RECORDS
from dwd.meta.core.control.iam.entities import VERSION as IAM_VERSION
from dwd.meta.core.control.queries import ListNamedKeys
from dwd.meta.core.migrations.commands import IRREVERSIBLE
from dwd.meta.jobs.kinds import RunningJob
from dwd.net.keys import vault
from dwd.objects.access.document import names_sessions
from dwd.objects.access.policy import EXTENDED_VERSION
from dwd.objects.access.stored_format import POLICY
from dwd.objects.deleted_keys import KIND as DELETED_KEYS
from dwd.objects.iam.stored_policies import read_stored_policies
from dwd.objects.revoked_links import REVOKED_LINKS


@frozen(kw_only=False)
class RollbackGuard:
    """Wraps the rollback of migrations with these checks and cleanups."""

    migrations: Downgrader
    dr: DrContext

    async def way_back(self, version: int) -> tuple[str, ...]:
        lines = await self.migrations.way_back(version)
        if version < IAM_VERSION and (entities := self._of_iam()):
            message = f"earlier releases would ignore the access settings of {first_few(entities)}"
            hint = "delete the policies, groups, roles, providers and limited or imported keys, and reset the users"
            raise SafetyRefused(IRREVERSIBLE, message, hint=hint)
        if version < EXTENDED_VERSION and (holders := await self._list_extended_policies()):
            message = f"earlier releases cannot read the policy document of {first_few(holders)}"
            hint = "remove other services and s3:LocationConstraint from these policies, and replace these keys"
            raise SafetyRefused(IRREVERSIBLE, message, hint=hint)
        if version < vault.VERSION and (keys := await self._keys_in_vault()):
            message = f"earlier releases cannot read the objects of named keys in Vault: {first_few(keys)}"
            raise SafetyRefused(IRREVERSIBLE, message, hint="stay on this release")
        if version < vault.AUTH_MOUNT_VERSION and (keys := self._list_keys_with_auth_mount()):
            message = f"earlier releases cannot log in to Vault for the named keys {first_few(keys)}"
            raise SafetyRefused(IRREVERSIBLE, message, hint="run `dwctl keyring vault` without --auth-mount")
        if version < SECRET_VERSION and (providers := self._list_providers_with_secret()):
            message = f"earlier releases cannot sign operators in with the client secret of {first_few(providers)}"
            hint = "run `dwctl oidc sign-on` with a client that needs no secret, or turn single sign-on off"
            raise SafetyRefused(IRREVERSIBLE, message, hint=hint)
        if version >= RENEWAL_VERSION:
            return lines
        if barred := [why async for why in self._unreadable()]:
            message = f"{'; '.join(barred)}, which earlier releases cannot read"
            hint = "stay on this release, or restore a backup from before the upgrade into a new cluster"
            raise SafetyRefused(IRREVERSIBLE, message, hint=hint)
        revoked = self.dr.meta.view.has_records(REVOKED_LINKS)
        return (*lines, "revoked shared links become valid again until they expire") if revoked else lines

    async def go_back(self, job: RunningJob, version: int) -> None:
        await self.way_back(version)
        if version < attempts.VERSION <= self.dr.meta.version(CONTROL_GROUP):
            await attempts.end_all(self.dr)
        await self.migrations.go_back(job, version)
        if version < deleted_buckets.VERSION and self.dr.meta.view.has_records(DELETED_KEYS):
            await deleted_buckets.deleted_keys(self.dr).records.trim(0)

    async def _keys_in_vault(self) -> list[str]:
        found = await self.dr.meta.read(ListNamedKeys(), deadline=self.dr.deadline())
        return [row.name for row in found.keys if vault.is_in_vault(row.sealed_key)]

    async def _list_extended_policies(self) -> list[str]:
        stored = read_stored_policies(self.dr.meta.view)
        return [f"{kind} {name}" async for kind, name, policy in stored if policy.is_extended]

    def _list_keys_with_auth_mount(self) -> list[str]:
        return [
            name
            for name, row in self.dr.meta.view.named_keys().items()
            if vault.is_in_vault(row.sealed_key)
            and vault.open_vault_key(self.dr.ring, name, row.sealed_key).transit.auth_mount != vault.AUTH_MOUNT
        ]

    def _list_providers_with_secret(self) -> list[str]:
        folder = f"{SIGN_ON_RECORDS}/"
        return [row.path.removeprefix(folder) for row in self.dr.meta.view.records(folder) if row.sealed]

    def _of_iam(self) -> list[str]:
        view = self.dr.meta.view
        policies = {name: view.documents(name).get(POLICY) for name in view.buckets_with(POLICY)}
        return view.iam_entities() + [f"bucket {name}" for name, one in policies.items() if one and names_sessions(one)]

    async def _unreadable(self) -> AsyncIterator[str]:
        async for key in self.dr.records(KEY_KIND, BootstrapState).each():
            if key.value.former:
                yield "the audit log has a rotated key"
        async for archive in self.dr.records(VAULT_KIND, ArchiveState).each():
            if archive.value.branches:
                yield "the audit log archive has a new directory after a recovery or restart"
