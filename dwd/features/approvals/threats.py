"""Decides which calls, jobs and changes remove protection.

Every method that changes something, every kind of job and every setting is listed here or in `declarations`.
Jobs that the cluster starts itself are not calls. They follow policies, and weakening a policy is a call.

Settings and bucket documents are judged where they are committed, because many calls lead there.
"""

import inspect
import re
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import replace
from math import inf
from operator import gt, lt
from typing import Any

from dwd.api.admin import remotes
from dwd.api.admin.job_access import require_job_permission
from dwd.api.admin.operators import get_operator_state, parse_role
from dwd.api.admin.rpc.remotes import decode_remote_spec
from dwd.api.admin.settings.changes import parse_edit
from dwd.api.plugins import registry
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import Conflict, Corrupt, SafetyRefused
from dwd.base.ids import parse_job_name
from dwd.base.job_arguments import normalize_choices
from dwd.base.regions import Region
from dwd.base.replication import Replication, decode_replication
from dwd.base.settings.proposal import Proposal
from dwd.base.units import counted
from dwd.base.versions import LockMode
from dwd.features.alerting.core.matchers import all_match
from dwd.features.alerting.core.typed_matchers import parse_alert_matchers
from dwd.features.alerting.engine.core.overrides import rule_named
from dwd.features.alerting.wiring import alert_service
from dwd.features.approvals.alerts import REMOVED, RULES
from dwd.features.approvals.core.operation import Threat, Treatment
from dwd.features.approvals.declarations import HARMLESS_DOCUMENTS, find_declared_treatment
from dwd.features.approvals.signals import LABELS
from dwd.features.approvals.trash import list_shortened_periods
from dwd.features.context import FeatureContext
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, VERSIONING
from dwd.net.keys import vault
from dwd.net.middleware.guard import Change, DocumentChange
from dwd.net.middleware.request import Request
from dwd.objects.core.lifecycle_rules import LIFECYCLE, decode_rules
from dwd.objects.core.object_lock import LockRule, decode_rule
from dwd.regions.approval_delay import DELAY, read_delay_seconds

BYPASS, URGENT = Treatment.BYPASS, Treatment.URGENT
_ALERT_WORKERS = ("alerting.", "approvals.", "metrics.history")
_BACKUP_WORKERS = ("backup.", "dr.schedule")
_BACKUP_JOBS = ("backup.run", "backup.lock", "backup.verify")
_CHECKING_WORKERS = (
    "audit.",
    "blocks.repair",
    "blocks.scrub",
    "blocks.walk",
    "geo.",
    "meta.checkpoint",
    "siem.",
    "trash.",
)
_RECOVERY_RULES = ("Backup", "BucketEmptied", "MetadataCopy", "Trash")
"""How the names of the alert rules begin which report that data may not be recoverable."""
_SILENT_ANSWERS = ("off", "note")
_ONE_NODE_MODES = ("off", "auto", "on")
_SIGNATURE_V2_MODES = ("false", "auto", "true")
_GOALS = ("none", "device", "node", "rack", "zone")

Assessor = Callable[[FeatureContext, Any], Awaitable[Threat | None] | Threat | None]

