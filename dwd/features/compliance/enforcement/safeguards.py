"""Refuses changes that would remove a protection, or let data leave a bucket under a compliance framework."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from dwd.base.errors import PermissionDenied
from dwd.base.formats.compliance import CheckId
from dwd.features.audit.recording.hook.jobs import job_accesses
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.context import DrContext
from dwd.features.backup.schedules import schedules
from dwd.features.compliance.enforcement.core.grants import Need
from dwd.features.compliance.enforcement.core.switches import Guard, Switches, describe_scope, refusal
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.enforcement.guards import get_enabled_frameworks
from dwd.features.drills.watch import SCHEDULES
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.rows import BucketRow, Encryption
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.objects.access.public import ALL_BLOCKED
from dwd.objects.access.stored_format import read_public_access_block

OUTLETS = {"logging": "PutBucketLogging", "notification": "PutBucketNotificationConfiguration"}
"""The bucket configurations that disclose object names, each with the S3 operation that sets it."""

_DISPOSAL_DELETES = 1
"""The index of a disposal job's delete step. Later steps touch no object."""
_Rule = Callable[[Request, Switches], None]


class Safeguards:
    """Checks administrative changes against this node's copy of the cluster state. Raises PermissionDenied."""

    def __init__(self, dr: DrContext, access: GrantStore) -> None:
        self._view, self._access = dr.meta.view, access
        self._policies, self._schedules = policies(dr), schedules(dr)
        self._rules: Mapping[str, _Rule] = {
            "Admin/CreateBucket": _forbid_plaintext,
            "Backups/RemoveBackupPolicy": self._protect_last_policy,
            "Browsing/ShareObject": _forbid_share_links,
            "BucketConfiguration/SetBucketPolicy": self._forbid_public_access,
            "ClusterFile/SetBucketSetting": self._check_bucket_setting,
            "Conflicts/ResolveConflict": _forbid_merge_hooks,
            "Conflicts/SetConflictStrategy": _forbid_merge_hooks,
            "DeleteBucketEncryption": _forbid_plaintext,
            "DeletePublicAccessBlock": self._forbid_public_access,
            "Drills/ScheduleDrill": self._protect_last_drill,
            "Jobs/PlanJob": self._check_job,  # a plan counts the keys under any prefix, and so could spell them out
            "Jobs/StartJob": self._check_job,
            "Keys/SetBucketAtRest": _forbid_plaintext,
            "PutPublicAccessBlock": self._forbid_public_access,
            **dict.fromkeys(OUTLETS.values(), self._forbid_name_leaks),
        }

    def check(self, request: Request, switches: Switches) -> None:
        if rule := self._rules.get(request.action):
            rule(request, switches)

    def check_copy_target(self, source: str, target: str, switches: Switches) -> None:
        """Refuses a copy that would move data out of a framework's protection.

        If a framework restricts egress from the source bucket, it must also be enabled for the target bucket.
        """
        for scope in switches.scopes_requiring(CheckId.EGRESS):
            if scope.bucket in {"", source} and scope.framework not in switches.frameworks(target):
                hint = (
                    f"enable the framework on the target first: `dwctl compliance enable {scope.framework} "
                    f"--bucket {target[:64]}`"
                )
                raise refusal(
                    CheckId.EGRESS, scope.framework, f"the framework protects {source}, but not the target", hint=hint
                )

    def iter_backup_policies(self, bucket: str) -> Iterator[tuple[str, str]]:
        """Yields (name, repository) for each backup policy that covers the whole bucket.

        If `bucket` is empty, it yields the policies that cover the whole cluster.
        """
        for policy in self._policies.read_local(self._view):
            if policy.value.scope.bucket in {"", bucket} and not policy.value.scope.prefix:
                yield policy.name, policy.value.repo

    def list_scheduled_drills(self) -> list[str]:
        """Returns the names of the disaster recovery drills that run on a schedule."""
        return [entry.name.removeprefix(SCHEDULES) for entry in self._schedules.read_local(self._view, SCHEDULES)]

    def describe_missing_grant(self, job: JobRow) -> str:
        """Describes the grant that a job must wait for, because the person who started the job no longer has it.

        Returns an empty string if the job may continue.
        """
        kind, _, name = job.asked_by.partition("/")
        if kind not in {"operator", "token"} or (job.kind == "class.dispose" and job.step > _DISPOSAL_DELETES):
            return ""
        starter = Request(door=Interface.GRPC, who=job.asked_by, credential=name)
        try:
            for access in job_accesses(job.kind, {argument.name: argument.value for argument in job.arguments}):
                self._require_grant(starter, *access, get_enabled_frameworks(self._view))
        except PermissionDenied as error:
            return f"a grant for {job.asked_by}, who started the job: {error.message}"
        return ""

    def _check_job(self, request: Request, switches: Switches) -> None:
        message: Any = request.message
        arguments = dict(message.arguments)
        source = target = ""
        accesses = job_accesses(message.kind, arguments)
        if message.kind == "bucket.copy":
            self._require_grant(request, *next(accesses), switches)
            source, target = (arguments.get(end, "").partition("/")[0] for end in ("from", "to"))
        elif message.kind == "backup.restore":
            source = arguments.get("bucket", "")
            target = arguments.get("to_bucket") or source
        elif message.kind == "bucket.mirror" and arguments.get("outward", "no") != "no":
            if framework := switches.checks_for(arguments.get("here", "")).get(CheckId.EGRESS):
                what = "a bucket mirror would copy objects to a server that this cluster cannot protect"
                raise refusal(CheckId.EGRESS, framework, what, hint="back up the bucket instead; backups are encrypted")
        elif message.kind in {"bucket.mirror", "bucket.import"}:
            target = arguments.get("here", "")
        if source:
            self.check_copy_target(source, target, switches)
        require_encrypted(self._view.bucket(target[:64]), switches.checks_for(target))
        for access in accesses:
            self._require_grant(request, *access, switches)

    def _require_grant(self, request: Request, effect: Effect, bucket: str, prefix: str, switches: Switches) -> None:
        if bucket and CheckId.PURPOSE in (guard := switches.checks_for(bucket)):
            holder = self._access.require_person(request, guard[CheckId.UNIQUE_USER])
            need = Need(holder.person, bucket[:64], effect, prefix, holder.purpose or "")
            request.purpose = self._access.grant_for(need).purpose.value

    def _check_bucket_setting(self, request: Request, switches: Switches) -> None:
        """Applies the rule of the S3 operation that changes the same setting."""
        message: Any = request.message
        if action := OUTLETS.get(message.name.removesuffix("s")):
            self._forbid_name_leaks(replace(request, action=action), switches)
        elif message.name == "block_public_access" and message.content != '{"block_public_access":true}':
            self._forbid_public_access(request, switches)

    def _forbid_public_access(self, request: Request, switches: Switches) -> None:
        """Refuses to lift a complete public access block. An incomplete one may be changed, so it can be fixed."""
        framework = switches.checks_for(request.bucket).get(CheckId.EGRESS)
        lifts = getattr(request.message, "allow_public", True)
        if framework and lifts and read_public_access_block(self._view.documents(request.bucket)) == ALL_BLOCKED:
            what, hint = "public access must stay blocked", "list each user in the bucket policy instead"
            raise refusal(CheckId.EGRESS, framework, what, hint=hint)

    def _forbid_name_leaks(self, request: Request, switches: Switches) -> None:
        """Refuses to set up access logs or notifications, because they expose object names.

        S3 uses the same operation to set and to remove each configuration. The operation is therefore allowed if the
        bucket already has that configuration.
        """
        framework, documents = (
            switches.checks_for(request.bucket).get(CheckId.EGRESS),
            self._view.documents(request.bucket),
        )
        if framework and not any(documents.get(kind) for kind, action in OUTLETS.items() if action == request.action):
            what = "access logs and notifications would expose object names"
            raise refusal(CheckId.EGRESS, framework, what, hint="use `dwctl audit query` instead")

    def _protect_last_policy(self, request: Request, switches: Switches) -> None:
        message: Any = request.message
        for scope in switches.scopes_requiring(CheckId.BACKUPS):
            if _is_only_entry(request, message.name, [name for name, _ in self.iter_backup_policies(scope.bucket)]):
                what = f"{message.name} is the last backup policy that covers {describe_scope(scope)}"
                raise refusal(CheckId.BACKUPS, scope.framework, what, hint="create another policy first")

    def _protect_last_drill(self, request: Request, switches: Switches) -> None:
        message: Any = request.message
        framework = switches.anywhere.get(CheckId.DRILLS)
        if framework and not message.cron and _is_only_entry(request, message.scenario, self.list_scheduled_drills()):
            what = f"{message.scenario} is the last scheduled drill"
            raise refusal(CheckId.DRILLS, framework, what, hint="schedule another drill first")