SETTINGS: Mapping[str, Callable[[Any, Any], bool]] = {
    DELAY.name: lambda before, after: (after or 0) < (before or 0),
    "regions.leave_grace": lambda before, after: after < before,
    "lifecycle.day_seconds": lambda before, after: after is not None and (before is None or after < before),
}
"""The settings that protect data, each with a test of whether a change weakens it."""
OPERATING_SETTINGS: Mapping[str, Callable[[Any, Any], bool]] = {
    **dict.fromkeys(("audit.objects", "backup.verify_budget", "objects.default_encryption", "security.monitor"), gt),
    **dict.fromkeys(("blocks.dead_after_seconds", "heal.deadline", "heal.exposure_minutes", "scrub.period"), lt),
    **dict.fromkeys(("security.mass_delete.limit", "security.ransomware.limit"), lt),
    **dict.fromkeys(("heal.pace", "scrub.yearly_budget"), lambda before, after: (after or inf) < (before or inf)),
    **dict.fromkeys(
        ("security.mass_delete.answer", "security.ransomware.answer"),
        lambda before, after: after in _SILENT_ANSWERS and before not in _SILENT_ANSWERS,
    ),
    "blocks.one_node_writes": lambda before, after: _ONE_NODE_MODES.index(after) > _ONE_NODE_MODES.index(before),
    "geo.bandwidth": lambda _, after: after != "unlimited",
    "survival.goal": lambda before, after: _GOALS.index(after) < _GOALS.index(before),
}
"""The same for the settings that an overloaded or damaged cluster may need weakened at once. They never wait."""
NODE_SAFEGUARDS: Mapping[str, Callable[[Any, Any], bool]] = {
    **dict.fromkeys(("s3.customer_keys_over_http", "s3.public_metrics", "s3.uploads_without_hash"), lt),
    **dict.fromkeys(("console.users", "raft.lease_reads", "tls.s3_plain_too"), lt),
    **dict.fromkeys(("identity.certificate_minutes", "identity.operator_certificate_minutes"), lt),
    **dict.fromkeys(("console.idle_minutes", "postgres.idle_minutes", "s3.bucket_log_seconds"), lt),
    **dict.fromkeys(("blocks.layout_retire_seconds", "gc.orphan_grace_seconds", "s3.proxy_protocol"), gt),
    "s3.signature_v2": lambda before, after: (
        _SIGNATURE_V2_MODES.index(after.value) > _SIGNATURE_V2_MODES.index(before.value)
    ),
    "s3.trusted_proxies": lambda before, after: any(
        not any(new.version == old.version and new.subnet_of(old) for old in before) for new in after
    ),
    "tls.s3_certificate_id": lambda _, after: not after,
}
"""The same for the node settings that guard access or data. They wait and alert only while a delay is set."""


async def assess(context: FeatureContext, request: Request, change: Change | None) -> Threat | None:
    """Returns the threat of a change, or else of the request's admin call. Raises if the call is not allowed at all."""
    message: Any = request.message
    if isinstance(change, Proposal):
        return await _assess_settings(context, change)
    if isinstance(change, DocumentChange):
        return assess_document(change)
    if change is not None:
        before, after = decode_replication(change.before), decode_replication(change.after)
        return _assess_replication(context, change.bucket, before, after)
    if request.action == "Jobs/StartJob" and message.kind in JOBS:
        require_job_permission(parse_role(request.role), message.kind, message.arguments)
        return assess_job(message.kind, message.arguments, force=message.force)
    if request.action not in METHODS:
        return _assess_by_declaration(request)
    threat = METHODS[request.action](context, message)
    return await threat if inspect.isawaitable(threat) else threat


def _assess_by_declaration(request: Request) -> Threat | None:
    """Judges a call or job without an assessor. Its arguments may hold secrets, so only its target is shown."""
    call: Any = request.message
    if request.action == "Jobs/StartJob" and call.kind in registry.JOBS:
        if (treatment := find_declared_treatment(call.kind)) is None:
            return None
        require_job_permission(parse_role(request.role), call.kind, call.arguments)
        arguments = repr((sorted(call.arguments.items()), call.force)).encode()
        return Threat(f"start a {call.kind} job", request.bucket, treatment, hidden=arguments)
    if PREFIX + request.action in registry.METHODS and (treatment := find_declared_treatment(request.action)):
        return Threat(f"call {request.action}", request.target or request.bucket, treatment, hidden=_encode(call))
    return None


async def predict(context: FeatureContext, request: Request) -> Threat | None:
    """Returns the threat that a call of a cluster file will pose, including one that is judged only at its commit."""
    view = context.meta.view
    message: Any = request.message
    if request.action == "BucketRegions/SetBucketRegions" and message.regions and view.bucket(message.bucket):
        after = Replication(regions=tuple(message.regions))
        return _assess_replication(context, message.bucket, view.replication(message.bucket), after)
    if request.action == "BucketConfiguration/SetBucketConfiguration":
        old = view.documents(message.bucket).get(message.kind, b"")
        new = await (await context.servicer("BucketConfiguration")).encode_document(message)
        return assess_document(DocumentChange(bucket=message.bucket, kind=message.kind, before=old, after=new))
    if request.action == "ClusterSettings/ChangeSettings":
        wishes = (wish for wish in message.wishes if wish.name in CATALOGUE and not (wish.node or wish.region))
        edits = (parse_edit(CATALOGUE[wish.name], wish.value or None, bucket=wish.bucket) for wish in wishes)
        stored = {row.name: row.value for row in view.topology().settings}
        return await _assess_settings(context, Proposal(CATALOGUE, stored, {edit.key: edit.value for edit in edits}))
    return await assess(context, request, None)


def assess_job(kind: str, arguments: Mapping[str, str], *, force: bool) -> Threat | None:
    arguments = {name: value for name, value in normalize_choices(kind, arguments).items() if value}
    threat = JOBS[kind](defaultdict(str, arguments, force="true" if force else ""))
    details = [f"{name}={value!r}" for name, value in sorted(arguments.items()) if name not in {"at", "pace", "rate"}]
    return threat and replace(threat, details=" ".join([*details, "force"] if force else details))


def loses_copies(region: Region, before: Replication, after: Replication) -> bool:
    """Returns whether the region may stop holding some of the bucket's objects."""
    if not before.is_stored_in(region) or after.is_full_replica(region):
        return False
    if before.is_full_replica(region) or not after.is_stored_in(region):
        return True
    kept = [rule for rule in after.rules if rule.region == region.name and rule.enabled]
    return not all(
        any(old.prefix.startswith(new.prefix) and set(new.tags) <= set(old.tags) for new in kept)
        for old in before.rules
        if old.region == region.name and old.enabled
    )


def _assess_replication(context: FeatureContext, bucket: str, before: Replication, after: Replication) -> Threat | None:
    federation = context.meta.view.federation()
    losers = [
        each for each in (federation.charter.members() if federation else ()) if loses_copies(each, before, after)
    ]
    if not losers:
        return None
    filters = (f"{each.name} keeps {after.encode_filters(each)}" for each in losers if after.is_stored_in(each))
    names = ", ".join(each.name for each in losers)
    if all(each.name in after.kept for each in losers):
        return Threat(f"stop replicating bucket {bucket} to {names}", "")
    return Threat(f"drop copies of bucket {bucket} in {names}", "; ".join(filters))


async def _assess_settings(context: FeatureContext, proposal: Proposal) -> Threat | None:
    weakened = dict(_list_weakened_settings(proposal))
    weakened |= dict.fromkeys(await list_shortened_periods(context, proposal), Treatment.DESTRUCTIVE)
    for treatment in (Treatment.DESTRUCTIVE, BYPASS, URGENT):
        if treatment in weakened.values():  # an approval must name every change that waits for it
            changes = sorted(change for change in weakened if weakened[change] in {treatment, BYPASS})
            return Threat(f"set {', '.join(changes)}", treatment=treatment)
    return None


def _list_weakened_settings(proposal: Proposal) -> Iterator[tuple[str, Treatment]]:
    for effect in proposal.effects():
        name, before, after = effect.setting.name, effect.before.value, effect.after.value
        if before != after and (treatment := _judge_setting(name, before, after)):
            scope = f" for bucket {effect.scope.bucket}" if effect.scope.bucket else ""
            yield f"{name} to {effect.setting.kind.show(after)}{scope}", treatment


def _judge_setting(name: str, before: object, after: object) -> Treatment | None:
    if name in SETTINGS:
        return Treatment.DESTRUCTIVE if SETTINGS[name](before, after) else None
    if name in OPERATING_SETTINGS:
        return URGENT if OPERATING_SETTINGS[name](before, after) else None
    if name in NODE_SAFEGUARDS:
        return BYPASS if NODE_SAFEGUARDS[name](before, after) else None
    return find_declared_treatment(name)


async def _assess_upkeep(context: FeatureContext, call: Any) -> Threat | None:
    if call.work == "prune":
        return _threat_if(
            call.cron != "off", Threat(f"schedule pruning of repository {call.name}", _format_fields(call), BYPASS)
        )
    if not await (await context.servicer("Repositories")).is_less_frequent(call):
        return None
    task = f"the {call.work} verification of repository {call.name}"
    return Threat(f"turn off {task}") if call.cron == "off" else Threat(f"run {task} less often", _format_fields(call))


async def _assess_backup_policy(context: FeatureContext, call: Any) -> Threat | None:
    weakened = await (await context.servicer("Backups")).list_weakened_settings(call)
    details = " ".join(f"{name}={getattr(call.settings, name)!r}" for name in weakened)
    return Threat(f"change {', '.join(weakened)} of backup policy {call.name}", details) if weakened else None