def require_encrypted(row: BucketRow | None, guard: Guard) -> None:
    """Raises PermissionDenied if a framework requires encryption and the bucket has it turned off."""
    if row is not None and row.at_rest.encryption is Encryption.OFF and CheckId.ENCRYPTION in guard:
        what = f"writes to {row.name} are not allowed because its encryption is off"
        raise refusal(CheckId.ENCRYPTION, guard[CheckId.ENCRYPTION], what, hint=format_encryption_hint(row.name))


def format_encryption_hint(bucket: str) -> str:
    return f"run `dwctl bucket set {bucket} --encryption on`"


def _is_only_entry(request: Request, name: str, names: list[str]) -> bool:
    """Returns whether `name` is the only entry in `names`.

    For a self-test, other entries are ignored. Otherwise a cluster with two policies or drills could never test the
    refusal.
    """
    return name in names and (len(names) == 1 or request.canary)


def _forbid_plaintext(request: Request, switches: Switches) -> None:
    """Refuses to turn encryption off, or to reset it to the cluster's default, which may be off."""
    framework = switches.checks_for(request.bucket).get(CheckId.ENCRYPTION)
    if framework and getattr(request.message, "encryption", "off") not in {"", "on"}:
        raise refusal(
            CheckId.ENCRYPTION,
            framework,
            "encryption must stay on",
            hint="keep encryption on; you can specify another key",
        )


def _forbid_merge_hooks(request: Request, switches: Switches) -> None:
    message: Any = request.message
    framework = switches.checks_for(request.bucket).get(CheckId.EGRESS)
    if framework and (message.hook or getattr(message, "keep", "") == "merged"):
        what, hint = "a webhook would receive the objects that it merges", "keep one version, or both"
        raise refusal(CheckId.EGRESS, framework, what, hint=hint)


def _forbid_share_links(request: Request, switches: Switches) -> None:
    if framework := switches.checks_for(request.bucket).get(CheckId.EGRESS):
        what, hint = (
            "share links are not allowed, because anyone can use them",
            "give the person their own key and grant",
        )
        raise refusal(CheckId.EGRESS, framework, what, hint=hint)