async def _assess_channel(context: FeatureContext, call: Any) -> Threat | None:
    if call.replace and (details := await (await context.servicer("AlertChannels")).describe_replacement(call)):
        return Threat(f"replace alert channel {call.name}", details, channels=(call.name,), hidden=_encode(call))
    return None


def _build_muting(context: FeatureContext, what: str, details: str) -> Threat:
    labels = {"rule": REMOVED.name, "severity": "critical"}
    channels = alert_service(context).config().channels
    names = tuple(channel.name for channel in channels if channel.accepts_alert(REMOVED.severity, labels))
    return Threat(what, details, channels=names, isolates=True)


def _assess_silence(context: FeatureContext, call: Any) -> Threat | None:
    rules = alert_service(context).config().rules
    matchers = parse_alert_matchers(call.matchers, rules)
    fixed = [matcher for matcher in matchers if matcher.label not in LABELS]
    details = f"{' '.join(map(str, matchers))} for {call.seconds} s"
    if any(all_match(fixed, {"rule": rule.name, "severity": "critical"}) for rule in RULES):
        return _build_muting(context, "silence the alerts about destructive operations", details)
    by_rule = [matcher for matcher in matchers if matcher.label == "rule"]
    may_match = any(all_match(by_rule, {"rule": name}) for name in rules if name.startswith(_RECOVERY_RULES))
    return _threat_if(
        may_match, Threat("add a silence that may hide alerts about backups or the trash", details, URGENT)
    )


def _assess_rule(context: FeatureContext, call: Any) -> Threat | None:
    mutes = call.disabled or call.for_seconds or call.severity.lower() not in {"", "critical"}
    if not (mutes or call.HasField("threshold")):
        return None
    name, details = rule_named(alert_service(context).config().rules, call.name).name, _format_fields(call)
    if name in {rule.name for rule in RULES}:
        return _build_muting(context, f"weaken alert rule {call.name}", details)
    if name.startswith(_RECOVERY_RULES):
        return (
            Threat(f"disable alert rule {name}")
            if call.disabled
            else Threat(f"tune alert rule {name}", details, BYPASS)
        )
    return _threat_if(call.disabled, Threat(f"disable alert rule {name}", treatment=URGENT))


def _assess_worker(context: FeatureContext, call: Any) -> Threat | None:
    if not (call.paused or call.pace):
        return None
    what, details = f"pause or slow worker {call.name}", _format_fields(call)
    if call.name.startswith(_ALERT_WORKERS):
        return _build_muting(context, what, details)
    if call.name.startswith(_BACKUP_WORKERS):
        return Threat(what, details, Treatment.DESTRUCTIVE if call.paused else BYPASS)
    return _threat_if(call.name.startswith(_CHECKING_WORKERS), Threat(what, details, URGENT))


def _assess_operator(context: FeatureContext, call: Any) -> Threat:
    view, now = context.meta.view, context.clock.unix_ms()
    expired = (row.name for row in view.operators().operators if get_operator_state(row, now) == "expired")
    if read_delay_seconds(view) and call.name in expired:  # the new key would inherit the old one's right to approve
        message = f"an expired operator cannot be replaced while {DELAY.name} is set"
        raise SafetyRefused("approval.expired_operator", message, hint=f"run `dwctl operator revoke {call.name}` first")
    return Threat(f"add operator {call.name}", treatment=URGENT)


def _assess_join(context: FeatureContext, _call: Any) -> None:
    if read_delay_seconds(context.meta.view):
        message = f"the other regions might not enforce this cluster's {DELAY.name}"
        raise SafetyRefused("approval.unsupported", message, hint="turn it off, join, and then set it again")


def _assess_vault_key(context: FeatureContext, call: Any) -> Threat:
    """Whoever runs a key's Vault can destroy the key. New credentials for the same Vault must never wait."""
    row, place = context.meta.view.named_key(call.name), (call.endpoint.removesuffix("/"), call.key)
    moves = row is not None
    if row is not None and vault.is_in_vault(row.sealed_key):
        old = vault.open_vault_key(context.keyring(), call.name, row.sealed_key).transit
        namespace = call.namespace.strip("/") if call.HasField("namespace") else old.namespace
        moves = place != (old.address, f"{old.mount}/{old.key}") or namespace != old.namespace
    if not moves:
        return Threat(f"set the Vault of encryption key {call.name}", treatment=URGENT)
    details = f"{_name_host(call.endpoint)} key={call.key!r} namespace={call.namespace!r}"
    return Threat(f"move encryption key {call.name} to a new place in Vault", details, hidden=call.endpoint.encode())


def _assess_sink(_context: FeatureContext, call: Any) -> Threat | None:
    fields = (f"{name}={getattr(call, name)!r}" for name in ("kind", "index", "security_only", "message_bytes_max"))
    details = " ".join([_name_host(call.endpoint), *fields])
    return _threat_if(call.replace, Threat(f"replace SIEM sink {call.name}", details, BYPASS, hidden=_encode(call)))


async def _assess_job_change(context: FeatureContext, call: Any) -> Threat | None:
    actions = call.DESCRIPTOR.fields_by_name["action"].enum_type.values_by_name
    verb = {actions["JOB_ACTION_PAUSE"].number: "pause", actions["JOB_ACTION_CANCEL"].number: "cancel"}.get(call.action)
    if verb is None:
        return None
    job = await context.jobs.get(parse_job_name(call.job), deadline=context.deadline())
    threat = Threat(f"{verb} {job.kind} job {call.job}", treatment=Treatment.REPORTED)
    return _threat_if(job.kind in _BACKUP_JOBS and not job.is_finished, threat)


async def _assess_remote(context: FeatureContext, call: Any) -> Threat:
    if await remotes.is_redirection(context, decode_remote_spec(call)):
        try:
            await remotes.require_unused_by_features(context, call.name)
        except Conflict:
            return Threat(f"change the address or account of backup remote {call.name}", treatment=Treatment.REPORTED)
    return Threat(f"set the address and keys of remote {call.name}", treatment=URGENT)


def _encode(call: Any) -> bytes:
    return bytes(call.SerializeToString(deterministic=True))


def _name_host(endpoint: str) -> str:
    """Returns the host and port of an address that is not validated yet. Its other parts could hold a secret."""
    return re.split(r"[/?#]", endpoint.split("://", 1)[-1])[0].rpartition("@")[2]


def _format_fields(call: Any) -> str:
    """Formats a message that holds no secret on one line."""
    return " ".join(str(call).split())


def _threat_if(condition: object, threat: Threat) -> Threat | None:
    return threat if condition else None


METHODS: Mapping[str, Assessor] = {
    "Admin/CreateJoinToken": lambda *_: Threat("let a node join, and give it the cluster's keys", treatment=BYPASS),
    "Admin/SetWorker": _assess_worker,
    "AlertChannels/AddAlertChannel": _assess_channel,
    "AlertChannels/RemoveAlertChannel": lambda _, call: Threat(
        f"remove alert channel {call.name}", channels=(call.name,)
    ),
    "Alerts/AddSilence": _assess_silence,
    "Alerts/DropDeliveries": lambda _, call: Threat("drop alert notifications", _format_fields(call), BYPASS),
    "Alerts/RemoveEscalation": lambda _, call: Threat(f"remove escalation policy {call.name}", treatment=BYPASS),
    "Alerts/SetEscalation": lambda _, call: Threat(f"set escalation policy {call.name}", _format_fields(call), BYPASS),
    "Alerts/TuneAlertRule": _assess_rule,
    "Audit/HoldAudit": lambda _, call: _threat_if(not call.reason.strip(), Threat("release the hold on the audit log")),
    "Audit/RemoveAnchor": lambda _, call: Threat(f"remove audit anchor {call.name}"),
    "Audit/RestartAudit": lambda *_: Threat("restart the audit log", treatment=URGENT),
    "Backups/RemoveBackupPolicy": lambda _, call: Threat(f"remove backup policy {call.name}"),
    "Backups/SetBackupPolicy": _assess_backup_policy,
    "Compliance/DisableFramework": lambda _, call: Threat(
        f"disable {call.framework} for {call.bucket or 'the cluster'}"
    ),
    "Compliance/RemoveTotp": lambda _, call: Threat(f"remove the second factor of {call.name}", treatment=URGENT),
    "DataClasses/Classify": lambda _, call: _threat_if(
        call.lower, Threat(f"lower the data class of bucket {call.bucket}", _format_fields(call.label))
    ),
    "DataClasses/ReleaseLegalHold": lambda _, call: Threat(f"release legal hold {call.name}"),
    "DataClasses/SetClassRetention": lambda _, call: _threat_if(
        call.shorten,
        Threat(
            f"shorten the retention of class {call.data_class}", f"{call.seconds} s in {call.bucket or 'all buckets'}"
        ),
    ),
    "Drills/ScheduleDrill": lambda _, call: _threat_if(
        not call.cron, Threat(f"unschedule the drill {call.scenario}", treatment=URGENT)
    ),
    "Iam/SetSignOn": lambda _, call: Threat(f"change single sign-on through {call.name}", treatment=URGENT),
    "Jobs/SetJob": _assess_job_change,
    "Keys/PutVaultKey": _assess_vault_key,
    "Keys/SetBucketAtRest": lambda _, call: _threat_if(
        call.encryption == "off", Threat(f"store new objects of bucket {call.name} unencrypted", treatment=URGENT)
    ),
    "Keys/SetNamedKey": lambda _, call: _threat_if(not call.enabled, Threat(f"disable encryption key {call.name}")),
    "Ldap/DeleteLdap": lambda *_: Threat("disconnect the LDAP directory", treatment=URGENT),
    "Ldap/SetLdap": lambda _, call: _threat_if(
        call.secret or call.keep_secret or call.rebind, Threat("set the LDAP directory", treatment=URGENT)
    ),
    "Ldap/SetLdapSignOn": lambda *_: Threat("change the operator roles of LDAP groups", treatment=URGENT),
    "Monitor/AddAllowance": lambda *_: Threat("exempt a caller from attack detection", treatment=URGENT),
    "Operators/AddOperator": _assess_operator,
    "Operators/RevokeOperator": lambda _, call: Threat(f"revoke operator {call.name}", treatment=URGENT),
    "Regions/InviteRegion": lambda _, call: Threat(f"invite region {call.name}", _format_fields(call), BYPASS),
    "Regions/JoinRegion": _assess_join,
    "Regions/SetRegion": lambda _, call: _threat_if(
        call.paused or call.endpoints,
        Threat(f"pause or redirect replication to {call.name}", treatment=URGENT, isolates=True),
    ),
    "Remotes/SetRemote": _assess_remote,
    "Repositories/ChangeRecipients": lambda _, call: _threat_if(
        call.remove,
        Threat(
            f"remove recipients of repository {call.name}",
            " ".join(map(_name_recipient, call.remove)),
            is_atomic=not call.remove[1:],
        ),
    ),
    "Repositories/HoldBackup": lambda _, call: _threat_if(
        call.release, Threat(f"release the hold on backup {call.backup} of repository {call.name}")
    ),
    "Repositories/RemoveRepository": lambda _, call: Threat(f"remove backup repository {call.name}"),
    "Repositories/ScheduleUpkeep": _assess_upkeep,
    "Siem/AddSink": _assess_sink,
    "Siem/RemoveSink": lambda _, call: Threat(f"remove SIEM sink {call.name}"),
}


def _name_recipient(recipient: str) -> str:
    """Hides a private key that was given by mistake."""
    return "(a private key)" if "SECRET" in recipient.upper() else recipient


def _assess_prune(job: Mapping[str, str]) -> Threat:
    what = f"prune {job['forget'] or 'the backups'} of repository {job['repo']}"
    return Threat(what) if job["forget"] or job["force"] else Threat(what, treatment=BYPASS)


def _assess_restore(job: Mapping[str, str]) -> Threat | None:
    if job["accounts"] == "true":  # a backup of another cluster could supply tokens in any operator's name
        return Threat(f"restore accounts from repository {job['repo']}", treatment=BYPASS)
    return _threat_if(
        job["overwrite"] == "true", Threat(f"overwrite objects from repository {job['repo']}", treatment=URGENT)
    )


def _assess_transfer(job: Mapping[str, str]) -> Threat | None:
    what = f"mirror deletions between bucket {job['here']} and remote {job['remote']}"
    return _threat_if(job["delete"] == "yes", Threat(what, treatment=BYPASS))


def _assess_deletion(job: Mapping[str, str]) -> Threat:
    if job["versions"] == "all":
        return Threat(f"delete all versions under a prefix of bucket {job['bucket']}")
    return Threat(f"delete the objects under a prefix of bucket {job['bucket']}", treatment=BYPASS)


JOBS: Mapping[str, Callable[[Mapping[str, str]], Threat | None]] = {
    "backup.prune": _assess_prune,
    "backup.restore": _assess_restore,
    "backup.take_over": lambda job: _threat_if(
        job["discard"] == "true", Threat("discard the restored backup policies")
    ),
    "bucket.empty": lambda job: Threat(f"empty bucket {job['bucket']}"),
    "bucket.import": _assess_transfer,
    "bucket.leave": lambda job: Threat(f"delete the region's copies of bucket {job['bucket']}"),
    "bucket.mirror": _assess_transfer,
    "bucket.profile": lambda job: Threat(f"change the redundancy of bucket {job['bucket']}", treatment=URGENT),
    "bucket.undo": lambda job: _threat_if(
        job["check"] != "true", Threat(f"undo changes to bucket {job['bucket']}", treatment=URGENT)
    ),
    "class.dispose": lambda job: Threat(f"dispose of classified objects in bucket {job['bucket']}"),
    "device.retire": lambda job: Threat(f"retire device {job['device']}", treatment=URGENT),
    "node.remove": lambda job: Threat(f"remove node {job['node']}", treatment=URGENT),
    "object.delete": _assess_deletion,
    "region.remove": lambda job: Threat(f"remove region {job['region']}", isolates=True),
    "trash.purge": lambda job: Threat(
        f"purge {'entries from ' if job['prefix'] else ''}the trash of bucket {job['bucket']}"
    ),
    "trash.restore": lambda job: _threat_if(
        job["replace"] == "true",
        Threat(f"overwrite objects of bucket {job['bucket']} from the trash", treatment=URGENT),
    ),
}
"""The assessors of jobs. Each takes the job's arguments and `force`, of which a missing one is empty."""


def assess_document(change: DocumentChange) -> Threat | None:
    """Returns the threat of a change. An undeclared or damaged document can be replaced at once, but not silently."""
    if change.before == change.after or change.kind in HARMLESS_DOCUMENTS:
        return None
    try:
        return DOCUMENTS.get(change.kind, _report_change)(change)
    except Corrupt:
        return _report_change(change)


def _report_change(change: DocumentChange) -> Threat:
    return Threat(f"change the {change.kind} configuration of bucket {change.bucket}", treatment=Treatment.URGENT)


def _assess_object_lock(change: DocumentChange) -> Threat | None:
    old, new = decode_rule(change.before) or LockRule(), decode_rule(change.after) or LockRule()
    if new.mode >= old.mode and new.days >= old.days:
        return None
    if new.mode is LockMode.NONE:
        return Threat(f"remove the default retention of bucket {change.bucket}")
    retention = f"{new.mode.name.lower()} for {counted(new.days, 'day')}"
    return Threat(f"lower the default retention of bucket {change.bucket} to {retention}")


def _assess_versioning(change: DocumentChange) -> Threat | None:
    if change.before != ENABLED:
        return None
    return Threat(f"suspend the versioning of bucket {change.bucket}", treatment=Treatment.BYPASS)


def _assess_lifecycle(change: DocumentChange) -> Threat | None:
    """Never waits, because applications set their own rules, and nobody can approve the request of an S3 key."""
    if _list_expirations(change.after) <= _list_expirations(change.before):
        return None
    return Threat(f"add or change an expiration rule of bucket {change.bucket}", treatment=Treatment.URGENT)


def _list_expirations(document: bytes) -> set[object]:
    return {
        (rule.filter, rule.expires, rule.noncurrent_days, rule.noncurrent_kept)
        for rule in decode_rules(document).rules
        if rule.enabled and (rule.expires or rule.noncurrent_days is not None or rule.noncurrent_kept)
    }


DOCUMENTS: Mapping[str, Callable[[DocumentChange], Threat | None]] = {
    LIFECYCLE: _assess_lifecycle,
    OBJECT_LOCK: _assess_object_lock,
    VERSIONING: _assess_versioning,
    "logging": lambda change: _report_change(change) if change.before else None,
}
"""The assessor of each kind of document that can remove protection. `threats` judges replication."""
