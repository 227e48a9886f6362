"""Generated from proto/ by `make proto`; do not edit."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Literal

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import access_pb2
    from dwd.pb.admin.v1 import admin_pb2
    from dwd.pb.admin.v1 import advisories_pb2
    from dwd.pb.admin.v1 import alert_channels_pb2
    from dwd.pb.admin.v1 import alerts_pb2
    from dwd.pb.admin.v1 import approvals_pb2
    from dwd.pb.admin.v1 import attestation_pb2
    from dwd.pb.admin.v1 import audit_pb2
    from dwd.pb.admin.v1 import backups_pb2
    from dwd.pb.admin.v1 import browsing_pb2
    from dwd.pb.admin.v1 import bucket_configuration_pb2
    from dwd.pb.admin.v1 import bucket_regions_pb2
    from dwd.pb.admin.v1 import bulk_pb2
    from dwd.pb.admin.v1 import classes_pb2
    from dwd.pb.admin.v1 import cluster_file_pb2
    from dwd.pb.admin.v1 import compliance_pb2
    from dwd.pb.admin.v1 import conflicts_pb2
    from dwd.pb.admin.v1 import consensus_pb2
    from dwd.pb.admin.v1 import console_pb2
    from dwd.pb.admin.v1 import devices_pb2
    from dwd.pb.admin.v1 import diagnosis_pb2
    from dwd.pb.admin.v1 import drills_pb2
    from dwd.pb.admin.v1 import events_pb2
    from dwd.pb.admin.v1 import failover_pb2
    from dwd.pb.admin.v1 import geo_pb2
    from dwd.pb.admin.v1 import heal_pb2
    from dwd.pb.admin.v1 import iam_pb2
    from dwd.pb.admin.v1 import incidents_pb2
    from dwd.pb.admin.v1 import jobs_pb2
    from dwd.pb.admin.v1 import keys_pb2
    from dwd.pb.admin.v1 import layout_pb2
    from dwd.pb.admin.v1 import ldap_pb2
    from dwd.pb.admin.v1 import lifecycle_pb2
    from dwd.pb.admin.v1 import metrics_pb2
    from dwd.pb.admin.v1 import monitor_pb2
    from dwd.pb.admin.v1 import operators_pb2
    from dwd.pb.admin.v1 import options_pb2
    from dwd.pb.admin.v1 import placement_pb2
    from dwd.pb.admin.v1 import profiles_pb2
    from dwd.pb.admin.v1 import region_upgrades_pb2
    from dwd.pb.admin.v1 import regions_pb2
    from dwd.pb.admin.v1 import remotes_pb2
    from dwd.pb.admin.v1 import repositories_pb2
    from dwd.pb.admin.v1 import restores_pb2
    from dwd.pb.admin.v1 import reviews_pb2
    from dwd.pb.admin.v1 import runbooks_pb2
    from dwd.pb.admin.v1 import set_aside_pb2
    from dwd.pb.admin.v1 import settings_pb2
    from dwd.pb.admin.v1 import shards_pb2
    from dwd.pb.admin.v1 import siem_pb2
    from dwd.pb.admin.v1 import slos_pb2
    from dwd.pb.admin.v1 import sql_pb2
    from dwd.pb.admin.v1 import sql_views_pb2
    from dwd.pb.admin.v1 import tokens_pb2
    from dwd.pb.admin.v1 import topology_pb2
    from dwd.pb.admin.v1 import trash_pb2
    from dwd.pb.admin.v1 import undo_pb2
    from dwd.pb.admin.v1 import upgrades_pb2
    from dwd.pb.admin.v1 import usage_pb2
    from dwd.pb.admin.v1 import validation_pb2


class AdminMethods(ABC):
    """The methods of the admin API. They import their messages at the first call."""

    @abstractmethod
    def _call(self, file: str, service: str, method: str, fields: dict[str, Any], *, changing: bool) -> Any: ...

    def abandon_runbook_script(self, *, job: str | None = None, step: str | None = None, text: str | None = None, negative: bool | None = None, attempt: int | None = None) -> runbooks_pb2.RunbookStep:
        'Reports that a script was interrupted. An idempotent script can be claimed again. For any other script, the outcome of the step becomes unknown. Errors: NotFound, Conflict, PermissionDenied (the caller did not start the run).\n\nstep: The step. Empty selects the only step that is waiting for this call.\n\ntext: A comment, the answer, or the output of the script.\n\nnegative: True if the approval is rejected or the script failed.\n\nattempt: For a script, the attempt number from ClaimRunbookScript. 0 means the current attempt.'
        return self._call('runbooks', 'Runbooks', 'AbandonRunbookScript', {'job': job, 'step': step, 'text': text, 'negative': negative, 'attempt': attempt}, changing=True)

    def acknowledge_alerts(self, *, ids: Iterable[str] | None = None, comment: str | None = None) -> alerts_pb2.ChangeAlertsReply:
        'Acknowledges alerts, which stops escalation and reminders. Errors: NotFound, Conflict.\n\nids: Alert IDs such as a17. A rule name selects all firing alerts of that rule.'
        return self._call('alerts', 'Alerts', 'AcknowledgeAlerts', {'ids': ids, 'comment': comment}, changing=True)

    def add_alert_channel(self, *, name: str | None = None, kind: str | None = None, secret: str | None = None, secret_url: str | None = None, endpoint: str | None = None, eu: bool | None = None, severities: Iterable[str] | None = None, matchers: Iterable[str] | None = None, reports: bool | None = None, networks: Iterable[str] | None = None, authority: bytes | None = None, opsgenie: alert_channels_pb2.OpsGenieOptions | dict[str, Any] | None = None, email: alert_channels_pb2.EmailOptions | dict[str, Any] | None = None, replace: bool | None = None) -> alert_channels_pb2.AlertChannel:
        'Adds or replaces an alert channel. Errors: InvalidArgument, AlreadyExists.\n\nkind: One of "pagerduty", "opsgenie", "slack", "teams", "discord", "email" or "webhook".\n\nsecret: The routing key, API key, password or webhook signing key.\n\nsecret_url: The secret URL for Slack, Teams, Discord or a webhook.\n\nendpoint: The mail server (smtp://, smtps:// or smtp+plain://), or an alternative host for PagerDuty or OpsGenie.\n\neu: If true, uses the European host of PagerDuty or OpsGenie.\n\nseverities: The severities to send: any of "info", "warning" and "critical", or only "none". Empty means all.\n\nmatchers: Label matchers, such as "node=n1" or "node=~edge-*". An alert must match all of them.\n\nreports: If true, the channel also receives reports.\n\nnetworks: The private networks that the channel\'s address is allowed to be in, such as "10.1.0.0/16".\n\nauthority: CA certificates in PEM format, to use instead of the system\'s trusted CAs.\n\nreplace: If true, replaces an existing channel with the same name.'
        return self._call('alert_channels', 'AlertChannels', 'AddAlertChannel', {'name': name, 'kind': kind, 'secret': secret, 'secret_url': secret_url, 'endpoint': endpoint, 'eu': eu, 'severities': severities, 'matchers': matchers, 'reports': reports, 'networks': networks, 'authority': authority, 'opsgenie': opsgenie, 'email': email, 'replace': replace}, changing=True)

    def add_allowance(self, *, target: str | None = None, detectors: Iterable[str] | None = None, seconds: int | None = None, comment: str | None = None) -> monitor_pb2.Allowance:
        'Exempts a target from attack detection and lockouts. Errors: InvalidArgument, Busy (the list is full).\n\ndetectors: The detectors that it applies to. Empty keeps those of an existing entry, or means all.\n\nseconds: The duration in seconds. 0 keeps the end of an existing entry, or means no end.\n\ncomment: The reason for the exemption.'
        return self._call('monitor', 'Monitor', 'AddAllowance', {'target': target, 'detectors': detectors, 'seconds': seconds, 'comment': comment}, changing=True)

    def add_anchor(self, *, name: str | None = None, kind: str | None = None, place: str | None = None, authority: bytes | None = None) -> audit_pb2.AuditAnchor:
        'Adds an anchor. The anchor must first accept the newest root.\n\nkind: One of region, remote or timestamp.\n\nplace: The location of the anchor: a region name, REMOTE/BUCKET[/PREFIX], or the URL of a timestamp authority.\n\nauthority: For a timestamp anchor: the root certificates, in PEM format.'
        return self._call('audit', 'Audit', 'AddAnchor', {'name': name, 'kind': kind, 'place': place, 'authority': authority}, changing=True)

    def add_device(self, *, path: str | None = None, replaces: str | None = None, dry_run: bool | None = None) -> devices_pb2.AddDeviceReply:
        'Adds a directory to the devices of the responding node. Only nodes call this method, for the jobs `device.add` and `device.replace`.\n\npath: The directory. If it is empty, the directory of the device `replaces` is meant.\n\ndry_run: Only checks the directory.'
        return self._call('devices', 'Devices', 'AddDevice', {'path': path, 'replaces': replaces, 'dry_run': dry_run}, changing=True)

    def add_grant(self, *, bucket: str | None = None, person: str | None = None, role: str | None = None, purpose: str | None = None, prefix: str | None = None, seconds: int | None = None, reason: str | None = None) -> compliance_pb2.AccessGrant:
        'Grants a person access to a bucket. Errors: InvalidArgument, NotFound, Busy.\n\nperson: The person who gets access. For emergency access, empty means the caller.\n\nrole: One of "reader" (the default), "writer", "editor" or "custodian".\n\npurpose: One of "treatment", "payment", "operations", "research", "public-health", "legal" or "patient".\n\nprefix: The key prefix that the grant covers. Empty means all keys.\n\nseconds: The duration, in seconds. 0 means until revoked, which is not allowed for emergency access.'
        return self._call('compliance', 'Compliance', 'AddGrant', {'bucket': bucket, 'person': person, 'role': role, 'purpose': purpose, 'prefix': prefix, 'seconds': seconds, 'reason': reason}, changing=True)

    def add_operator(self, *, name: str | None = None, role: str | None = None, certificate_request: bytes | None = None, buckets: Iterable[str] | None = None) -> operators_pb2.IssuedOperator:
        'Adds an operator and issues a certificate. Errors: InvalidArgument, AlreadyExists, Conflict (the version of the control group is too old), SafetyRefused.\n\ncertificate_request: A certificate signing request, in PEM format.\n\nbuckets: Restricts the operator to these buckets. A pattern such as "team-*" matches all names with that prefix.'
        return self._call('operators', 'Operators', 'AddOperator', {'name': name, 'role': role, 'certificate_request': certificate_request, 'buckets': buckets}, changing=True)

    def add_repository(self, *, name: str | None = None, location: str | None = None, recipients: Iterable[str] | None = None, escrows: Iterable[str] | None = None, lock_days: int | None = None, identity: str | None = None, take_over: bool | None = None, remote_class: str | None = None) -> repositories_pb2.RepositoryInfo:
        "Creates a repository, or attaches an existing one if `identity` is set. Errors: InvalidArgument, AlreadyExists, NotFound, PermissionDenied (the identity cannot decrypt the repository).\n\nlocation: The location, as /a/directory or REMOTE:bucket/prefix.\n\nescrows: Recipients whose identities are stored offline.\n\nlock_days: The number of days that object lock on the target protects each backup. 0 means no lock.\n\nidentity: The content of an identity file. It is used once and is not stored.\n\ntake_over: If true, this cluster writes to the attached repository from now on. Otherwise the repository is read-only.\n\nremote_class: The remote's storage class for the files with object data. Empty means its default."
        return self._call('repositories', 'Repositories', 'AddRepository', {'name': name, 'location': location, 'recipients': recipients, 'escrows': escrows, 'lock_days': lock_days, 'identity': identity, 'take_over': take_over, 'remote_class': remote_class}, changing=True)

    def add_silence(self, *, matchers: Iterable[str] | None = None, seconds: int | None = None, starts_unix_ms: int | None = None, comment: str | None = None, maintenance: bool | None = None) -> alerts_pb2.SilenceInfo:
        'Adds a silence, which suppresses notifications for matching alerts for a period. Errors: InvalidArgument, Busy.\n\nmatchers: The matchers that select alerts. A maintenance window can have none, and then mutes all alerts.\n\nseconds: The duration of the silence, in seconds.\n\nstarts_unix_ms: The start time. 0 means now.'
        return self._call('alerts', 'Alerts', 'AddSilence', {'matchers': matchers, 'seconds': seconds, 'starts_unix_ms': starts_unix_ms, 'comment': comment, 'maintenance': maintenance}, changing=True)

    def add_sink(self, *, name: str | None = None, kind: str | None = None, endpoint: str | None = None, secret: str | None = None, user: str | None = None, index: str | None = None, security_only: bool | None = None, from_start: bool | None = None, networks: Iterable[str] | None = None, authority: bytes | None = None, replace: bool | None = None, message_bytes_max: int | None = None) -> siem_pb2.Sink:
        'Adds or replaces a sink. Errors: InvalidArgument, AlreadyExists, Unavailable (the audit log cannot be read).\n\nkind: One of "splunk", "elastic", "syslog" or "cef".\n\nendpoint: The endpoint, as https://HOST:PORT, or tls://HOST:PORT for syslog and cef.\n\nsecret: A token, an API key, a password, or a client certificate and key in PEM format.\n\nuser: For Elastic: the user name. `secret` is then the password of this user.\n\nindex: The Splunk index, or the Elastic index or data stream.\n\nsecurity_only: If true, omits object access events unless the access was refused.\n\nfrom_start: If true, starts with the oldest available record instead of the next new record.\n\nnetworks: The private networks that the sink\'s address is allowed to be in.\n\nauthority: CA certificates in PEM format, to use instead of the system\'s trusted CAs.\n\nreplace: If true, replaces the sink with the same name and resumes from its position.\n\nmessage_bytes_max: The maximum message size for syslog and cef, in bytes. 0 means no limit. The default is 8000, or the value of the replaced sink.'
        return self._call('siem', 'Siem', 'AddSink', {'name': name, 'kind': kind, 'endpoint': endpoint, 'secret': secret, 'user': user, 'index': index, 'security_only': security_only, 'from_start': from_start, 'networks': networks, 'authority': authority, 'replace': replace, 'message_bytes_max': message_bytes_max}, changing=True)

    def allow_region_upgrade(self, *, target: str | None = None, waivable: Iterable[str] | None = None) -> region_upgrades_pb2.RegionUpgrade:
        'Allows other regions to upgrade this region to a release, and to shift its client traffic during the upgrade. Errors: InvalidArgument, NotFound (no federation).\n\ntarget: The target release, such as 1.1.0.\n\nwaivable: The preflight checks that other regions can waive in this region.'
        return self._call('region_upgrades', 'RegionUpgrades', 'AllowRegionUpgrade', {'target': target, 'waivable': waivable}, changing=True)

    def answer_runbook_step(self, *, job: str | None = None, step: str | None = None, text: str | None = None, negative: bool | None = None, attempt: int | None = None) -> runbooks_pb2.RunbookStep:
        'Answers a question, or resolves a step whose outcome is unknown. Errors: InvalidArgument, NotFound, Conflict.\n\nstep: The step. Empty selects the only step that is waiting for this call.\n\ntext: A comment, the answer, or the output of the script.\n\nnegative: True if the approval is rejected or the script failed.\n\nattempt: For a script, the attempt number from ClaimRunbookScript. 0 means the current attempt.'
        return self._call('runbooks', 'Runbooks', 'AnswerRunbookStep', {'job': job, 'step': step, 'text': text, 'negative': negative, 'attempt': attempt}, changing=True)

    def apply_cluster_file(self, *, content: str | None = None, prune: bool | None = None, force: bool | None = None, plan_hash: str | None = None, compressed_content: bytes | None = None, compare: bool | None = None) -> cluster_file_pb2.ClusterFilePlan:
        'Carries out the plan, unless it has problems. Each change is a call of this API in the caller\'s name. Errors: PermissionDenied, SafetyRefused, Conflict, and those of the calls.\n\ncontent: In JSON. A secret is {"$secret": VALUE}, where null keeps the stored one.\n\nprune: If true, removes what the sections of the file omit.\n\nforce: If true, may remove more than half of a section.\n\nplan_hash: The hash of the plan that was shown. Empty accepts the current plan.\n\ncompressed_content: Can replace the content, in zlib format.\n\ncompare: If true, a plan lists its changes despite problems, and has notes on what was not compared.'
        return self._call('cluster_file', 'ClusterFile', 'ApplyClusterFile', {'content': content, 'prune': prune, 'force': force, 'plan_hash': plan_hash, 'compressed_content': compressed_content, 'compare': compare}, changing=True)

    def apply_layout(self, *, hash: str | None = None, force: bool | None = None) -> layout_pb2.LayoutPlan:
        'Applies the staged layout. Errors: SafetyRefused, Conflict (the staged layout is not the one that was shown, or the members have changed), NotFound.\n\nhash: The hash of the plan, in hex. Empty applies the currently staged layout.\n\nforce: If true, applies the layout even if it tolerates fewer failures than the profiles promise.'
        return self._call('layout', 'Layouts', 'ApplyLayout', {'hash': hash, 'force': force}, changing=True)

    def apply_objectives(self, *, openslo: str | None = None, dry_run: bool | None = None) -> slos_pb2.ApplyObjectivesReply:
        'Replaces the applied objectives with the objectives in an OpenSLO file. Errors: InvalidArgument, NotFound (bucket).\n\nopenslo: YAML documents of kind SLO. If there are none, only the objectives of the tier remain.\n\ndry_run: If true, only reports what would change.'
        return self._call('slos', 'Slos', 'ApplyObjectives', {'openslo': openslo, 'dry_run': dry_run}, changing=True)

    def apply_recovery(self, *, hash: str | None = None, places: Iterable[str] | None = None, force: bool | None = None, without: Iterable[str] | None = None) -> Iterator[consensus_pb2.RecoveryProgress]:
        'Applies a recovery plan. The call can be repeated until the recovery has finished. Errors: SafetyRefused (a quorum still exists), Conflict (the plan is stale).\n\nplaces: Additional addresses to try, as in PlanRecoveryRequest.\n\nforce: Applies the plan even if a node that it fences may have the only current copy of a group.\n\nwithout: The names of survivors that were lost after the groups had restarted.'
        return self._call('consensus', 'Consensus', 'ApplyRecovery', {'hash': hash, 'places': places, 'force': force, 'without': without}, changing=True)

    def approve_region_weight(self, *, region: str | None = None, percent: int | None = None) -> region_upgrades_pb2.RegionUpgrade:
        'Approves the traffic weight that a region is waiting for. Errors: NotFound, Conflict (the region is not waiting for this approval).\n\npercent: The weight to approve, in percent. It prevents a repeated call from approving the next weight.'
        return self._call('region_upgrades', 'RegionUpgrades', 'ApproveRegionWeight', {'region': region, 'percent': percent}, changing=True)

    def approve_runbook_step(self, *, job: str | None = None, step: str | None = None, text: str | None = None, negative: bool | None = None, attempt: int | None = None) -> runbooks_pb2.RunbookStep:
        'Approves or rejects a step. Errors: NotFound, Conflict, PermissionDenied (the caller lacks the role, or started the run).\n\nstep: The step. Empty selects the only step that is waiting for this call.\n\ntext: A comment, the answer, or the output of the script.\n\nnegative: True if the approval is rejected or the script failed.\n\nattempt: For a script, the attempt number from ClaimRunbookScript. 0 means the current attempt.'
        return self._call('runbooks', 'Runbooks', 'ApproveRunbookStep', {'job': job, 'step': step, 'text': text, 'negative': negative, 'attempt': attempt}, changing=True)

    def assign_key(self, *, id: str | None = None, person: str | None = None, purpose: str | None = None) -> compliance_pb2.KeyHolder:
        'Assigns an access key or a token to a person. Errors: InvalidArgument, NotFound, Conflict (it is assigned to another person).\n\nid: The ID of an access key or a token.\n\npurpose: The default purpose for requests that do not specify one. If it is absent, the current one stays.'
        return self._call('compliance', 'Compliance', 'AssignKey', {'id': id, 'person': person, 'purpose': purpose}, changing=True)

    def attach_iam_policy(self, *, name: str | None = None, users: Iterable[str] | None = None, groups: Iterable[str] | None = None, roles: Iterable[str] | None = None) -> iam_pb2.IamPolicy:
        'Attaches a policy to users, groups and roles: to all of them, or to none. Errors: NotFound.\n\nname: The name of the policy.'
        return self._call('iam', 'Iam', 'AttachIamPolicy', {'name': name, 'users': users, 'groups': groups, 'roles': roles}, changing=True)

    def attest_access(self, *, holders: Iterable[str] | None = None, all: bool | None = None, note: str | None = None) -> reviews_pb2.AccessList:
        'Attests access in the open review. Errors: NotFound, Conflict, InvalidArgument.\n\nall: If true, attests all undecided entries. Use instead of `holders`.'
        return self._call('reviews', 'AccessReviews', 'AttestAccess', {'holders': holders, 'all': all, 'note': note}, changing=True)

    def believe_roster(self, *, fingerprint: str | None = None) -> regions_pb2.ListRegionsReply:
        'Accepts a membership change that only a witness reports. The error federation.unvouched identifies the change. Errors: NotFound.'
        return self._call('regions', 'Regions', 'BelieveRoster', {'fingerprint': fingerprint}, changing=True)

    def bucket_holding(self, *, bucket: str | None = None, local: bool | None = None) -> heal_pb2.BucketHoldingReply:
        'Returns how many blocks of a bucket currently have the fault tolerance of its profile. Errors: NotFound (no such bucket).'
        return self._call('heal', 'Healing', 'BucketHolding', {'bucket': bucket, 'local': local}, changing=False)

    def cancel_access_review(self) -> reviews_pb2.AccessReview:
        'Cancels the open review, so that no more access expires. Errors: NotFound.'
        return self._call('reviews', 'AccessReviews', 'CancelAccessReview', {}, changing=True)

    def cancel_approval(self, *, id: str | None = None) -> approvals_pb2.Approval:
        'Cancels a request of any region. Errors: NotFound, Conflict (it is closed), Unavailable.'
        return self._call('approvals', 'Approvals', 'CancelApproval', {'id': id}, changing=True)

    def cancel_query(self, *, id: str | None = None, user: str | None = None) -> sql_pb2.QueryInfo:
        'Cancels a query on any node. Admins and operators can cancel the queries of other users. Errors: NotFound.\n\nuser: If set, cancels the query only if it belongs to this account.'
        return self._call('sql', 'Sql', 'CancelQuery', {'id': id, 'user': user}, changing=True)

    def change_members(self, *, group: int | None = None, verb: consensus_pb2.ChangeMembersRequest.Verb.ValueType | Literal['VERB_UNSPECIFIED', 'ADD', 'PROMOTE', 'DEMOTE', 'REMOVE', 'AUTO'] | None = None, node: str | None = None, role: str | None = None, dry_run: bool | None = None, force: bool | None = None, voters: str | None = None) -> consensus_pb2.ChangeMembersReply:
        'Sets the desired members of a group. The leader then applies the change; see RaftGroup.doing for progress. Errors: SafetyRefused, Conflict (concurrent change), NotFound, AlreadyExists.\n\nnode: The ID or name of the node. Empty for AUTO.\n\nrole: For ADD: "learner" (the default), "voter" or "witness".\n\ndry_run: If true, validates the change and returns the result without applying it.\n\nforce: If true, applies the change even if the group would tolerate fewer failures than before.\n\nvoters: For AUTO: the number of voters, such as "5" (all store data) or "3+2" (two are witnesses). Empty means no change.'
        return self._call('consensus', 'Consensus', 'ChangeMembers', {'group': group, 'verb': verb, 'node': node, 'role': role, 'dry_run': dry_run, 'force': force, 'voters': voters}, changing=True)

    def change_recipients(self, *, name: str | None = None, add: Iterable[str] | None = None, add_escrows: Iterable[str] | None = None, remove: Iterable[str] | None = None) -> repositories_pb2.RepositoryInfo:
        'Adds or removes the recipients of a repository. Errors: NotFound, InvalidArgument, Conflict (the repository is read-only).'
        return self._call('repositories', 'Repositories', 'ChangeRecipients', {'name': name, 'add': add, 'add_escrows': add_escrows, 'remove': remove}, changing=True)

    def change_settings(self, *, wishes: Iterable[settings_pb2.SettingWish | dict[str, Any]] | None = None, rollback: settings_pb2.SettingsRollback | dict[str, Any] | None = None, if_version: int | None = None, reason: str | None = None) -> settings_pb2.SettingsChange:
        'Changes settings atomically. Errors: NotFound, InvalidArgument (a value is invalid, has no effect, or contradicts another), Conflict (concurrent change).\n\nrollback: A rollback to perform. Use instead of `wishes`.\n\nif_version: If set, the call fails unless the settings are at this version.\n\nreason: The reason, which is recorded in the history.'
        return self._call('settings', 'ClusterSettings', 'ChangeSettings', {'wishes': wishes, 'rollback': rollback, 'if_version': if_version, 'reason': reason}, changing=True)

    def check_document(self, *, bucket: str | None = None, kind: str | None = None, document: str | None = None, seen_sha256: str | None = None) -> bucket_configuration_pb2.CheckDocumentReply:
        'Checks the form of a document, and changes nothing. The bucket need not exist. The kind can also be "policy" or "iam-policy".\n\nkind: One of "versioning", "object-lock", "lifecycle", "cors", "tagging" or "migration".\n\ndocument: In XML, except for a migration. If empty, removes rules or tags.\n\nseen_sha256: If set, rules or tags are replaced only while the document of GetBucketConfiguration has this SHA-256, in hex.'
        return self._call('bucket_configuration', 'BucketConfiguration', 'CheckDocument', {'bucket': bucket, 'kind': kind, 'document': document, 'seen_sha256': seen_sha256}, changing=True)

    def check_upgrade(self, *, arguments: Mapping[str, str] | None = None) -> upgrades_pb2.CheckUpgradeReply:
        'Runs the preflight checks without changing anything. The call can take five minutes. Errors: InvalidArgument.\n\narguments: The arguments for the job "upgrade.roll".'
        return self._call('upgrades', 'Upgrades', 'CheckUpgrade', {'arguments': arguments}, changing=True)

    def claim_runbook_script(self, *, job: str | None = None, step: str | None = None, text: str | None = None, negative: bool | None = None, attempt: int | None = None) -> runbooks_pb2.RunbookScript:
        'Returns the script of a step to the caller who started the run. A script can be claimed only once. Errors: NotFound, Conflict, PermissionDenied.\n\nstep: The step. Empty selects the only step that is waiting for this call.\n\ntext: A comment, the answer, or the output of the script.\n\nnegative: True if the approval is rejected or the script failed.\n\nattempt: For a script, the attempt number from ClaimRunbookScript. 0 means the current attempt.'
        return self._call('runbooks', 'Runbooks', 'ClaimRunbookScript', {'job': job, 'step': step, 'text': text, 'negative': negative, 'attempt': attempt}, changing=True)

    def classify(self, *, bucket: str | None = None, label: classes_pb2.ClassLabel | dict[str, Any] | None = None, lower: bool | None = None, reason: str | None = None) -> classes_pb2.ClassChanges:
        'Assigns a data class. Only an admin can lower a class. Errors: NotFound, InvalidArgument, SafetyRefused (the change lowers the class, or the class is under legal hold).\n\nlabel: The label to set. The class "none" removes the label.\n\nreason: The reason for the change. Required with `lower`.'
        return self._call('classes', 'DataClasses', 'Classify', {'bucket': bucket, 'label': label, 'lower': lower, 'reason': reason}, changing=True)

    def close_break_glass(self, *, id: str | None = None) -> compliance_pb2.AccessGrant:
        'Ends emergency access. Errors: NotFound.'
        return self._call('compliance', 'Compliance', 'CloseBreakGlass', {'id': id}, changing=True)

    def close_incident(self, *, id: str | None = None, cause: str | None = None, note: str | None = None) -> incidents_pb2.IncidentInfo:
        'Closes an incident permanently. Errors: NotFound, InvalidArgument, Conflict.\n\ncause: The cause of the incident. Required.'
        return self._call('incidents', 'Incidents', 'CloseIncident', {'id': id, 'cause': cause, 'note': note}, changing=True)

    def cluster_status(self) -> admin_pb2.ClusterStatusReply:
        'Calls Admin/ClusterStatus.'
        return self._call('admin', 'Admin', 'ClusterStatus', {}, changing=False)

    def commit_recovery(self, *, epoch: int | None = None) -> consensus_pb2.CommitRecoveryReply:
        'Calls Consensus/CommitRecovery.'
        return self._call('consensus', 'Consensus', 'CommitRecovery', {'epoch': epoch}, changing=True)

    def compact_group(self, *, group: int | None = None, node: str | None = None) -> consensus_pb2.CompactGroupReply:
        'Calls Consensus/CompactGroup.\n\nnode: The ID or name of the node. Empty means every node that has a replica.'
        return self._call('consensus', 'Consensus', 'CompactGroup', {'group': group, 'node': node}, changing=True)

    def complete_upload(self, *, bucket: str | None = None, key: str | None = None, upload: str | None = None, parts: Iterable[bulk_pb2.UploadedPart | dict[str, Any]] | None = None) -> bulk_pb2.BulkResult:
        'Calls Bulk/CompleteUpload.'
        return self._call('bulk', 'Bulk', 'CompleteUpload', {'bucket': bucket, 'key': key, 'upload': upload, 'parts': parts}, changing=True)

    def confirm_totp(self, *, totp: str | None = None) -> compliance_pb2.SignInReply:
        "Completes the caller's enrollment with a code, and starts a session. Errors: those of SignIn.\n\ntotp: The one-time code, if the caller has enrolled an authenticator."
        return self._call('compliance', 'Compliance', 'ConfirmTotp', {'totp': totp}, changing=True)

    def count_conflicts(self) -> conflicts_pb2.CountConflictsReply:
        'Lists the buckets that have open conflicts, with their counts.'
        return self._call('conflicts', 'Conflicts', 'CountConflicts', {}, changing=False)

    def create_access_key(self, *, user: str | None = None, id: str | None = None, secret: str | None = None, expires_unix_ms: int | None = None, policy: str | None = None, disabled: bool | None = None, replace: bool | None = None) -> admin_pb2.AccessKey:
        "Calls Admin/CreateAccessKey.\n\nid: With `secret`: a key that applications already have. By default both are generated.\n\npolicy: An IAM policy in JSON. The key may do only what both this policy and its user allow.\n\ndisabled: Creates the key disabled.\n\nreplace: Replaces the user's key `id`, and revokes its old secret."
        return self._call('admin', 'Admin', 'CreateAccessKey', {'user': user, 'id': id, 'secret': secret, 'expires_unix_ms': expires_unix_ms, 'policy': policy, 'disabled': disabled, 'replace': replace}, changing=True)

    def create_bucket(self, *, name: str | None = None, owner: str | None = None, profile: str | None = None, tier: str | None = None, criticality: str | None = None, allow_fallback: bool | None = None, compression: int | None = None, encryption: str | None = None, named_key: str | None = None) -> admin_pb2.Bucket:
        'Calls Admin/CreateBucket.\n\nowner: The user who owns the bucket. Empty means the first administrator.\n\nprofile: The fault-tolerance profile. Empty means the cluster\'s default.\n\nencryption: Either "off" or "on". Empty means the cluster\'s default.'
        return self._call('admin', 'Admin', 'CreateBucket', {'name': name, 'owner': owner, 'profile': profile, 'tier': tier, 'criticality': criticality, 'allow_fallback': allow_fallback, 'compression': compression, 'encryption': encryption, 'named_key': named_key}, changing=True)

    def create_iam_group(self, *, name: str | None = None, users: Iterable[str] | None = None, policies: Iterable[str] | None = None, inline_policies: Iterable[str] | None = None, disabled: bool | None = None, lost_own_buckets: Iterable[str] | None = None, details_sha256: str | None = None) -> iam_pb2.IamGroup:
        'Creates a group. Errors: AlreadyExists, NotFound (a user or a policy).\n\ninline_policies: Their names. Only SetIamDetails changes them.\n\ndisabled: Its policies do not apply. Only a store that stands in for MinIO allows this.\n\nlost_own_buckets: After a change: the users whose default policy `_own-buckets` it replaced.\n\ndetails_sha256: What SetIamDetails takes as seen_sha256. Empty if the group has no details.'
        return self._call('iam', 'Iam', 'CreateIamGroup', {'name': name, 'users': users, 'policies': policies, 'inline_policies': inline_policies, 'disabled': disabled, 'lost_own_buckets': lost_own_buckets, 'details_sha256': details_sha256}, changing=True)

    def create_iam_role(self, *, name: str | None = None, policies: Iterable[str] | None = None, users: Iterable[str] | None = None, provider: str | None = None, claims: Iterable[str] | None = None, seconds_max: int | None = None) -> iam_pb2.IamRole:
        'Creates a role. Errors: InvalidArgument, AlreadyExists, NotFound (a user, a policy or the provider).\n\nclaims: Required with a provider.\n\nseconds_max: From 900 to 43,200. 0 means 3,600.'
        return self._call('iam', 'Iam', 'CreateIamRole', {'name': name, 'policies': policies, 'users': users, 'provider': provider, 'claims': claims, 'seconds_max': seconds_max}, changing=True)

    def create_join_token(self, *, minutes: int | None = None) -> admin_pb2.CreateJoinTokenReply:
        'Calls Admin/CreateJoinToken.\n\nminutes: The lifetime of the token, in minutes. The default is 60, and the maximum is 1440.'
        return self._call('admin', 'Admin', 'CreateJoinToken', {'minutes': minutes}, changing=True)

    def create_link(self) -> console_pb2.SignInLink:
        'Creates a single-use link that signs the caller in on the responding node. Errors: Conflict (the console is disabled), Busy.'
        return self._call('console', 'Console', 'CreateLink', {}, changing=True)

    def create_named_key(self, *, name: str | None = None) -> keys_pb2.NamedKey:
        'Calls Keys/CreateNamedKey.'
        return self._call('keys', 'Keys', 'CreateNamedKey', {'name': name}, changing=True)

    def create_token(self, *, name: str | None = None, role: str | None = None, user: str | None = None, scopes: Iterable[tokens_pb2.Scope | dict[str, Any]] | None = None, days: int | None = None) -> tokens_pb2.Token:
        'Creates a token. Errors: InvalidArgument, NotFound (no such user), Conflict (the version of the control group is too old).\n\nname: A name that describes the purpose of the token.\n\nrole: The role, with the same values as in Token.\n\nuser: For a writer or reader: the user that the token acts as. Empty means the first administrator.\n\nscopes: For a writer or reader: the scopes that the token is restricted to.\n\ndays: The lifetime of the token, in days. 0 means 90.'
        return self._call('tokens', 'Tokens', 'CreateToken', {'name': name, 'role': role, 'user': user, 'scopes': scopes, 'days': days}, changing=True)

    def create_user(self, *, name: str | None = None, admin: bool | None = None, no_new_buckets: bool | None = None) -> admin_pb2.User:
        'Calls Admin/CreateUser.\n\nno_new_buckets: If true, the user starts without the policy `_own-buckets`.'
        return self._call('admin', 'Admin', 'CreateUser', {'name': name, 'admin': admin, 'no_new_buckets': no_new_buckets}, changing=True)

    def create_view(self, *, name: str | None = None, pattern: str | None = None, format: str | None = None, comment: str | None = None, replace: bool | None = None, options: Mapping[str, str] | None = None) -> sql_views_pb2.SqlView:
        'Creates a view. Reads the start of the first file with the caller\'s permissions to detect the columns. Errors: InvalidArgument, AlreadyExists, NotFound (no object matches), and any query error.\n\npattern: The pattern that selects the files, such as "sales/2026/**/*.parquet".\n\nformat: One of "parquet", "csv" or "json". If empty, the format is derived from the suffix of the pattern.\n\nreplace: If true, replaces an existing view with the same name.\n\noptions: Options for read(), with values such as ";", "false" or "{\'day\': \'DATE\'}".'
        return self._call('sql_views', 'SqlViews', 'CreateView', {'name': name, 'pattern': pattern, 'format': format, 'comment': comment, 'replace': replace, 'options': options}, changing=True)

    def decide_class_proposal(self, *, name: str | None = None, accept: bool | None = None) -> classes_pb2.ClassChanges:
        'Accepts or dismisses a proposal. Accepting assigns the class, and can fail with the errors of Classify.\n\naccept: If false, the proposal is dismissed. The last 500 dismissed are not proposed again.'
        return self._call('classes', 'DataClasses', 'DecideClassProposal', {'name': name, 'accept': accept}, changing=True)

    def delete_access_key(self, *, id: str | None = None, pruned: bool | None = None) -> admin_pb2.DeleteAccessKeyReply:
        'Calls Admin/DeleteAccessKey.\n\npruned: If true, a cluster file can create the key again with the same secret.'
        return self._call('admin', 'Admin', 'DeleteAccessKey', {'id': id, 'pruned': pruned}, changing=True)

    def delete_bucket(self, *, name: str | None = None) -> admin_pb2.DeleteBucketReply:
        'Calls Admin/DeleteBucket.'
        return self._call('admin', 'Admin', 'DeleteBucket', {'name': name}, changing=True)

    def delete_iam_group(self, *, name: str | None = None) -> iam_pb2.DeleteIamReply:
        'Deletes a group. Errors: NotFound, Conflict (it has members).'
        return self._call('iam', 'Iam', 'DeleteIamGroup', {'name': name}, changing=True)

    def delete_iam_policy(self, *, name: str | None = None) -> iam_pb2.DeleteIamReply:
        'Deletes a policy. Errors: NotFound, Conflict (it is attached).'
        return self._call('iam', 'Iam', 'DeleteIamPolicy', {'name': name}, changing=True)

    def delete_iam_role(self, *, name: str | None = None) -> iam_pb2.DeleteIamReply:
        'Deletes a role, which ends its sessions. Errors: NotFound.'
        return self._call('iam', 'Iam', 'DeleteIamRole', {'name': name}, changing=True)

    def delete_ldap(self) -> ldap_pb2.LdapStatus:
        'Removes the settings, which suspends all users from the directory. Errors: NotFound.'
        return self._call('ldap', 'Ldap', 'DeleteLdap', {}, changing=True)

    def delete_listed_object(self, *, bucket: str | None = None, key: str | None = None, version: str | None = None, seen_etag: str | None = None) -> browsing_pb2.DeleteListedObjectReply:
        'Deletes an object, or one version permanently, unless it was replaced since it was listed. It never bypasses retention. Errors: InvalidArgument, PermissionDenied (locked), Conflict (replaced).\n\nversion: Empty means the current object. A versioned bucket then gets a delete marker.\n\nseen_etag: The ETag in the listing. Empty for a delete marker.'
        return self._call('browsing', 'Browsing', 'DeleteListedObject', {'bucket': bucket, 'key': key, 'version': version, 'seen_etag': seen_etag}, changing=True)

    def delete_object(self, *, bucket: str | None = None, key: str | None = None) -> admin_pb2.DeleteObjectReply:
        'Calls Admin/DeleteObject.'
        return self._call('admin', 'Admin', 'DeleteObject', {'bucket': bucket, 'key': key}, changing=True)

    def delete_oidc_provider(self, *, name: str | None = None) -> iam_pb2.DeleteIamReply:
        'Removes an OIDC provider. Errors: NotFound, Conflict (a role trusts it).'
        return self._call('iam', 'Iam', 'DeleteOidcProvider', {'name': name}, changing=True)

    def delete_user(self, *, name: str | None = None) -> admin_pb2.DeleteUserReply:
        'Calls Admin/DeleteUser.'
        return self._call('admin', 'Admin', 'DeleteUser', {'name': name}, changing=True)

    def detach_iam_policy(self, *, name: str | None = None, users: Iterable[str] | None = None, groups: Iterable[str] | None = None, roles: Iterable[str] | None = None) -> iam_pb2.IamPolicy:
        'Detaches a policy from users, groups and roles. Errors: NotFound.\n\nname: The name of the policy.'
        return self._call('iam', 'Iam', 'DetachIamPolicy', {'name': name, 'users': users, 'groups': groups, 'roles': roles}, changing=True)

    def disable_framework(self, *, framework: str | None = None, bucket: str | None = None, reason: str | None = None) -> compliance_pb2.DisableFrameworkReply:
        'Disables a framework. Errors: InvalidArgument, NotFound (the framework is not enabled in that scope).\n\nframework: One of "hipaa", "pci", "soc2" or "iso27001".\n\nbucket: The bucket. Empty means the cluster and all its buckets.\n\nreason: The reason, which is recorded in the settings history.'
        return self._call('compliance', 'Compliance', 'DisableFramework', {'framework': framework, 'bucket': bucket, 'reason': reason}, changing=True)

    def drop_deliveries(self, *, ids: Iterable[str] | None = None, channel: str | None = None) -> alerts_pb2.ChangeDeliveriesReply:
        'Deletes dead letters. Errors: NotFound, InvalidArgument, Conflict (a delivery is not a dead letter).'
        return self._call('alerts', 'Alerts', 'DropDeliveries', {'ids': ids, 'channel': channel}, changing=True)

    def drop_staged_layout(self) -> layout_pb2.DropStagedLayoutReply:
        'Calls Layouts/DropStagedLayout.'
        return self._call('layout', 'Layouts', 'DropStagedLayout', {}, changing=True)

    def drop_view(self, *, name: str | None = None) -> sql_views_pb2.DropViewReply:
        'Drops a view. No objects are deleted, and running queries continue. Errors: NotFound.'
        return self._call('sql_views', 'SqlViews', 'DropView', {'name': name}, changing=True)

    def enable_framework(self, *, framework: str | None = None, bucket: str | None = None, reason: str | None = None) -> compliance_pb2.ComplianceStatus:
        'Enables a framework and runs its self-tests. Errors: InvalidArgument, NotFound, Conflict (an upgrade is in progress).\n\nframework: One of "hipaa", "pci", "soc2" or "iso27001".\n\nbucket: The bucket. Empty means the cluster and all its buckets.\n\nreason: The reason, which is recorded in the settings history.'
        return self._call('compliance', 'Compliance', 'EnableFramework', {'framework': framework, 'bucket': bucket, 'reason': reason}, changing=True)

    def end_silence(self, *, id: str | None = None) -> alerts_pb2.SilenceInfo:
        'Expires a silence immediately. Errors: NotFound.'
        return self._call('alerts', 'Alerts', 'EndSilence', {'id': id}, changing=True)

    def enroll_totp(self) -> compliance_pb2.TotpSecret:
        'Creates a TOTP secret for the caller, to be confirmed within 15 minutes. Errors: AlreadyExists, Conflict.'
        return self._call('compliance', 'Compliance', 'EnrollTotp', {}, changing=True)

    def expire_access(self, *, holders: Iterable[str] | None = None, note: str | None = None) -> reviews_pb2.AccessList:
        'Immediately expires access that is part of the open review. Errors: NotFound, Conflict, InvalidArgument, SafetyRefused.'
        return self._call('reviews', 'AccessReviews', 'ExpireAccess', {'holders': holders, 'note': note}, changing=True)

    def explain(self, *, id: str | None = None) -> jobs_pb2.ExplainReply:
        'Calls Jobs/Explain.\n\nid: The ID of a node, device, group, job, bucket or block, or BUCKET/KEY, or "cluster". The ID can be prefixed with its type, such as shard/3.'
        return self._call('jobs', 'Jobs', 'Explain', {'id': id}, changing=False)

    def explain_access(self, *, user: str | None = None, action: str | None = None, bucket: str | None = None, key: str | None = None, conditions: Mapping[str, str] | None = None, access_key: str | None = None) -> access_pb2.ExplainAccessReply:
        "Explains whether a user is allowed to perform an action, and why. Errors: NotFound (bucket or user), InvalidArgument (unknown action or condition key).\n\nuser: The user to evaluate, or role/NAME. Empty means an anonymous (unsigned) request.\n\naction: The action as written in policies, such as s3:GetObject.\n\nconditions: The condition keys of the simulated request, with their values.\n\naccess_key: One of the user's keys, whose own policy is then evaluated too."
        return self._call('access', 'BucketAccess', 'ExplainAccess', {'user': user, 'action': action, 'bucket': bucket, 'key': key, 'conditions': conditions, 'access_key': access_key}, changing=False)

    def explain_objective(self, *, name: str | None = None, month: str | None = None) -> slos_pb2.ObjectiveExplanation:
        'Explains what consumed the error budget of one objective. Errors: NotFound, InvalidArgument.\n\nmonth: The month, as in GetSloStatusRequest.'
        return self._call('slos', 'Slos', 'ExplainObjective', {'name': name, 'month': month}, changing=False)

    def explain_profile(self, *, what: str | None = None, tier: str | None = None, criticality: str | None = None, devices: int | None = None, nodes: int | None = None, zones: int | None = None, is_bucket: bool | None = None) -> profiles_pb2.ProfileExplanation:
        'Explains how a bucket or a profile stores data, and why. Errors: InvalidArgument, NotFound (no such bucket).\n\nwhat: The name of a bucket or a profile. Empty means auto.\n\ndevices: The number of devices in a simulated cluster. If `devices`, `nodes` and `zones` are all 0, this cluster is used.\n\nis_bucket: If true, `what` is a bucket, even if a profile has the same name.'
        return self._call('profiles', 'Profiles', 'ExplainProfile', {'what': what, 'tier': tier, 'criticality': criticality, 'devices': devices, 'nodes': nodes, 'zones': zones, 'is_bucket': is_bucket}, changing=False)

    def explain_setting(self, *, name: str | None = None, node: str | None = None, bucket: str | None = None, region: str | None = None) -> settings_pb2.SettingExplanation:
        'Explains a setting, and queries every node for the value that it uses. Errors: NotFound, InvalidArgument.'
        return self._call('settings', 'ClusterSettings', 'ExplainSetting', {'name': name, 'node': node, 'bucket': bucket, 'region': region}, changing=False)

    def explain_shard_mode(self) -> shards_pb2.ExplainShardModeReply:
        'Returns the sharding mode in effect and the criteria of all modes.'
        return self._call('shards', 'Shards', 'ExplainShardMode', {}, changing=False)

    def export_audit(self, *, filter: audit_pb2.AuditFilter | dict[str, Any] | None = None, format: str | None = None) -> Iterator[audit_pb2.AuditPiece]:
        'Calls Audit/ExportAudit.\n\nformat: One of jsonl, csv or cef. Empty means jsonl.'
        return self._call('audit', 'Audit', 'ExportAudit', {'filter': filter, 'format': format}, changing=True)

    def export_cluster_file(self, *, sections: Iterable[str] | None = None) -> cluster_file_pb2.ExportClusterFileReply:
        'Returns the configuration without its secrets. Errors: InvalidArgument, PermissionDenied.\n\nsections: Empty means all.'
        return self._call('cluster_file', 'ClusterFile', 'ExportClusterFile', {'sections': sections}, changing=False)

    def export_evidence(self, *, frameworks: Iterable[str] | None = None, from_unix_ms: int | None = None, to_unix_ms: int | None = None) -> Iterator[attestation_pb2.EvidencePiece]:
        'Streams the evidence for a period as a signed zip file. Errors: InvalidArgument, Busy, Unavailable.\n\nframeworks: The frameworks to report on. Empty means all.\n\nfrom_unix_ms: The start of the period. 0 means 90 days before the end.\n\nto_unix_ms: The end of the period. 0 or a future time means now.'
        return self._call('attestation', 'Attestation', 'ExportEvidence', {'frameworks': frameworks, 'from_unix_ms': from_unix_ms, 'to_unix_ms': to_unix_ms}, changing=True)

    def extend_version_list(self, *, previous: str | None = None, versions: Iterable[restores_pb2.ListedVersion | dict[str, Any]] | None = None, ranges: Iterable[restores_pb2.ListedRange | dict[str, Any]] | None = None) -> restores_pb2.ExtendVersionListReply:
        "Uploads a part of a list of versions, for the argument `only` of a restore. A list is kept for a day. Errors: InvalidArgument, NotFound (the list has expired), NoSpace.\n\nprevious: The ID from the previous part's response. It is empty for the first part.\n\nversions: At most 8,192 entries with 384 KiB of text. All parts together are sorted by bucket, key and version.\n\nranges: Only the first part can have ranges."
        return self._call('restores', 'Restores', 'ExtendVersionList', {'previous': previous, 'versions': versions, 'ranges': ranges}, changing=True)

    def flush_backup_policy(self, *, name: str | None = None) -> backups_pb2.BackupPolicyInfo:
        'Archives all changes that were acknowledged before the call, without waiting for the archive interval. Errors: NotFound, Conflict (the policy is not archiving), Unavailable (the archive did not get that far in 20 seconds, or the target cannot be read), Corrupt (the target lacks files of the newest backup or its archive).'
        return self._call('backups', 'Backups', 'FlushBackupPolicy', {'name': name}, changing=True)

    def follow_audit(self, *, filter: audit_pb2.AuditFilter | dict[str, Any] | None = None, cursor: int | None = None) -> Iterator[audit_pb2.AuditPage]:
        'Streams records as they are written. Each page contains the cursor to resume from.\n\ncursor: The sequence number to start at.'
        return self._call('audit', 'Audit', 'FollowAudit', {'filter': filter, 'cursor': cursor}, changing=True)

    def follow_feed(self, *, filter: diagnosis_pb2.FeedFilter | dict[str, Any] | None = None, node: str | None = None, cursors: Mapping[str, diagnosis_pb2.FeedCursor | dict[str, Any]] | None = None) -> Iterator[diagnosis_pb2.FeedPage]:
        'Streams the requests or the log lines of all nodes for 30 seconds. Errors: InvalidArgument, NotFound (node).\n\nnode: The name or ID of a node. Empty means all nodes.\n\ncursors: To continue an earlier stream, the last cursor of each node, by its name.'
        return self._call('diagnosis', 'Diagnosis', 'FollowFeed', {'filter': filter, 'node': node, 'cursors': cursors}, changing=True)

    def forecast_shards(self, *, shard: int | None = None) -> shards_pb2.ForecastShardsReply:
        'Returns the load forecast and the error of earlier forecasts. Errors: NotFound, Unavailable (the control group has no leader).\n\nshard: The shard to forecast. 0 returns all shards, without their `checks`.'
        return self._call('shards', 'Shards', 'ForecastShards', {'shard': shard}, changing=False)

    def geo_lag(self, *, bucket: str | None = None, by_shard: bool | None = None) -> geo_pb2.GeoLagReply:
        'Lists the replication backlogs, oldest first. An empty list means that all writes from before the call have been replicated.\n\nbucket: The bucket to list. Empty means all.'
        return self._call('geo', 'Geo', 'GeoLag', {'bucket': bucket, 'by_shard': by_shard}, changing=False)

    def geo_status(self) -> geo_pb2.GeoStatusReply:
        'Returns the replication lag and its cause for each other region.'
        return self._call('geo', 'Geo', 'GeoStatus', {}, changing=False)

    def get_access_key(self, *, id: str | None = None) -> admin_pb2.AccessKey:
        'Returns an access key with its policy, and without its secret. Errors: NotFound.'
        return self._call('iam', 'Iam', 'GetAccessKey', {'id': id}, changing=False)

    def get_alert(self, *, id: str | None = None) -> alerts_pb2.GetAlertReply:
        'Returns an open or resolved alert, with its rule and its deliveries. Errors: NotFound, InvalidArgument.\n\nid: An alert ID such as a17, or a rule name to get the most severe open alert of that rule.'
        return self._call('alerts', 'Alerts', 'GetAlert', {'id': id}, changing=False)

    def get_alert_channel(self, *, name: str | None = None) -> alert_channels_pb2.AlertChannel:
        'Returns an alert channel. Errors: NotFound.'
        return self._call('alert_channels', 'AlertChannels', 'GetAlertChannel', {'name': name}, changing=False)

    def get_approval(self, *, id: str | None = None) -> approvals_pb2.Approval:
        'Returns a request. Errors: NotFound.'
        return self._call('approvals', 'Approvals', 'GetApproval', {'id': id}, changing=False)

    def get_audit_status(self) -> audit_pb2.AuditStatus:
        'Returns how much of the audit log is signed, archived and anchored.'
        return self._call('audit', 'Audit', 'GetAuditStatus', {}, changing=False)

    def get_bandwidth(self, *, region: str | None = None) -> geo_pb2.BandwidthReply:
        'Lists the bandwidth limits for data that this region sends.\n\nregion: The destination region. Empty means all.'
        return self._call('geo', 'Geo', 'GetBandwidth', {'region': region}, changing=False)

    def get_bucket(self, *, name: str | None = None) -> admin_pb2.Bucket:
        'Returns one bucket with its usage.'
        return self._call('admin', 'Admin', 'GetBucket', {'name': name}, changing=False)

    def get_bucket_configuration(self, *, bucket: str | None = None) -> bucket_configuration_pb2.BucketConfigurationInfo:
        'Errors: NotFound.'
        return self._call('bucket_configuration', 'BucketConfiguration', 'GetBucketConfiguration', {'bucket': bucket}, changing=False)

    def get_bucket_regions(self, *, bucket: str | None = None) -> bucket_regions_pb2.BucketRegionsInfo:
        'Returns the multi-region settings of a bucket. Errors: NotFound (no such bucket, or no federation).'
        return self._call('bucket_regions', 'BucketRegions', 'GetBucketRegions', {'bucket': bucket}, changing=False)

    def get_bucket_rules(self, *, bucket: str | None = None) -> validation_pb2.BucketRules:
        'Calls Validation/GetBucketRules.'
        return self._call('validation', 'Validation', 'GetBucketRules', {'bucket': bucket}, changing=False)

    def get_compliance_report(self, *, framework: str | None = None, bucket: str | None = None, from_unix_ms: int | None = None, to_unix_ms: int | None = None, formats: Iterable[str] | None = None) -> attestation_pb2.GetComplianceReportReply:
        'Returns a report on the controls of a framework over a period. Errors: InvalidArgument.\n\nbucket: The bucket to report on. Empty means everywhere the framework was enabled.\n\nfrom_unix_ms: The start of the period. 0 means 90 days before the end.\n\nto_unix_ms: The end of the period. 0 or a future time means now.\n\nformats: The formats of the signed files to include: any of "json", "html" and "pdf".'
        return self._call('attestation', 'Attestation', 'GetComplianceReport', {'framework': framework, 'bucket': bucket, 'from_unix_ms': from_unix_ms, 'to_unix_ms': to_unix_ms, 'formats': formats}, changing=False)

    def get_compliance_status(self, *, framework: str | None = None, bucket: str | None = None) -> compliance_pb2.ComplianceStatus:
        'Returns the status of the compliance checks. Errors: InvalidArgument.\n\nframework: The framework to check. Empty means all.\n\nbucket: The bucket to check. Empty means all.'
        return self._call('compliance', 'Compliance', 'GetComplianceStatus', {'framework': framework, 'bucket': bucket}, changing=False)

    def get_conflict_side(self, *, bucket: str | None = None, key: str | None = None, id: str | None = None, current: bool | None = None) -> Iterator[admin_pb2.GetObjectReply]:
        'Streams the metadata of one version in a conflict, then its data. Errors: NotFound, InvalidArgument (encrypted with a customer-provided key), Conflict.\n\ncurrent: If true, returns the current version instead of the conflicting version.'
        return self._call('conflicts', 'Conflicts', 'GetConflictSide', {'bucket': bucket, 'key': key, 'id': id, 'current': current}, changing=False)

    def get_conflict_strategy(self, *, bucket: str | None = None) -> conflicts_pb2.ConflictStrategy:
        'Returns the conflict resolution strategy of a bucket. Errors: NotFound.'
        return self._call('conflicts', 'Conflicts', 'GetConflictStrategy', {'bucket': bucket}, changing=False)

    def get_crypto(self) -> classes_pb2.CryptoStanding:
        'Returns the cryptography status. The libraries listed are those of the responding node.'
        return self._call('classes', 'DataClasses', 'GetCrypto', {}, changing=False)

    def get_disposal(self, *, job: str | None = None) -> classes_pb2.DisposalCertificate:
        'Calls DataClasses/GetDisposal.'
        return self._call('classes', 'DataClasses', 'GetDisposal', {'job': job}, changing=False)

    def get_drill_report(self, *, drill: str | None = None, format: str | None = None) -> drills_pb2.DrillReportFile:
        'Returns a drill report as a signed file. Errors: NotFound, InvalidArgument.\n\ndrill: A job, or a scenario name to get its latest report.\n\nformat: One of "json" (the default), "html" or "pdf".'
        return self._call('drills', 'Drills', 'GetDrillReport', {'drill': drill, 'format': format}, changing=False)

    def get_event(self, *, id: str | None = None) -> events_pb2.GetEventReply:
        'Returns one event with its causes and effects.'
        return self._call('events', 'Events', 'GetEvent', {'id': id}, changing=False)

    def get_free_space(self) -> backups_pb2.GetFreeSpaceReply:
        'Reports the free space of the responding node, which limits the changes that shards keep for backups.'
        return self._call('backups', 'Backups', 'GetFreeSpace', {}, changing=False)

    def get_iam_policy(self, *, name: str | None = None) -> iam_pb2.IamPolicy:
        'Returns a policy with its document. Errors: NotFound.'
        return self._call('iam', 'Iam', 'GetIamPolicy', {'name': name}, changing=False)

    def get_iam_role(self, *, name: str | None = None) -> iam_pb2.IamRole:
        'Returns one role.'
        return self._call('iam', 'Iam', 'GetIamRole', {'name': name}, changing=False)

    def get_incident(self, *, id: str | None = None) -> incidents_pb2.GetIncidentReply:
        'Returns an incident with its timeline. Errors: NotFound.'
        return self._call('incidents', 'Incidents', 'GetIncident', {'id': id}, changing=False)

    def get_inventory(self, *, local: bool | None = None) -> advisories_pb2.Inventory:
        'Lists the Python packages and the native libraries that the nodes run.\n\nlocal: If true, returns only the inventory of the responding node.'
        return self._call('advisories', 'Advisories', 'GetInventory', {'local': local}, changing=False)

    def get_job(self, *, job: str | None = None) -> jobs_pb2.JobInfo:
        'Calls Jobs/GetJob.'
        return self._call('jobs', 'Jobs', 'GetJob', {'job': job}, changing=False)

    def get_ldap(self) -> ldap_pb2.LdapStatus:
        "Returns the directory's settings, without the password."
        return self._call('ldap', 'Ldap', 'GetLdap', {}, changing=False)

    def get_links(self) -> diagnosis_pb2.NodeLinks:
        'Returns the network links of the responding node. Nodes call this method on each other.'
        return self._call('diagnosis', 'Diagnosis', 'GetLinks', {}, changing=False)

    def get_new_buckets(self) -> access_pb2.NewBuckets:
        'Returns the default access settings for new buckets.'
        return self._call('access', 'BucketAccess', 'GetNewBuckets', {}, changing=False)

    def get_object(self, *, bucket: str | None = None, key: str | None = None, version: str | None = None) -> Iterator[admin_pb2.GetObjectReply]:
        'Calls Admin/GetObject.\n\nversion: The version ID. Empty means the latest version.'
        return self._call('admin', 'Admin', 'GetObject', {'bucket': bucket, 'key': key, 'version': version}, changing=False)

    def get_objects(self, *, bucket: str | None = None, objects: Iterable[bulk_pb2.GetObjectsRequest.Listed | dict[str, Any]] | None = None) -> bulk_pb2.BulkReply:
        'Reads small objects concurrently. Each object is returned only if it has not changed since it was listed.'
        return self._call('bulk', 'Bulk', 'GetObjects', {'bucket': bucket, 'objects': objects}, changing=False)

    def get_overview(self) -> diagnosis_pb2.Overview:
        'Returns everything that `dwctl top` shows. Does not wake hibernating groups.'
        return self._call('diagnosis', 'Diagnosis', 'GetOverview', {}, changing=False)

    def get_part_sizes(self, *, bucket: str | None = None, key: str | None = None, etag: str | None = None) -> bulk_pb2.GetPartSizesReply:
        'Returns the part sizes of an object, which are required to compute its ETag. Errors: Conflict.'
        return self._call('bulk', 'Bulk', 'GetPartSizes', {'bucket': bucket, 'key': key, 'etag': etag}, changing=False)

    def get_piece(self, *, node: str | None = None, name: str | None = None) -> diagnosis_pb2.Piece:
        'Returns one file of a support bundle. Errors: NotFound (node or file), Unavailable, DeadlineExceeded.\n\nnode: The name or ID of the node. Empty means the responding node.\n\nname: One of "log.jsonl", "machine.json", "metrics.txt", "stacks.txt" or "warnings.jsonl".'
        return self._call('diagnosis', 'Diagnosis', 'GetPiece', {'node': node, 'name': name}, changing=False)

    def get_refusals(self, *, caller: str | None = None) -> diagnosis_pb2.ListRefusalsReply:
        'Returns the refusals of the responding node. Nodes call this method on each other.\n\ncaller: An access key ID or a user name. Empty means all callers.'
        return self._call('diagnosis', 'Diagnosis', 'GetRefusals', {'caller': caller}, changing=False)

    def get_remote_bucket_policy(self, *, name: str | None = None, bucket: str | None = None) -> remotes_pb2.RemoteBucketPolicy:
        "Asks the remote for a bucket's policy. Errors: InvalidArgument, NotFound, PermissionDenied, Unavailable."
        return self._call('remotes', 'Remotes', 'GetRemoteBucketPolicy', {'name': name, 'bucket': bucket}, changing=False)

    def get_restore(self, *, job: str | None = None) -> restores_pb2.RestoreInfo:
        'Returns the recovery point of a restore, and its verification result after it has finished.'
        return self._call('restores', 'Restores', 'GetRestore', {'job': job}, changing=False)

    def get_runbook_run(self, *, job: str | None = None, brief: bool | None = None) -> runbooks_pb2.RunbookRun:
        'Returns a run with its steps. Errors: NotFound.\n\nbrief: If true, omits the source, inputs and outputs.'
        return self._call('runbooks', 'Runbooks', 'GetRunbookRun', {'job': job, 'brief': brief}, changing=False)

    def get_security_status(self) -> monitor_pb2.SecurityStatus:
        'Calls Monitor/GetSecurityStatus.'
        return self._call('monitor', 'Monitor', 'GetSecurityStatus', {}, changing=False)

    def get_slo_report(self, *, month: str | None = None, format: str | None = None) -> slos_pb2.SloReportFile:
        'Returns the report for one month as a file. Errors: NotFound, InvalidArgument.\n\nmonth: A month such as "2026-11", or "this" or "last".\n\nformat: One of "markdown" (the default), "html" or "pdf".'
        return self._call('slos', 'Slos', 'GetSloReport', {'month': month, 'format': format}, changing=False)

    def get_slo_status(self, *, month: str | None = None) -> slos_pb2.SloStatus:
        'Returns the error budget and the burn rates of every objective. Errors: InvalidArgument.\n\nmonth: A month such as "2026-11", or "this" or "last". Empty means the last 30 days.'
        return self._call('slos', 'Slos', 'GetSloStatus', {'month': month}, changing=False)

    def get_sql_usage(self, *, days: int | None = None) -> sql_pb2.SqlUsage:
        'Returns the daily usage of each user.\n\ndays: The number of days, including today. 0 means 1, and the maximum is 31.'
        return self._call('sql', 'Sql', 'GetSqlUsage', {'days': days}, changing=False)

    def get_token(self, *, id: str | None = None) -> tokens_pb2.Token:
        'Returns a token, without its secret. Errors: NotFound.'
        return self._call('tokens', 'Tokens', 'GetToken', {'id': id}, changing=False)

    def get_traffic(self) -> diagnosis_pb2.NodeTraffic:
        'Returns the S3 traffic counters of the responding node. Nodes call this method on each other.'
        return self._call('diagnosis', 'Diagnosis', 'GetTraffic', {}, changing=False)

    def get_user(self, *, name: str | None = None) -> admin_pb2.User:
        'Returns one user with their access keys, but without secrets.'
        return self._call('admin', 'Admin', 'GetUser', {'name': name}, changing=False)

    def get_view(self, *, name: str | None = None) -> sql_views_pb2.SqlView:
        'Returns a view. Errors: NotFound.'
        return self._call('sql_views', 'SqlViews', 'GetView', {'name': name}, changing=False)

    def grant_approval(self, *, id: str | None = None) -> approvals_pb2.Approval:
        'Approves a request of this region. Errors: NotFound, Conflict (it is closed, or belongs to another region), PermissionDenied (the caller is not independent of the requester).'
        return self._call('approvals', 'Approvals', 'GrantApproval', {'id': id}, changing=True)

    def heal_status(self, *, local: bool | None = None) -> heal_pb2.HealStatusReply:
        'Calls Healing/HealStatus.'
        return self._call('heal', 'Healing', 'HealStatus', {'local': local}, changing=False)

    def hold_audit(self, *, reason: str | None = None) -> audit_pb2.AuditStatus:
        'Places or releases a legal hold on all archived segments.\n\nreason: The reason for the legal hold. Empty releases the hold.'
        return self._call('audit', 'Audit', 'HoldAudit', {'reason': reason}, changing=True)

    def hold_backup(self, *, name: str | None = None, backup: str | None = None, reason: str | None = None, release: bool | None = None) -> repositories_pb2.HoldBackupReply:
        'Places or releases a legal hold on a backup. Errors: NotFound, InvalidArgument, Conflict (the repository is read-only), Busy (a prune is running).'
        return self._call('repositories', 'Repositories', 'HoldBackup', {'name': name, 'backup': backup, 'reason': reason, 'release': release}, changing=True)

    def init_region(self, *, name: str | None = None, endpoints: Iterable[str] | None = None, priority: int | None = None, untried: bool | None = None) -> regions_pb2.RegionInfo:
        "Creates a federation with this cluster as its first region. Errors: InvalidArgument, Conflict (the cluster is already in a federation).\n\nendpoints: The host:port addresses at which other regions reach this region. Empty means the responding node's address.\n\nuntried: If true, skips the connectivity test. Use it if the endpoints are not reachable from inside the region."
        return self._call('regions', 'Regions', 'InitRegion', {'name': name, 'endpoints': endpoints, 'priority': priority, 'untried': untried}, changing=True)

    def inspect(self) -> consensus_pb2.InspectReply:
        "Returns this node's state for recovery planning. Only nodes call this method, PrepareRecovery and CommitRecovery."
        return self._call('consensus', 'Consensus', 'Inspect', {}, changing=True)

    def inspect_backup(self, *, policy: str | None = None) -> backups_pb2.InspectBackupReply:
        "Inspects a policy's newest backup on its target, for a node that has not mounted the repository's directory."
        return self._call('backups', 'Backups', 'InspectBackup', {'policy': policy}, changing=True)

    def invite_region(self, *, name: str | None = None, witness: bool | None = None, priority: int | None = None, minutes: int | None = None) -> regions_pb2.InviteRegionReply:
        'Creates a token that lets one cluster join the federation. Errors: InvalidArgument, AlreadyExists, NotFound (no federation).\n\nwitness: If true, the region is a witness, which votes but stores no objects.\n\nminutes: The lifetime of the token, in minutes. 0 means one hour.'
        return self._call('regions', 'Regions', 'InviteRegion', {'name': name, 'witness': witness, 'priority': priority, 'minutes': minutes}, changing=True)

    def issue_operator(self, *, name: str | None = None, role: str | None = None, certificate_request: bytes | None = None, buckets: Iterable[str] | None = None) -> operators_pb2.IssuedOperator:
        'Issues a certificate to an operator whose certificate has expired or was lost. Only the node itself can call this method, so the caller needs read access to the node\'s key. It also works without a quorum.\n\ncertificate_request: A certificate signing request, in PEM format.\n\nbuckets: Restricts the operator to these buckets. A pattern such as "team-*" matches all names with that prefix.'
        return self._call('operators', 'Operators', 'IssueOperator', {'name': name, 'role': role, 'certificate_request': certificate_request, 'buckets': buckets}, changing=True)

    def join(self, *, name: str | None = None, node_id: str | None = None, certificate_request: bytes | None = None, sealing_key: bytes | None = None, grpc: str | None = None, s3: str | None = None, admin: str | None = None, region: str | None = None, zone: str | None = None, rack: str | None = None, version_newest: int | None = None, own_settings: Iterable[str] | None = None) -> admin_pb2.JoinReply:
        "Adds a node to the cluster. This is the only method that the certificate in a join token can call.\n\nnode_id: The node ID, generated by the joining node.\n\ncertificate_request: A certificate signing request in PEM format, for an EC P-256 key.\n\nsealing_key: An X25519 public key of 32 bytes.\n\nversion_newest: The newest command version that the joining daemon supports. 0 means an older daemon that supports the first.\n\nown_settings: The cluster settings for which the node's file or environment has a value."
        return self._call('admin', 'Admin', 'Join', {'name': name, 'node_id': node_id, 'certificate_request': certificate_request, 'sealing_key': sealing_key, 'grpc': grpc, 's3': s3, 'admin': admin, 'region': region, 'zone': zone, 'rack': rack, 'version_newest': version_newest, 'own_settings': own_settings}, changing=True)

    def join_region(self, *, token: str | None = None, endpoints: Iterable[str] | None = None, untried: bool | None = None, merge: Iterable[str] | None = None) -> regions_pb2.RegionInfo:
        'Adds this cluster as a region to the federation that issued the token, and starts seeding it. The call can be repeated. Errors: InvalidArgument, PermissionDenied (the token was already used), Conflict (the cluster is in another federation).\n\nendpoints: The addresses at which other regions reach this region, as in InitRegionRequest.\n\nuntried: If true, skips the connectivity test, as in InitRegionRequest.\n\nmerge: Names such as user/ann or group/* that mean the same in both clusters.'
        return self._call('regions', 'Regions', 'JoinRegion', {'token': token, 'endpoints': endpoints, 'untried': untried, 'merge': merge}, changing=True)

    def key_lag(self, *, bucket: str | None = None, key: str | None = None, region: str | None = None) -> geo_pb2.GeoChanges:
        'Returns which regions have the versions of one key.'
        return self._call('geo', 'Geo', 'KeyLag', {'bucket': bucket, 'key': key, 'region': region}, changing=False)

    def keyring_status(self) -> keys_pb2.KeyringStatusReply:
        'Calls Keys/KeyringStatus.'
        return self._call('keys', 'Keys', 'KeyringStatus', {}, changing=False)

    def lend_drill_identity(self, *, job: str | None = None, identity: bytes | None = None) -> drills_pb2.LendDrillIdentityReply:
        'Passes the escrow identity to a running key-loss drill. The drill does not keep it. Errors: NotFound, Conflict, InvalidArgument.'
        return self._call('drills', 'Drills', 'LendDrillIdentity', {'job': job, 'identity': identity}, changing=True)

    def lint_runbook(self, *, name: str | None = None, source: str | None = None) -> runbooks_pb2.RunbookInfo:
        'Validates a runbook, and returns its description or its problems. Errors: NotFound.\n\nname: The name of a built-in or stored runbook.\n\nsource: The YAML source of a runbook. Used if `name` is empty.'
        return self._call('runbooks', 'Runbooks', 'LintRunbook', {'name': name, 'source': source}, changing=True)

    def list_access(self, *, review: str | None = None, skip: int | None = None) -> reviews_pb2.AccessList:
        'Lists who has which access, either as recorded by a review or currently. Errors: NotFound.\n\nreview: The review ID. Empty means the open review, or the current access if no review is open.\n\nskip: The number of entries to skip.'
        return self._call('reviews', 'AccessReviews', 'ListAccess', {'review': review, 'skip': skip}, changing=False)

    def list_access_reviews(self) -> reviews_pb2.ListAccessReviewsReply:
        'Lists the access reviews, oldest first.'
        return self._call('reviews', 'AccessReviews', 'ListAccessReviews', {}, changing=False)

    def list_alert_channels(self) -> alert_channels_pb2.ListAlertChannelsReply:
        'Calls AlertChannels/ListAlertChannels.'
        return self._call('alert_channels', 'AlertChannels', 'ListAlertChannels', {}, changing=False)

    def list_alert_history(self, *, since_unix_ms: int | None = None, matchers: Iterable[str] | None = None, limit: int | None = None) -> alerts_pb2.ListAlertHistoryReply:
        'Lists resolved alerts, with the mean time to acknowledge and the mean time to resolve. Errors: InvalidArgument.\n\nsince_unix_ms: Lists only alerts that were resolved since this time.\n\nlimit: The number of most recent alerts to return. 0 means 100, and the maximum is 1,000.'
        return self._call('alerts', 'Alerts', 'ListAlertHistory', {'since_unix_ms': since_unix_ms, 'matchers': matchers, 'limit': limit}, changing=False)

    def list_alert_rules(self, *, name: str | None = None) -> alerts_pb2.ListAlertRulesReply:
        'Lists the alert rules with their current settings. Errors: NotFound.\n\nname: If set, lists only this rule.'
        return self._call('alerts', 'Alerts', 'ListAlertRules', {'name': name}, changing=False)

    def list_alerts(self, *, matchers: Iterable[str] | None = None, limit: int | None = None) -> alerts_pb2.ListAlertsReply:
        'Lists the unresolved alerts, most severe first. Errors: InvalidArgument.\n\nlimit: The maximum number of alerts to return. 0 means 1,000, which is also the maximum.'
        return self._call('alerts', 'Alerts', 'ListAlerts', {'matchers': matchers, 'limit': limit}, changing=False)

    def list_allowances(self) -> monitor_pb2.ListAllowancesReply:
        'Calls Monitor/ListAllowances.'
        return self._call('monitor', 'Monitor', 'ListAllowances', {}, changing=False)

    def list_approvals(self, *, all: bool | None = None) -> approvals_pb2.ListApprovalsReply:
        'Lists the requests of all regions, oldest first.\n\nall: If true, also lists closed requests, and operations that did not have to wait.'
        return self._call('approvals', 'Approvals', 'ListApprovals', {'all': all}, changing=False)

    def list_backup_policies(self, *, name: str | None = None, inspect: bool | None = None) -> backups_pb2.ListBackupPoliciesReply:
        'Lists the backup policies. Works even if a backup target is unreachable. Errors: NotFound.\n\nname: The policy to list. Empty means all.\n\ninspect: Whether to inspect the targets now, for up to 20 seconds, instead of reporting their last periodic inspection.'
        return self._call('backups', 'Backups', 'ListBackupPolicies', {'name': name, 'inspect': inspect}, changing=False)

    def list_backups(self, *, name: str | None = None, backup: str | None = None, policy: str | None = None) -> repositories_pb2.ListBackupsReply:
        'Lists the backups in a repository. Errors: NotFound.\n\nbackup: If set, lists only this backup, such as b17.\n\npolicy: If set, lists only the backups of this policy.'
        return self._call('repositories', 'Repositories', 'ListBackups', {'name': name, 'backup': backup, 'policy': policy}, changing=False)

    def list_break_glass(self, *, bucket: str | None = None) -> compliance_pb2.ListGrantsReply:
        'Calls Compliance/ListBreakGlass.\n\nbucket: The bucket to list. Empty means all.'
        return self._call('compliance', 'Compliance', 'ListBreakGlass', {'bucket': bucket}, changing=False)

    def list_bucket_grants(self, *, bucket: str | None = None, after: str | None = None, limit: int | None = None) -> access_pb2.ListBucketGrantsReply:
        "Lists everybody who can use a bucket, with the reasons. If ACLs are enabled, it reads all its objects' ACLs. Errors: NotFound; Conflict or Unavailable if this region lacks some of those objects.\n\nafter: The next_after of the previous page.\n\nlimit: A page ends with the principal or key that reaches this many grants. Default and maximum: 2,000."
        return self._call('access', 'BucketAccess', 'ListBucketGrants', {'bucket': bucket, 'after': after, 'limit': limit}, changing=False)

    def list_bucket_usage(self, *, bucket: str | None = None, after: str | None = None) -> usage_pb2.UsagePage:
        'Lists the usage of buckets, by name. Errors: NotFound, Unavailable.\n\nbucket: Empty means all buckets, including deleted ones that still have a trash.\n\nafter: The `next_after` of the previous page.'
        return self._call('usage', 'DiskUsage', 'ListBucketUsage', {'bucket': bucket, 'after': after}, changing=False)

    def list_buckets(self, *, after: str | None = None, limit: int | None = None, without_usage: bool | None = None, owner: str | None = None) -> admin_pb2.ListBucketsReply:
        "Calls Admin/ListBuckets.\n\nafter: Lists only buckets whose names sort after this name.\n\nlimit: The maximum number of buckets to return, at most 1,000. 0 means all.\n\nwithout_usage: If true, omits bucket usage and does not query the shards.\n\nowner: If set, lists only this user's buckets."
        return self._call('admin', 'Admin', 'ListBuckets', {'after': after, 'limit': limit, 'without_usage': without_usage, 'owner': owner}, changing=False)

    def list_class_proposals(self, *, dismissed: bool | None = None) -> classes_pb2.ListClassProposalsReply:
        'Calls DataClasses/ListClassProposals.\n\ndismissed: If true, also lists dismissed proposals.'
        return self._call('classes', 'DataClasses', 'ListClassProposals', {'dismissed': dismissed}, changing=False)

    def list_classes(self, *, bucket: str | None = None) -> classes_pb2.ListClassesReply:
        'Calls DataClasses/ListClasses.\n\nbucket: The bucket to list. Empty means all classified buckets.'
        return self._call('classes', 'DataClasses', 'ListClasses', {'bucket': bucket}, changing=False)

    def list_cluster_settings(self, *, name: str | None = None, node: str | None = None, bucket: str | None = None, region: str | None = None) -> settings_pb2.ListClusterSettingsReply:
        'Lists the cluster settings. Errors: NotFound (setting, node, bucket or region), InvalidArgument.\n\nname: If set, lists only this setting.\n\nnode: If `node`, `bucket` or `region` is set, lists only the settings that can be set for it, with their effective values there.'
        return self._call('settings', 'ClusterSettings', 'ListClusterSettings', {'name': name, 'node': node, 'bucket': bucket, 'region': region}, changing=False)

    def list_conflict_decisions(self, *, bucket: str | None = None) -> conflicts_pb2.ListConflictDecisionsReply:
        'Lists the latest 500 conflict resolutions in this region, newest first. Errors: NotFound.'
        return self._call('conflicts', 'Conflicts', 'ListConflictDecisions', {'bucket': bucket}, changing=False)

    def list_conflicts(self, *, bucket: str | None = None, prefix: str | None = None, region: str | None = None, after: str | None = None) -> conflicts_pb2.ListConflictsReply:
        "Lists a page of a bucket's open conflicts, sorted by key and newest conflicting version first. Errors: NotFound, InvalidArgument.\n\nregion: Lists only conflicting versions that were written in the specified region. With this filter, an empty page is not always the last page.\n\nafter: The `next_after` value from the previous page."
        return self._call('conflicts', 'Conflicts', 'ListConflicts', {'bucket': bucket, 'prefix': prefix, 'region': region, 'after': after}, changing=False)

    def list_controls(self, *, framework: str | None = None, bucket: str | None = None) -> attestation_pb2.ListControlsReply:
        'Lists the controls of the compliance frameworks, with their current status. Errors: InvalidArgument.\n\nframework: The framework to list. Empty means all.\n\nbucket: The bucket to assess. Empty means everywhere the framework is enabled.'
        return self._call('attestation', 'Attestation', 'ListControls', {'framework': framework, 'bucket': bucket}, changing=False)

    def list_damaged(self, *, bucket: str | None = None, after: str | None = None, pages: bool | None = None, unrepairable: bool | None = None, devices: Iterable[str] | None = None, nodes: Iterable[str] | None = None, metadata_disks: Iterable[str] | None = None, racks: Iterable[str] | None = None, zones: Iterable[str] | None = None, trash: bool | None = None) -> heal_pb2.ListDamagedReply:
        "Returns a page of the versions of a bucket that cannot be read, or that a loss would destroy. Under a compliance framework, only admins may call it. Errors: InvalidArgument, NotFound, Unavailable. If a shard does not answer, the error's field `next_after` continues the list after that shard.\n\nafter: The previous page's `next_after`.\n\npages: If true, every fragment is read and verified. Otherwise the devices answer from their indexes.\n\nunrepairable: If true, readable versions in blocks that cannot be repaired are listed too.\n\ntrash: If true, the bucket's trash is checked instead. It excludes `pages` and a supposed loss."
        return self._call('heal', 'Healing', 'ListDamaged', {'bucket': bucket, 'after': after, 'pages': pages, 'unrepairable': unrepairable, 'devices': devices, 'nodes': nodes, 'metadata_disks': metadata_disks, 'racks': racks, 'zones': zones, 'trash': trash}, changing=False)

    def list_dead_letters(self, *, bucket: str | None = None, key: str | None = None, region: str | None = None) -> geo_pb2.GeoChanges:
        'Lists the changes that a region has rejected.'
        return self._call('geo', 'Geo', 'ListDeadLetters', {'bucket': bucket, 'key': key, 'region': region}, changing=False)

    def list_deliveries(self, *, channel: str | None = None) -> alerts_pb2.ListDeliveriesReply:
        'Lists the pending deliveries and the dead letters in the outbox.\n\nchannel: If set, lists only the deliveries for this channel.'
        return self._call('alerts', 'Alerts', 'ListDeliveries', {'channel': channel}, changing=False)

    def list_devices(self, *, local: bool | None = None) -> devices_pb2.ListDevicesReply:
        'Lists the devices of all nodes, or with `local` only those of the responding node. Operators and nodes can call it.'
        return self._call('devices', 'Devices', 'ListDevices', {'local': local}, changing=False)

    def list_disposals(self) -> classes_pb2.ListDisposalsReply:
        'Calls DataClasses/ListDisposals.'
        return self._call('classes', 'DataClasses', 'ListDisposals', {}, changing=False)

    def list_drills(self, *, scenario: str | None = None) -> drills_pb2.ListDrillsReply:
        'Lists the drill scenarios with their schedules and latest results.\n\nscenario: If set, lists only this scenario, with all its retained runs.'
        return self._call('drills', 'Drills', 'ListDrills', {'scenario': scenario}, changing=False)

    def list_escalations(self) -> alerts_pb2.ListEscalationsReply:
        'Lists the escalation policies in evaluation order.'
        return self._call('alerts', 'Alerts', 'ListEscalations', {}, changing=False)

    def list_events(self, *, after: str | None = None, before: str | None = None, since_unix_ms: int | None = None, node: str | None = None, device: str | None = None, bucket: str | None = None, job: str | None = None, shard: int | None = None, kinds: Iterable[str] | None = None, warnings: bool | None = None, latest: bool | None = None, limit: int | None = None) -> events_pb2.ListEventsReply:
        'Lists a page of events. To follow the history, call again with `after` set to the last event if `more` is true, or to `newest` otherwise.\n\nafter: Lists only events after this event. Empty starts at the oldest.\n\nbefore: Lists only events before this event. Empty continues to the newest.\n\nnode: The name or ID of a node. Removed nodes are also accepted.\n\ndevice: A device ID or ID prefix.\n\nshard: A group ID. 0 is the control group.\n\nkinds: Lists only events of these types. A prefix such as "node" matches "node.down" and similar types.\n\nwarnings: If true, omits informational events.\n\nlatest: If true, returns the last matching events instead of the first.\n\nlimit: The page size. 0 means 100, and the maximum is 1,000.'
        return self._call('events', 'Events', 'ListEvents', {'after': after, 'before': before, 'since_unix_ms': since_unix_ms, 'node': node, 'device': device, 'bucket': bucket, 'job': job, 'shard': shard, 'kinds': kinds, 'warnings': warnings, 'latest': latest, 'limit': limit}, changing=False)

    def list_failovers(self) -> failover_pb2.ListFailoversReply:
        'Lists the most recent failovers between regions and within this region, newest first.'
        return self._call('failover', 'Failovers', 'ListFailovers', {}, changing=False)

    def list_fields(self, *, name: str | None = None) -> validation_pb2.ListFieldsReply:
        'Calls Validation/ListFields.\n\nname: The field to list. Empty means all.'
        return self._call('validation', 'Validation', 'ListFields', {'name': name}, changing=False)

    def list_folder_usage(self, *, bucket: str | None = None, prefix: str | None = None, after: str | None = None) -> usage_pb2.UsagePage:
        'Scans some keys of a prefix, and sums them by folder. A folder can be on several pages. Errors: NotFound.\n\nafter: The `next_after` of the previous page.'
        return self._call('usage', 'DiskUsage', 'ListFolderUsage', {'bucket': bucket, 'prefix': prefix, 'after': after}, changing=False)

    def list_goals(self, *, bucket: str | None = None, after: str | None = None) -> topology_pb2.ListGoalsReply:
        'Lists whether buckets meet their survival goals. Errors: NotFound (no such bucket).\n\nbucket: The bucket to list. Empty means all buckets that have a goal.\n\nafter: The last bucket of the previous page.'
        return self._call('topology', 'Topology', 'ListGoals', {'bucket': bucket, 'after': after}, changing=False)

    def list_grants(self, *, bucket: str | None = None) -> compliance_pb2.ListGrantsReply:
        'Calls Compliance/ListGrants.\n\nbucket: The bucket to list. Empty means all.'
        return self._call('compliance', 'Compliance', 'ListGrants', {'bucket': bucket}, changing=False)

    def list_hot_keys(self, *, shard: int | None = None, limit: int | None = None) -> shards_pb2.ListHotKeysReply:
        'Lists the most frequently used keys in one shard or in the 16 busiest shards. Errors: NotFound.\n\nshard: The shard to inspect. 0 means the busiest shards.\n\nlimit: The maximum number of keys to return. 0 means 100, which is also the maximum.'
        return self._call('shards', 'Shards', 'ListHotKeys', {'shard': shard, 'limit': limit}, changing=False)

    def list_iam_groups(self) -> iam_pb2.ListIamGroupsReply:
        'Lists the groups.'
        return self._call('iam', 'Iam', 'ListIamGroups', {}, changing=False)

    def list_iam_policies(self) -> iam_pb2.ListIamPoliciesReply:
        'Lists the policies, without their documents.'
        return self._call('iam', 'Iam', 'ListIamPolicies', {}, changing=False)

    def list_iam_roles(self) -> iam_pb2.ListIamRolesReply:
        'Lists the roles.'
        return self._call('iam', 'Iam', 'ListIamRoles', {}, changing=False)

    def list_incidents(self, *, all: bool | None = None) -> incidents_pb2.ListIncidentsReply:
        'Lists the open incidents, followed by the closed incidents if requested. Each group is sorted newest first.\n\nall: If true, also lists closed incidents.'
        return self._call('incidents', 'Incidents', 'ListIncidents', {'all': all}, changing=False)

    def list_jobs(self, *, over: bool | None = None, kind: str | None = None, before: str | None = None, limit: int | None = None) -> jobs_pb2.ListJobsReply:
        'Calls Jobs/ListJobs.\n\nover: If true, also lists finished jobs.\n\nbefore: Lists only jobs that are older than this job. Empty starts at the newest.'
        return self._call('jobs', 'Jobs', 'ListJobs', {'over': over, 'kind': kind, 'before': before, 'limit': limit}, changing=False)

    def list_key_holders(self) -> compliance_pb2.ListKeyHoldersReply:
        'Calls Compliance/ListKeyHolders.'
        return self._call('compliance', 'Compliance', 'ListKeyHolders', {}, changing=False)

    def list_lockouts(self) -> monitor_pb2.LockoutsReply:
        'Calls Monitor/ListLockouts.'
        return self._call('monitor', 'Monitor', 'ListLockouts', {}, changing=False)

    def list_metrics(self, *, containing: str | None = None) -> metrics_pb2.ListMetricsReply:
        'Lists the metrics that can be queried.\n\ncontaining: Lists only metrics whose name or description contains this text.'
        return self._call('metrics', 'Metrics', 'ListMetrics', {'containing': containing}, changing=False)

    def list_migrations(self) -> upgrades_pb2.ListMigrationsReply:
        'Lists the migrations that the responding node knows, with their progress.'
        return self._call('upgrades', 'Upgrades', 'ListMigrations', {}, changing=False)

    def list_mirrors(self) -> remotes_pb2.ListMirrorsReply:
        'Calls Remotes/ListMirrors.'
        return self._call('remotes', 'Remotes', 'ListMirrors', {}, changing=False)

    def list_missing_versions(self, *, job: str | None = None, after: str | None = None) -> restores_pb2.ListMissingVersionsReply:
        "Returns a page of the versions that a restore could not restore, and that the cluster still lacks. It reads the repository. Errors: NotFound, Conflict (the restore has not come to its end), InvalidArgument.\n\nafter: The previous page's `next_after`."
        return self._call('restores', 'Restores', 'ListMissingVersions', {'job': job, 'after': after}, changing=False)

    def list_neighbours(self, *, bucket: str | None = None, key: str | None = None, block: str | None = None) -> admin_pb2.ListNeighboursReply:
        'Calls Admin/ListNeighbours.\n\nblock: The hex ID of a block that healing reports for this key. Empty means the block of the current object.'
        return self._call('admin', 'Admin', 'ListNeighbours', {'bucket': bucket, 'key': key, 'block': block}, changing=False)

    def list_object_versions(self, *, bucket: str | None = None, prefix: str | None = None, exact: bool | None = None, delimiter: str | None = None, after_key: str | None = None, after_version: str | None = None, limit: int | None = None) -> browsing_pb2.ListObjectVersionsReply:
        'Lists a page of object versions, sorted by key and newest first within each key. Errors: InvalidArgument.\n\nexact: If true, lists only the key that equals `prefix`.\n\nlimit: The page size. 0 means 1,000, which is also the maximum.'
        return self._call('browsing', 'Browsing', 'ListObjectVersions', {'bucket': bucket, 'prefix': prefix, 'exact': exact, 'delimiter': delimiter, 'after_key': after_key, 'after_version': after_version, 'limit': limit}, changing=False)

    def list_objectives(self) -> slos_pb2.ListObjectivesReply:
        "Lists the objectives, both the tier's defaults and the applied ones."
        return self._call('slos', 'Slos', 'ListObjectives', {}, changing=False)

    def list_objects(self, *, bucket: str | None = None, prefix: str | None = None, delimiter: str | None = None, after: str | None = None, limit: int | None = None) -> admin_pb2.ListObjectsReply:
        'Calls Admin/ListObjects.\n\nlimit: The maximum number of results. 0 means 1,000.'
        return self._call('admin', 'Admin', 'ListObjects', {'bucket': bucket, 'prefix': prefix, 'delimiter': delimiter, 'after': after, 'limit': limit}, changing=False)

    def list_oidc_providers(self) -> iam_pb2.ListOidcProvidersReply:
        'Lists the OIDC providers, without their certificates and keys.'
        return self._call('iam', 'Iam', 'ListOidcProviders', {}, changing=False)

    def list_operators(self) -> operators_pb2.ListOperatorsReply:
        'Calls Operators/ListOperators.'
        return self._call('operators', 'Operators', 'ListOperators', {}, changing=False)

    def list_profiles(self) -> profiles_pb2.ListProfilesReply:
        'Calls Profiles/ListProfiles.'
        return self._call('profiles', 'Profiles', 'ListProfiles', {}, changing=False)

    def list_queries(self, *, ended: bool | None = None, user: str | None = None, suspicious: bool | None = None, limit: int | None = None) -> sql_pb2.ListQueriesReply:
        'Lists the running or recent queries on all nodes.\n\nended: If true, lists finished queries instead of waiting and running queries.\n\nuser: If set, lists only the queries of this account, such as "user/ann".\n\nsuspicious: If true, lists only queries that SQL injection detection has flagged.\n\nlimit: The maximum number of queries to return. 0 means 50, and the maximum is 1000.'
        return self._call('sql', 'Sql', 'ListQueries', {'ended': ended, 'user': user, 'suspicious': suspicious, 'limit': limit}, changing=False)

    def list_recoveries(self) -> consensus_pb2.ListRecoveriesReply:
        'Calls Consensus/ListRecoveries.'
        return self._call('consensus', 'Consensus', 'ListRecoveries', {}, changing=False)

    def list_refusals(self, *, caller: str | None = None) -> diagnosis_pb2.ListRefusalsReply:
        'Lists the S3 requests that the nodes refused in the last day, by access key and cause.\n\ncaller: An access key ID or a user name. Empty means all callers.'
        return self._call('diagnosis', 'Diagnosis', 'ListRefusals', {'caller': caller}, changing=False)

    def list_regions(self) -> regions_pb2.ListRegionsReply:
        'Lists the regions and checks whether each is reachable. The list is empty if the cluster is not in a federation.'
        return self._call('regions', 'Regions', 'ListRegions', {}, changing=False)

    def list_remote_buckets(self, *, name: str | None = None) -> remotes_pb2.ListRemoteBucketsReply:
        'Asks the remote for its buckets. Errors: NotFound, PermissionDenied, Unavailable.'
        return self._call('remotes', 'Remotes', 'ListRemoteBuckets', {'name': name}, changing=False)

    def list_remotes(self) -> remotes_pb2.ListRemotesReply:
        'Calls Remotes/ListRemotes.'
        return self._call('remotes', 'Remotes', 'ListRemotes', {}, changing=False)

    def list_repairs(self, *, local: bool | None = None, state: str | None = None, cause: str | None = None, bucket: str | None = None, block: str | None = None, limit: int | None = None, before_ms: int | None = None) -> heal_pb2.ListRepairsReply:
        'Calls Healing/ListRepairs.\n\nstate: Filters by state: "done", `"parked"` (deferred) or "failed". Empty means any.\n\nbefore_ms: Lists only repairs that ended before this time, in Unix milliseconds. 0 means all.'
        return self._call('heal', 'Healing', 'ListRepairs', {'local': local, 'state': state, 'cause': cause, 'bucket': bucket, 'block': block, 'limit': limit, 'before_ms': before_ms}, changing=False)

    def list_repositories(self) -> repositories_pb2.ListRepositoriesReply:
        'Lists the repositories. Reads only the control group, so it works even if a backup target is unreachable.'
        return self._call('repositories', 'Repositories', 'ListRepositories', {}, changing=False)

    def list_runbook_runs(self, *, runbook: str | None = None) -> runbooks_pb2.ListRunbookRunsReply:
        'Lists the retained runs, newest first, without their steps.\n\nrunbook: The runbook whose runs are listed. Empty means all.'
        return self._call('runbooks', 'Runbooks', 'ListRunbookRuns', {'runbook': runbook}, changing=False)

    def list_runbooks(self) -> runbooks_pb2.ListRunbooksReply:
        'Lists the built-in and stored runbooks, without their source.'
        return self._call('runbooks', 'Runbooks', 'ListRunbooks', {}, changing=False)

    def list_scans(self, *, local: bool | None = None) -> advisories_pb2.ListScansReply:
        'Lists the results of the latest vulnerability scan of each node.\n\nlocal: If true, returns only the scan of the responding node.'
        return self._call('advisories', 'Advisories', 'ListScans', {'local': local}, changing=False)

    def list_second_factors(self) -> compliance_pb2.ListSecondFactorsReply:
        'Lists who can operate this region, and their second factor.'
        return self._call('compliance', 'Compliance', 'ListSecondFactors', {}, changing=False)

    def list_security_events(self, *, seconds: int | None = None, detector: str | None = None, limit: int | None = None) -> monitor_pb2.ListSecurityEventsReply:
        'Lists security events from the audit log. Errors: InvalidArgument, Unavailable.\n\nseconds: How far back to search, in seconds. 0 means one day.\n\ndetector: The detector to filter by. Empty means all.\n\nlimit: The maximum number of events to return. 0 means 100, and the maximum is 1000.'
        return self._call('monitor', 'Monitor', 'ListSecurityEvents', {'seconds': seconds, 'detector': detector, 'limit': limit}, changing=False)

    def list_setting_versions(self, *, name: str | None = None, limit: int | None = None) -> settings_pb2.ListSettingVersionsReply:
        'Lists the versions of the settings, newest first. Errors: NotFound (no such setting).\n\nname: If set, lists only changes to this setting.\n\nlimit: The maximum number of versions to return. 0 means all retained versions.'
        return self._call('settings', 'ClusterSettings', 'ListSettingVersions', {'name': name, 'limit': limit}, changing=False)

    def list_settings(self, *, node: str | None = None, local: bool | None = None) -> admin_pb2.ListSettingsReply:
        'Lists the settings of a running node, from its settings file, its environment and the defaults. Errors: NotFound (no such node).\n\nnode: The name or ID of the node. Empty means the responding node.\n\nlocal: If true, returns only the settings of the responding node.'
        return self._call('admin', 'Admin', 'ListSettings', {'node': node, 'local': local}, changing=False)

    def list_shard_decisions(self, *, shard: int | None = None, limit: int | None = None) -> shards_pb2.ListShardDecisionsReply:
        "Lists the cluster's decisions about its shards, oldest first.\n\nshard: The shard to list. 0 means all.\n\nlimit: The maximum number of decisions to return. 0 means all retained decisions."
        return self._call('shards', 'Shards', 'ListShardDecisions', {'shard': shard, 'limit': limit}, changing=False)

    def list_shards(self) -> shards_pb2.ListShardsReply:
        'Lists all shards in key order.'
        return self._call('shards', 'Shards', 'ListShards', {}, changing=False)

    def list_silences(self) -> alerts_pb2.ListSilencesReply:
        'Lists the silences that have not expired, including silences for nodes in maintenance.'
        return self._call('alerts', 'Alerts', 'ListSilences', {}, changing=False)

    def list_sinks(self) -> siem_pb2.ListSinksReply:
        'Calls Siem/ListSinks.'
        return self._call('siem', 'Siem', 'ListSinks', {}, changing=False)

    def list_slo_reports(self) -> slos_pb2.ListSloReportsReply:
        'Lists the stored monthly reports.'
        return self._call('slos', 'Slos', 'ListSloReports', {}, changing=False)

    def list_storage_classes(self) -> lifecycle_pb2.ListStorageClassesReply:
        'Lists the storage classes and how this cluster stores each of them.'
        return self._call('lifecycle', 'Lifecycle', 'ListStorageClasses', {}, changing=False)

    def list_tls_certificates(self) -> settings_pb2.ListTlsCertificatesReply:
        'Lists the stored certificates for S3.'
        return self._call('settings', 'ClusterSettings', 'ListTlsCertificates', {}, changing=False)

    def list_tokens(self) -> tokens_pb2.ListTokensReply:
        'Calls Tokens/ListTokens.'
        return self._call('tokens', 'Tokens', 'ListTokens', {}, changing=False)

    def list_transfer_differences(self, *, job: str | None = None, bucket: str | None = None, prefix: str | None = None, after: str | None = None) -> remotes_pb2.ListTransferDifferencesReply:
        "Compares the source and the target of an import, copy or mirror job as they are now, and returns a page of what differs. The job may have ended. Errors: InvalidArgument, NotFound, PermissionDenied, Unavailable.\n\nbucket: The job's bucket in this cluster. For a copy, it is the source.\n\nprefix: The job's prefix in that bucket.\n\nafter: The previous page's `next_after`."
        return self._call('remotes', 'Remotes', 'ListTransferDifferences', {'job': job, 'bucket': bucket, 'prefix': prefix, 'after': after}, changing=False)

    def list_trash_buckets(self, *, after: str | None = None) -> trash_pb2.ListTrashBucketsReply:
        "Returns a page of the buckets, including deleted ones, that have entries in the trash.\n\nafter: The previous page's `next_after`."
        return self._call('trash', 'Trash', 'ListTrashBuckets', {'after': after}, changing=False)

    def list_trash_entries(self, *, bucket: str | None = None, prefix: str | None = None, exact: bool | None = None, since: str | None = None, bucket_id: str | None = None, after: str | None = None, limit: int | None = None, plan: bool | None = None) -> trash_pb2.ListTrashEntriesReply:
        "Returns a page of a bucket's entries, by key, and in a key the newest first. Errors: InvalidArgument, NotFound.\n\nexact: If true, `prefix` is a whole key.\n\nsince: Only entries removed from this time on. Give an instant, so that pages agree.\n\nbucket_id: Empty selects the existing bucket, or else the one that was deleted last.\n\nafter: The previous page's `next_after`.\n\nlimit: The most entries to return. The default and the maximum are 1,000.\n\nplan: If true, the reply has `offers`. That can take a few seconds."
        return self._call('trash', 'Trash', 'ListTrashEntries', {'bucket': bucket, 'prefix': prefix, 'exact': exact, 'since': since, 'bucket_id': bucket_id, 'after': after, 'limit': limit, 'plan': plan}, changing=False)

    def list_undo_keys(self, *, bucket: str | None = None, prefix: str | None = None, arguments: Mapping[str, str] | None = None, after: str | None = None) -> undo_pb2.ListUndoKeysReply:
        "Returns a page of the keys in an undo's plan, in order. Errors: InvalidArgument, NotFound, SafetyRefused.\n\narguments: The job's other arguments. Give `since` as an instant, so that pages agree.\n\nafter: The previous page's `next_after`."
        return self._call('undo', 'Undo', 'ListUndoKeys', {'bucket': bucket, 'prefix': prefix, 'arguments': arguments, 'after': after}, changing=False)

    def list_unreplicated(self, *, bucket: str | None = None, region: str | None = None, after: str | None = None) -> geo_pb2.ListUnreplicatedReply:
        "Returns a page of the changes of a bucket that other regions have not acknowledged, dead letters included. Under a compliance framework, only admins may call it. Errors: Conflict, InvalidArgument, Unavailable, VersionRefused.\n\nregion: The destination region. Empty means all that store the bucket.\n\nafter: The previous page's `next_after`."
        return self._call('geo', 'Geo', 'ListUnreplicated', {'bucket': bucket, 'region': region, 'after': after}, changing=False)

    def list_upgrades(self) -> upgrades_pb2.ListUpgradesReply:
        'Calls Upgrades/ListUpgrades.'
        return self._call('upgrades', 'Upgrades', 'ListUpgrades', {}, changing=False)

    def list_user_grants(self, *, user: str | None = None, after: str | None = None, limit: int | None = None) -> access_pb2.ListUserGrantsReply:
        "Lists a user's credentials, and what the user can do in each bucket. Errors: those of ListBucketGrants.\n\nuser: A user's name, or a directory login.\n\nafter: The next_after of the previous page.\n\nlimit: A page ends with the bucket or key that reaches this many grants. Default and maximum: 2,000."
        return self._call('access', 'BucketAccess', 'ListUserGrants', {'user': user, 'after': after, 'limit': limit}, changing=False)

    def list_users(self, *, name: str | None = None, after: str | None = None, limit: int | None = None, find: str | None = None, with_keys: bool | None = None) -> admin_pb2.ListUsersReply:
        "Calls Admin/ListUsers.\n\nname: If set, only this user is listed, which stays fast with many users.\n\nafter: The previous page's `next_after`.\n\nlimit: The page size, of which at most 1,000 are returned. 0 lists all users in one reply.\n\nfind: Only users whose name, login name or a key ID contains this text, in any case.\n\nwith_keys: Only users who have an access key."
        return self._call('admin', 'Admin', 'ListUsers', {'name': name, 'after': after, 'limit': limit, 'find': find, 'with_keys': with_keys}, changing=False)

    def list_views(self) -> sql_views_pb2.ListViewsReply:
        'Lists the views, without their columns.'
        return self._call('sql_views', 'SqlViews', 'ListViews', {}, changing=False)

    def list_workers(self, *, local: bool | None = None) -> admin_pb2.ListWorkersReply:
        'Calls Admin/ListWorkers.\n\nlocal: If true, lists only the workers of the responding node.'
        return self._call('admin', 'Admin', 'ListWorkers', {'local': local}, changing=False)

    def locate_object(self, *, bucket: str | None = None, key: str | None = None, version: str | None = None, offset: int | None = None) -> placement_pb2.ObjectPlacement:
        "Lists a page of an object's blocks, each with its fragments. Errors: NotFound, InvalidArgument.\n\nversion: The version ID. Empty means the latest version.\n\noffset: A byte offset in the object. The page starts with the block that contains this byte."
        return self._call('placement', 'Placement', 'LocateObject', {'bucket': bucket, 'key': key, 'version': version, 'offset': offset}, changing=False)

    def measure_part(self, *, node: str | None = None, part: str | None = None) -> diagnosis_pb2.MeasurePartReply:
        'Benchmarks one component on one node for a few seconds. Errors: InvalidArgument, NotFound, Busy, Unavailable.\n\nnode: The name or ID of the node. Empty means the responding node.\n\npart: One of "disk", "network", "codec" or "commit".'
        return self._call('diagnosis', 'Diagnosis', 'MeasurePart', {'node': node, 'part': part}, changing=True)

    def merge_bucket(self, *, bucket: str | None = None, dry_run: bool | None = None) -> regions_pb2.MergeBucketReply:
        "Merges buckets that other regions created with the same name into this region's bucket, which keeps its owner and settings. Errors: NotFound (no federation), Conflict (no other bucket has the name, or one of the buckets is strongly consistent).\n\ndry_run: If true, only reports what would be merged."
        return self._call('regions', 'Regions', 'MergeBucket', {'bucket': bucket, 'dry_run': dry_run}, changing=True)

    def node_status(self) -> admin_pb2.NodeStatusReply:
        'Returns the local status of this node. Nodes call this method on each other.'
        return self._call('admin', 'Admin', 'NodeStatus', {}, changing=False)

    def open_access_review(self, *, due_seconds: int | None = None) -> reviews_pb2.AccessReview:
        'Opens an access review. Access that is not attested by the due date expires. Errors: AlreadyExists, InvalidArgument, Conflict.\n\ndue_seconds: The time until the review is due, in seconds. 0 means 14 days.'
        return self._call('reviews', 'AccessReviews', 'OpenAccessReview', {'due_seconds': due_seconds}, changing=True)

    def open_break_glass(self, *, bucket: str | None = None, person: str | None = None, role: str | None = None, purpose: str | None = None, prefix: str | None = None, seconds: int | None = None, reason: str | None = None) -> compliance_pb2.AccessGrant:
        'Grants emergency access and raises an alert. Errors: PermissionDenied (no reason, or the duration is too long), NotFound.\n\nperson: The person who gets access. For emergency access, empty means the caller.\n\nrole: One of "reader" (the default), "writer", "editor" or "custodian".\n\npurpose: One of "treatment", "payment", "operations", "research", "public-health", "legal" or "patient".\n\nprefix: The key prefix that the grant covers. Empty means all keys.\n\nseconds: The duration, in seconds. 0 means until revoked, which is not allowed for emergency access.'
        return self._call('compliance', 'Compliance', 'OpenBreakGlass', {'bucket': bucket, 'person': person, 'role': role, 'purpose': purpose, 'prefix': prefix, 'seconds': seconds, 'reason': reason}, changing=True)

    def open_incident(self, *, title: str | None = None, alerts: Iterable[str] | None = None, severity: str | None = None, owner: str | None = None, note: str | None = None, began_unix_ms: int | None = None) -> incidents_pb2.IncidentInfo:
        'Opens an incident. Errors: InvalidArgument, NotFound (alert), AlreadyExists, Conflict.\n\ntitle: The title. Empty means the title of the first alert.\n\nalerts: Alert IDs such as "a12", or rule names.\n\nseverity: The severity. If empty, it is derived from the alerts, or is "medium" if there are none.\n\nowner: The owner of the incident. Empty means the caller.\n\nbegan_unix_ms: When the incident started. 0 means when the alerts started, or now if there are none.'
        return self._call('incidents', 'Incidents', 'OpenIncident', {'title': title, 'alerts': alerts, 'severity': severity, 'owner': owner, 'note': note, 'began_unix_ms': began_unix_ms}, changing=True)

    def open_node(self, *, address: str | None = None) -> admin_pb2.OpenNodeReply:
        "Lets other nodes and regions reach a store of one node. It changes the node's settings file, and restarts it.\n\naddress: HOST or HOST:PORT, at which other machines reach the node's gRPC port."
        return self._call('admin', 'Admin', 'OpenNode', {'address': address}, changing=True)

    def open_upload(self, *, bucket: str | None = None, key: str | None = None, content_type: str | None = None) -> bulk_pb2.OpenUploadReply:
        'Starts a multipart upload, or resumes one that this method started earlier for the same key.'
        return self._call('bulk', 'Bulk', 'OpenUpload', {'bucket': bucket, 'key': key, 'content_type': content_type}, changing=True)

    def order_scrub(self, *, order: str | None = None, devices: Iterable[str] | None = None, full_speed: bool | None = None, cancel: bool | None = None) -> devices_pb2.ListDevicesReply:
        'Starts or cancels a scrub of devices on the responding node, and returns all its devices. Each `order` starts only one scrub. Only nodes call this method.'
        return self._call('devices', 'Devices', 'OrderScrub', {'order': order, 'devices': devices, 'full_speed': full_speed, 'cancel': cancel}, changing=True)

    def pause_upgrade(self) -> jobs_pb2.JobInfo:
        'Pauses an upgrade. Errors: NotFound, Conflict (nothing is running).'
        return self._call('upgrades', 'Upgrades', 'PauseUpgrade', {}, changing=True)

    def ping(self, *, load: bytes | None = None) -> diagnosis_pb2.PingReply:
        'Responds immediately and discards the payload. Nodes call this method on each other.'
        return self._call('diagnosis', 'Diagnosis', 'Ping', {'load': load}, changing=True)

    def place_legal_hold(self, *, name: str | None = None, data_class: str | None = None, bucket: str | None = None, reason: str | None = None) -> classes_pb2.ClassChanges:
        'Places a legal hold on a data class. Errors: NotFound (no data has the class).\n\nbucket: The bucket that the hold applies to. Empty means all buckets.'
        return self._call('classes', 'DataClasses', 'PlaceLegalHold', {'name': name, 'data_class': data_class, 'bucket': bucket, 'reason': reason}, changing=True)

    def plan_class_change(self, *, classify: classes_pb2.ClassifyRequest | dict[str, Any] | None = None, retain: classes_pb2.SetClassRetentionRequest | dict[str, Any] | None = None, hold: classes_pb2.PlaceLegalHoldRequest | dict[str, Any] | None = None) -> classes_pb2.ClassChanges:
        'Returns the buckets on which a change would enable object lock, which is irreversible. Changes nothing.'
        return self._call('classes', 'DataClasses', 'PlanClassChange', {'classify': classify, 'retain': retain, 'hold': hold}, changing=False)

    def plan_cluster_file(self, *, content: str | None = None, prune: bool | None = None, force: bool | None = None, plan_hash: str | None = None, compressed_content: bytes | None = None, compare: bool | None = None) -> cluster_file_pb2.ClusterFilePlan:
        'Validates a file and compares it with the cluster. Changes nothing.\n\ncontent: In JSON. A secret is {"$secret": VALUE}, where null keeps the stored one.\n\nprune: If true, removes what the sections of the file omit.\n\nforce: If true, may remove more than half of a section.\n\nplan_hash: The hash of the plan that was shown. Empty accepts the current plan.\n\ncompressed_content: Can replace the content, in zlib format.\n\ncompare: If true, a plan lists its changes despite problems, and has notes on what was not compared.'
        return self._call('cluster_file', 'ClusterFile', 'PlanClusterFile', {'content': content, 'prune': prune, 'force': force, 'plan_hash': plan_hash, 'compressed_content': compressed_content, 'compare': compare}, changing=False)

    def plan_framework(self, *, framework: str | None = None, bucket: str | None = None, reason: str | None = None) -> compliance_pb2.FrameworkPlan:
        'Shows what a framework would refuse if it were enabled, and which requirements are not met. Errors: InvalidArgument, NotFound.\n\nframework: One of "hipaa", "pci", "soc2" or "iso27001".\n\nbucket: The bucket. Empty means the cluster and all its buckets.\n\nreason: The reason, which is recorded in the settings history.'
        return self._call('compliance', 'Compliance', 'PlanFramework', {'framework': framework, 'bucket': bucket, 'reason': reason}, changing=False)

    def plan_job(self, *, kind: str | None = None, arguments: Mapping[str, str] | None = None, force: bool | None = None) -> jobs_pb2.JobPlanInfo:
        'Calls Jobs/PlanJob.\n\nforce: If true, overrides the checks that can be overridden. The warnings list the overridden checks.'
        return self._call('jobs', 'Jobs', 'PlanJob', {'kind': kind, 'arguments': arguments, 'force': force}, changing=False)

    def plan_layout(self, *, add_nodes: Iterable[layout_pb2.AddedNode | dict[str, Any]] | None = None, remove_nodes: Iterable[str] | None = None, remove_devices: Iterable[str] | None = None, weights: Iterable[layout_pb2.DeviceWeight | dict[str, Any]] | None = None, revert: bool | None = None, revert_epoch: int | None = None, dry_run: bool | None = None) -> layout_pb2.LayoutPlan:
        'Plans a layout for the current members or for a what-if scenario, without changing the active layout. A plan for the current members, or a revert to an older layout, is staged so that it can be applied by its hash.\n\nremove_nodes: The names or IDs of the nodes to remove.\n\nrevert: If true, plans a revert to an older layout instead.\n\nrevert_epoch: The epoch to revert to. 0 means the one before the newest.\n\ndry_run: With `revert`: evaluates the plan without staging it.'
        return self._call('layout', 'Layouts', 'PlanLayout', {'add_nodes': add_nodes, 'remove_nodes': remove_nodes, 'remove_devices': remove_devices, 'weights': weights, 'revert': revert, 'revert_epoch': revert_epoch, 'dry_run': dry_run}, changing=False)

    def plan_recovery(self, *, places: Iterable[str] | None = None) -> consensus_pb2.RecoveryPlan:
        'Plans a recovery from quorum loss. The recovery methods contact each node directly, so they work while the control group has no quorum.\n\nplaces: Additional host:port addresses to try, for nodes that are no longer at their last known address.'
        return self._call('consensus', 'Consensus', 'PlanRecovery', {'places': places}, changing=False)

    def plan_settings(self, *, wishes: Iterable[settings_pb2.SettingWish | dict[str, Any]] | None = None, rollback: settings_pb2.SettingsRollback | dict[str, Any] | None = None, if_version: int | None = None, reason: str | None = None) -> settings_pb2.SettingsChange:
        'Returns what ChangeSettings would do, without changing anything. Fails with the same errors as ChangeSettings.\n\nrollback: A rollback to perform. Use instead of `wishes`.\n\nif_version: If set, the call fails unless the settings are at this version.\n\nreason: The reason, which is recorded in the history.'
        return self._call('settings', 'ClusterSettings', 'PlanSettings', {'wishes': wishes, 'rollback': rollback, 'if_version': if_version, 'reason': reason}, changing=False)

    def prepare_recovery(self, *, order: bytes | None = None) -> consensus_pb2.PrepareRecoveryReply:
        'Calls Consensus/PrepareRecovery.'
        return self._call('consensus', 'Consensus', 'PrepareRecovery', {'order': order}, changing=True)

    def probe_directory(self, *, location: str | None = None, file: str | None = None) -> repositories_pb2.ProbeDirectoryReply:
        'Checks whether the responding node sees the same directory as the calling node. Errors: InvalidArgument.'
        return self._call('repositories', 'Repositories', 'ProbeDirectory', {'location': location, 'file': file}, changing=True)

    def probe_for_restore(self, *, repo: str | None = None, backup: str | None = None) -> restores_pb2.ProbeForRestoreReply:
        'Checks that the responding node can read a backup. Errors: those of the repository.'
        return self._call('restores', 'Restores', 'ProbeForRestore', {'repo': repo, 'backup': backup}, changing=True)

    def prove_record(self, *, sequence: int | None = None) -> audit_pb2.RecordProof:
        'Returns the proof that a record is covered by a signed root.'
        return self._call('audit', 'Audit', 'ProveRecord', {'sequence': sequence}, changing=False)

    def put_iam_policy(self, *, name: str | None = None, document: str | None = None, seen_sha256: str | None = None) -> iam_pb2.IamPolicy:
        'Creates a policy, or replaces its document. Errors: InvalidArgument, Conflict.\n\ndocument: An IAM policy in JSON, without Principal.\n\nseen_sha256: The document that this one replaces: the policy\'s sha256, or "*" for any. Empty creates the policy.'
        return self._call('iam', 'Iam', 'PutIamPolicy', {'name': name, 'document': document, 'seen_sha256': seen_sha256}, changing=True)

    def put_object(self, requests: Iterable[admin_pb2.PutObjectRequest]) -> admin_pb2.Object:
        'Calls Admin/PutObject.'
        return self._call('admin', 'Admin', 'PutObject', {'requests': requests}, changing=True)

    def put_objects(self, *, bucket: str | None = None, objects: Iterable[bulk_pb2.PutObjectsRequest.Small | dict[str, Any]] | None = None) -> bulk_pb2.BulkReply:
        'Stores small objects concurrently. A rejected object does not stop the others.'
        return self._call('bulk', 'Bulk', 'PutObjects', {'bucket': bucket, 'objects': objects}, changing=True)

    def put_oidc_provider(self, *, name: str | None = None, issuer: str | None = None, audiences: Iterable[str] | None = None, authority: str | None = None, key_set: str | None = None, sign_on: iam_pb2.SignOn | dict[str, Any] | None = None, keep_authority: bool | None = None, keep_key_set: bool | None = None, sha256: str | None = None, seen_sha256: str | None = None) -> iam_pb2.OidcProvider:
        'Adds or replaces an OIDC provider, after fetching its keys. Errors: InvalidArgument.\n\nissuer: The claim iss of its tokens. Its discovery document is fetched from there.\n\naudiences: A token must name one of these in its claim aud.\n\nauthority: CA certificates in PEM, if the system\'s do not cover the provider.\n\nkey_set: A JSON Web Key Set. With it, the provider is never contacted.\n\nsign_on: Returned if operators can sign in through the provider. Only SetSignOn changes it.\n\nkeep_authority: If `authority` is empty and the issuer is the same, the stored value stays.\n\nkeep_key_set: The same for `key_set`.\n\nsha256: Returned. It covers the settings other than sign_on.\n\nseen_sha256: The sha256 of the provider that this replaces, or "*" for any. Empty for a new provider.'
        return self._call('iam', 'Iam', 'PutOidcProvider', {'name': name, 'issuer': issuer, 'audiences': audiences, 'authority': authority, 'key_set': key_set, 'sign_on': sign_on, 'keep_authority': keep_authority, 'keep_key_set': keep_key_set, 'sha256': sha256, 'seen_sha256': seen_sha256}, changing=True)

    def put_part(self, requests: Iterable[bulk_pb2.PutPartRequest]) -> bulk_pb2.UploadedPart:
        'Uploads one part. The first message contains only the header fields, and the others contain only data.'
        return self._call('bulk', 'Bulk', 'PutPart', {'requests': requests}, changing=True)

    def put_runbook(self, *, name: str | None = None, source: str | None = None) -> runbooks_pb2.PutRunbookReply:
        'Stores a runbook, or replaces the one of that name. Errors: InvalidArgument, Conflict (the upgrade is not final).\n\nname: The name, which must match the one in the source.\n\nsource: The YAML source.'
        return self._call('runbooks', 'Runbooks', 'PutRunbook', {'name': name, 'source': source}, changing=True)

    def put_vault_key(self, *, name: str | None = None, endpoint: str | None = None, key: str | None = None, secret: str | None = None, role_id: str | None = None, namespace: str | None = None, authority: str | None = None, cache_seconds: int | None = None, auth_mount: str | None = None) -> keys_pb2.NamedKey:
        'Creates a named key in Vault, moves an existing one there, or changes how Vault is reached. Errors: InvalidArgument, Conflict.\n\nendpoint: The address of Vault or OpenBao, such as https://vault.example.com:8200.\n\nkey: The transit key, as MOUNT/NAME.\n\nsecret: A token, or with `role_id` the secret ID of an AppRole.\n\nrole_id: If the key is in Vault already, this and the following fields keep their values when they are absent.\n\nauthority: CA certificates in PEM, if the system\'s do not cover Vault.\n\ncache_seconds: How long a process keeps the unwrapped key. 0 means 300.\n\nauth_mount: Where AppRole is mounted. Empty means "approle".'
        return self._call('keys', 'Keys', 'PutVaultKey', {'name': name, 'endpoint': endpoint, 'key': key, 'secret': secret, 'role_id': role_id, 'namespace': namespace, 'authority': authority, 'cache_seconds': cache_seconds, 'auth_mount': auth_mount}, changing=True)

    def query_audit(self, *, filter: audit_pb2.AuditFilter | dict[str, Any] | None = None, newest_first: bool | None = None, cursor: int | None = None, limit: int | None = None) -> audit_pb2.AuditPage:
        'Returns a page of the audit log, from both recent and archived records.\n\ncursor: The sequence number to start at. 0 starts at the oldest record, or at the newest with `newest_first`.\n\nlimit: The page size. 0 means 100, and the maximum is 1,000.'
        return self._call('audit', 'Audit', 'QueryAudit', {'filter': filter, 'newest_first': newest_first, 'cursor': cursor, 'limit': limit}, changing=False)

    def query_metrics(self, *, queries: Iterable[metrics_pb2.MetricQuery | dict[str, Any]] | None = None, seconds: int | None = None, step_seconds: int | None = None, end_unix_ms: int | None = None) -> metrics_pb2.QueryMetricsReply:
        'Queries the metric history of all nodes.\n\nseconds: The time between the first and the last point, in seconds. 0 returns a single point.\n\nstep_seconds: The time between points, in seconds. 0 selects a step that returns at most 240 points.\n\nend_unix_ms: The time of the last point. 0 means now.'
        return self._call('metrics', 'Metrics', 'QueryMetrics', {'queries': queries, 'seconds': seconds, 'step_seconds': step_seconds, 'end_unix_ms': end_unix_ms}, changing=True)

    def raft_status(self, *, groups: Iterable[int] | None = None, local: bool | None = None) -> consensus_pb2.RaftStatusReply:
        "Calls Consensus/RaftStatus.\n\ngroups: The groups to return. Empty means all.\n\nlocal: If true, returns only this node's replicas, in `replicas`. Otherwise queries all nodes and returns `groups`."
        return self._call('consensus', 'Consensus', 'RaftStatus', {'groups': groups, 'local': local}, changing=False)

    def read_anchors(self) -> Iterator[audit_pb2.AnchoredRoots]:
        'Reads and streams the roots that each anchor currently stores.'
        return self._call('audit', 'Audit', 'ReadAnchors', {}, changing=False)

    def read_feed(self, *, filter: diagnosis_pb2.FeedFilter | dict[str, Any] | None = None, cursor: diagnosis_pb2.FeedCursor | dict[str, Any] | None = None) -> diagnosis_pb2.FeedPage:
        'Returns the next page of the responding node. Nodes call this method on each other.'
        return self._call('diagnosis', 'Diagnosis', 'ReadFeed', {'filter': filter, 'cursor': cursor}, changing=False)

    def read_object(self, *, bucket: str | None = None, key: str | None = None, etag: str | None = None, start: int | None = None, end: int | None = None) -> Iterator[bulk_pb2.ObjectChunk]:
        'Streams a byte range of an object. Errors: Conflict (the ETag has changed).'
        return self._call('bulk', 'Bulk', 'ReadObject', {'bucket': bucket, 'key': key, 'etag': etag, 'start': start, 'end': end}, changing=False)

    def read_set_aside_object(self, *, name: str | None = None, group: int | None = None, bucket: str | None = None, key: str | None = None, version_stamp: int | None = None, customer_key: bytes | None = None) -> Iterator[set_aside_pb2.SetAsideObjectPart]:
        "Returns an object's metadata, and then its content. Only the node itself can call this method, so the caller needs read access to the node's key. Errors: NotFound, Corrupt, Unavailable.\n\nname: The name of a directory in data_dir/set-aside.\n\nversion_stamp: The version's internal ID.\n\ncustomer_key: The SSE-C key. It is used only if the object needs one."
        return self._call('set_aside', 'SetAside', 'ReadSetAsideObject', {'name': name, 'group': group, 'bucket': bucket, 'key': key, 'version_stamp': version_stamp, 'customer_key': customer_key}, changing=False)

    def rehearse_migrations(self) -> upgrades_pb2.MigrationRehearsal:
        'Runs the pending migrations on a copy of each group, without changing anything. The call takes as long as the migrations do.'
        return self._call('upgrades', 'Upgrades', 'RehearseMigrations', {}, changing=True)

    def rehearse_runbook(self, *, runbook: runbooks_pb2.RunbookChoice | dict[str, Any] | None = None, parameters: Mapping[str, str] | None = None, secrets: Mapping[str, str] | None = None, allow_scripts: bool | None = None) -> runbooks_pb2.RunbookRun:
        'Performs a dry run of a runbook, which changes nothing. Errors: InvalidArgument, NotFound.\n\nsecrets: The values of the secret parameters.\n\nallow_scripts: True if the caller will run the scripts of the runbook.'
        return self._call('runbooks', 'Runbooks', 'RehearseRunbook', {'runbook': runbook, 'parameters': parameters, 'secrets': secrets, 'allow_scripts': allow_scripts}, changing=True)

    def release_legal_hold(self, *, name: str | None = None, reason: str | None = None) -> classes_pb2.ClassChanges:
        'Calls DataClasses/ReleaseLegalHold.'
        return self._call('classes', 'DataClasses', 'ReleaseLegalHold', {'name': name, 'reason': reason}, changing=True)

    def remove_alert_channel(self, *, name: str | None = None) -> alert_channels_pb2.RemoveAlertChannelReply:
        'Removes an alert channel. Errors: NotFound.'
        return self._call('alert_channels', 'AlertChannels', 'RemoveAlertChannel', {'name': name}, changing=True)

    def remove_allowance(self, *, target: str | None = None) -> monitor_pb2.Allowance:
        'Removes an exemption. Errors: InvalidArgument, NotFound.'
        return self._call('monitor', 'Monitor', 'RemoveAllowance', {'target': target}, changing=True)

    def remove_anchor(self, *, name: str | None = None) -> audit_pb2.RemoveAnchorReply:
        'Removes an anchor. The roots that it already stores are not deleted.'
        return self._call('audit', 'Audit', 'RemoveAnchor', {'name': name}, changing=True)

    def remove_backup_policy(self, *, name: str | None = None) -> backups_pb2.RemoveBackupPolicyReply:
        'Removes a backup policy and keeps its backups. Errors: NotFound, Conflict (a backup of the policy is running).'
        return self._call('backups', 'Backups', 'RemoveBackupPolicy', {'name': name}, changing=True)

    def remove_escalation(self, *, name: str | None = None) -> alerts_pb2.RemoveEscalationReply:
        'Removes an escalation policy. Errors: NotFound.'
        return self._call('alerts', 'Alerts', 'RemoveEscalation', {'name': name}, changing=True)

    def remove_remote(self, *, name: str | None = None) -> remotes_pb2.RemoveRemoteReply:
        'Removes a remote. Errors: NotFound, Conflict (a job uses the remote).'
        return self._call('remotes', 'Remotes', 'RemoveRemote', {'name': name}, changing=True)

    def remove_repository(self, *, name: str | None = None) -> repositories_pb2.RemoveRepositoryReply:
        'Removes a repository from the cluster without deleting its files. Errors: NotFound, Conflict (a policy or a job uses the repository).'
        return self._call('repositories', 'Repositories', 'RemoveRepository', {'name': name}, changing=True)

    def remove_runbook(self, *, name: str | None = None) -> runbooks_pb2.RemoveRunbookReply:
        'Removes a stored runbook. Its runs continue. Errors: NotFound.'
        return self._call('runbooks', 'Runbooks', 'RemoveRunbook', {'name': name}, changing=True)

    def remove_sink(self, *, name: str | None = None) -> siem_pb2.RemoveSinkReply:
        'Removes a sink. Errors: NotFound.'
        return self._call('siem', 'Siem', 'RemoveSink', {'name': name}, changing=True)

    def remove_totp(self, *, name: str | None = None) -> compliance_pb2.RemoveTotpReply:
        'Removes a person\'s enrollment. Errors: NotFound.\n\nname: The `who` of ListSecondFactors, such as "operator/ann".'
        return self._call('compliance', 'Compliance', 'RemoveTotp', {'name': name}, changing=True)

    def renew_operator(self, *, certificate_request: bytes | None = None) -> operators_pb2.IssuedOperator:
        "Renews the caller's certificate for the same key. Errors: PermissionDenied.\n\ncertificate_request: A certificate signing request in PEM format, for the same key as the caller's certificate."
        return self._call('operators', 'Operators', 'RenewOperator', {'certificate_request': certificate_request}, changing=True)

    def report_requests(self, *, uses: Iterable[monitor_pb2.CallerUse | dict[str, Any]] | None = None, failures: Iterable[monitor_pb2.AddressFailures | dict[str, Any]] | None = None) -> monitor_pb2.ReportRequestsReply:
        "Reports a node's request activity to the control group leader. Errors: Unavailable, Busy. After an error, the report was not accepted."
        return self._call('monitor', 'Monitor', 'ReportRequests', {'uses': uses, 'failures': failures}, changing=True)

    def report_runbook_script(self, *, job: str | None = None, step: str | None = None, text: str | None = None, negative: bool | None = None, attempt: int | None = None) -> runbooks_pb2.RunbookStep:
        'Reports the result of a script. Errors: NotFound, Conflict, PermissionDenied.\n\nstep: The step. Empty selects the only step that is waiting for this call.\n\ntext: A comment, the answer, or the output of the script.\n\nnegative: True if the approval is rejected or the script failed.\n\nattempt: For a script, the attempt number from ClaimRunbookScript. 0 means the current attempt.'
        return self._call('runbooks', 'Runbooks', 'ReportRunbookScript', {'job': job, 'step': step, 'text': text, 'negative': negative, 'attempt': attempt}, changing=True)

    def resolve_alerts(self, *, ids: Iterable[str] | None = None, comment: str | None = None) -> alerts_pb2.ChangeAlertsReply:
        'Resolves alerts manually. An alert fires again if its condition is still true. Errors: NotFound, Conflict.\n\nids: Alert IDs such as a17. A rule name selects all firing alerts of that rule.'
        return self._call('alerts', 'Alerts', 'ResolveAlerts', {'ids': ids, 'comment': comment}, changing=True)

    def resolve_conflict(self, *, bucket: str | None = None, key: str | None = None, id: str | None = None, seen: str | None = None, keep: str | None = None, suffix: str | None = None, hook: str | None = None) -> conflicts_pb2.ConflictOutcome:
        'Resolves one conflict in all regions. Errors: NotFound, InvalidArgument, Busy (the winning version has not arrived), Conflict (the object has changed, or the new key exists), Unavailable (the region is closed), PermissionDenied (quota exceeded).\n\nseen: The `seen` value from ConflictInfo. Not required when keeping both versions.\n\nkeep: The version to keep: "current", `"loser"` (the conflicting version), "both" or "merged".\n\nsuffix: For "both": the suffix for the key of the conflicting version. Empty means ".conflict-REGION-ID".\n\nhook: For "merged": the webhook that merges the two versions, as REMOTE or REMOTE/PATH. Empty means the bucket\'s webhook.'
        return self._call('conflicts', 'Conflicts', 'ResolveConflict', {'bucket': bucket, 'key': key, 'id': id, 'seen': seen, 'keep': keep, 'suffix': suffix, 'hook': hook}, changing=True)

    def restart_audit(self, *, reason: str | None = None) -> audit_pb2.AuditStatus:
        'Starts a new audit log after all replicas were lost. The call is refused while any node may still have a replica.\n\nreason: The reason for the restart. It is recorded in the new audit log, in the note about the gap.'
        return self._call('audit', 'Audit', 'RestartAudit', {'reason': reason}, changing=True)

    def restart_daemon(self, *, run: int | None = None) -> admin_pb2.RestartDaemonReply:
        "Restarts the responding node's daemon. Only nodes call this method, for the job `node.restart`.\n\nrun: The run of the daemon that is to end; any other run ignores the request. 0 only checks that it would start again."
        return self._call('admin', 'Admin', 'RestartDaemon', {'run': run}, changing=True)

    def restore_object_version(self, *, bucket: str | None = None, key: str | None = None, version: str | None = None, seen_etag: str | None = None) -> browsing_pb2.ObjectVersion:
        'Copies a version and stores the copy as the latest version. Errors: NotFound, InvalidArgument, Conflict (the object has changed).\n\nseen_etag: If set, the call fails unless the object currently has this ETag. Empty requires that the object is deleted.'
        return self._call('browsing', 'Browsing', 'RestoreObjectVersion', {'bucket': bucket, 'key': key, 'version': version, 'seen_etag': seen_etag}, changing=True)

    def restore_slice(self, *, order: bytes | None = None, bytes_per_second: int | None = None) -> restores_pb2.RestoreSliceReply:
        "Begins or continues to write or verify a key range, for a restore job on the calling node. Errors: Conflict (the job's lease has ended), and those of the repository.\n\norder: The job's fencing token, its step and the key range, as JSON.\n\nbytes_per_second: This node's share of the limit. 0 means no limit."
        return self._call('restores', 'Restores', 'RestoreSlice', {'order': order, 'bytes_per_second': bytes_per_second}, changing=True)

    def resume_upgrade(self) -> jobs_pb2.JobInfo:
        'Resumes a paused or stopped upgrade or rollback. Errors: NotFound, Conflict.'
        return self._call('upgrades', 'Upgrades', 'ResumeUpgrade', {}, changing=True)

    def retry_dead_letters(self, *, which: geo_pb2.GeoSelection | dict[str, Any] | None = None, force: bool | None = None) -> geo_pb2.RetryDeadLettersReply:
        'Sends rejected changes again immediately.\n\nforce: If true, the region accepts the versions even if it may have deleted them long ago.'
        return self._call('geo', 'Geo', 'RetryDeadLetters', {'which': which, 'force': force}, changing=True)

    def retry_deliveries(self, *, ids: Iterable[str] | None = None, channel: str | None = None) -> alerts_pb2.ChangeDeliveriesReply:
        'Retries deliveries immediately, including dead letters. Errors: NotFound, InvalidArgument.'
        return self._call('alerts', 'Alerts', 'RetryDeliveries', {'ids': ids, 'channel': channel}, changing=True)

    def retry_repairs(self, *, local: bool | None = None, block: str | None = None) -> heal_pb2.RetryRepairsReply:
        'Retries deferred repairs immediately. Errors: NotFound (the block has no deferred repair).\n\nblock: The block to retry. Empty means all.'
        return self._call('heal', 'Healing', 'RetryRepairs', {'local': local, 'block': block}, changing=True)

    def review_break_glass(self, *, id: str | None = None, justified: bool | None = None, note: str | None = None) -> compliance_pb2.AccessGrant:
        "Records the review of an emergency access. Errors: NotFound, PermissionDenied (the access is the caller's own), Conflict (already reviewed)."
        return self._call('compliance', 'Compliance', 'ReviewBreakGlass', {'id': id, 'justified': justified, 'note': note}, changing=True)

    def revoke_grant(self, *, id: str | None = None) -> compliance_pb2.AccessGrant:
        'Revokes an access grant. Errors: NotFound.'
        return self._call('compliance', 'Compliance', 'RevokeGrant', {'id': id}, changing=True)

    def revoke_operator(self, *, name: str | None = None) -> operators_pb2.OperatorInfo:
        'Revokes an operator. Errors: NotFound, SafetyRefused (the operator is the last admin).'
        return self._call('operators', 'Operators', 'RevokeOperator', {'name': name}, changing=True)

    def revoke_token(self, *, id: str | None = None) -> tokens_pb2.Token:
        'Revokes a token. Errors: NotFound.'
        return self._call('tokens', 'Tokens', 'RevokeToken', {'id': id}, changing=True)

    def rotate_audit_key(self) -> audit_pb2.AuditStatus:
        'Rotates the key that signs the audit log, its exports and reports.'
        return self._call('audit', 'Audit', 'RotateAuditKey', {}, changing=True)

    def run_checks(self, *, skip: Iterable[str] | None = None) -> diagnosis_pb2.RunChecksReply:
        'Collects information from all nodes concurrently and checks for common setup problems. Errors: InvalidArgument.\n\nskip: The names of the checks to skip.'
        return self._call('diagnosis', 'Diagnosis', 'RunChecks', {'skip': skip}, changing=False)

    def run_query(self, *, text: str | None = None, parameters: Mapping[str, sql_pb2.SqlValue | dict[str, Any]] | None = None, mode: str | None = None, encoding: str | None = None, timeout_seconds: float | None = None) -> Iterator[sql_pb2.RunQueryReply]:
        'Runs a statement on the responding node with the caller\'s permissions. Canceling the call cancels the query. An error has the field `sqlstate`, and also `position` if the problem is in the query text. An error can arrive after rows were sent.\n\nparameters: The parameter values by name, without the dollar sign. The nth question mark has the name "n".\n\nmode: One of "run" (the default), "describe", "explain" or "analyze".\n\nencoding: One of "json" (the default), "csv" or "arrow".\n\ntimeout_seconds: The timeout, in seconds. It cannot exceed the setting sql.timeout. 0 uses that setting.'
        return self._call('sql', 'Sql', 'RunQuery', {'text': text, 'parameters': parameters, 'mode': mode, 'encoding': encoding, 'timeout_seconds': timeout_seconds}, changing=True)

    def run_self_tests(self, *, framework: str | None = None, bucket: str | None = None) -> compliance_pb2.ComplianceStatus:
        'Runs the self-tests, which attempt forbidden operations against the APIs of the responding node. Errors: InvalidArgument, NotFound.\n\nframework: The framework to check. Empty means all.\n\nbucket: The bucket to check. Empty means all.'
        return self._call('compliance', 'Compliance', 'RunSelfTests', {'framework': framework, 'bucket': bucket}, changing=True)

    def scan_for_backup(self, *, slice: bytes | None = None) -> backups_pb2.ScanForBackupReply:
        'Continues the scan of a key range for a few seconds, for a backup job on the calling node. Errors: Busy, and those of the repository.\n\nslice: The key range and its progress, as JSON.'
        return self._call('backups', 'Backups', 'ScanForBackup', {'slice': slice}, changing=True)

    def schedule_drill(self, *, scenario: str | None = None, cron: str | None = None, zone: str | None = None, window_seconds: int | None = None, arguments: Mapping[str, str] | None = None, replace: bool | None = None) -> drills_pb2.DrillScenario:
        'Sets or removes the schedule of a scenario. Omitted settings keep their values. Errors: NotFound, InvalidArgument.\n\ncron: The schedule, as a cron expression. Empty removes the schedule.\n\nwindow_seconds: A run is skipped if it cannot start within this many seconds of its scheduled time. 0 means no limit.\n\narguments: The arguments for the drill job.\n\nreplace: If true, absent and empty fields clear the stored values.'
        return self._call('drills', 'Drills', 'ScheduleDrill', {'scenario': scenario, 'cron': cron, 'zone': zone, 'window_seconds': window_seconds, 'arguments': arguments, 'replace': replace}, changing=True)

    def schedule_upkeep(self, *, name: str | None = None, work: str | None = None, cron: str | None = None, zone: str | None = None) -> repositories_pb2.RepositoryInfo:
        'Schedules verification or pruning of a repository. Errors: NotFound, InvalidArgument.\n\nwork: The task to schedule, with the same values as in UpkeepInfo.\n\ncron: The schedule, as a cron expression. "off" removes the schedule.\n\nzone: The time zone of the schedule. Empty keeps the current one, or means UTC for a new schedule.'
        return self._call('repositories', 'Repositories', 'ScheduleUpkeep', {'name': name, 'work': work, 'cron': cron, 'zone': zone}, changing=True)

    def seal_audit(self, *, through: int | None = None) -> audit_pb2.SealAuditReply:
        'Archives the next segment immediately.\n\nthrough: The `through` value from an earlier response. 0 signs a root over all records and archives up to that root.'
        return self._call('audit', 'Audit', 'SealAudit', {'through': through}, changing=True)

    def secede_region(self) -> regions_pb2.RegionInfo:
        'Detaches this region after it was removed, so that it serves again as a separate federation. Errors: NotFound, Conflict.'
        return self._call('regions', 'Regions', 'SecedeRegion', {}, changing=True)

    def set_access_key(self, *, id: str | None = None, enabled: bool | None = None) -> admin_pb2.AccessKey:
        'Calls Admin/SetAccessKey.'
        return self._call('admin', 'Admin', 'SetAccessKey', {'id': id, 'enabled': enabled}, changing=True)

    def set_auto_failover(self, *, after_seconds: int | None = None, held_seconds: float | None = None, max_lag_seconds: int | None = None, held_by_lag: Iterable[str] | None = None) -> failover_pb2.AutoFailover:
        'Enables or disables automatic failover. Errors: InvalidArgument, NotFound, Conflict (fewer than three regions).\n\nafter_seconds: How long a region must be unreachable for a majority of the regions, in seconds. 0 disables automatic failover.\n\nheld_seconds: Only in responses. Set while the limit of one automatic failover an hour applies: the seconds until it ends.\n\nmax_lag_seconds: A lost region is not failed over if its replacement lagged by more seconds, or if that lag is unknown. 0 means no limit. If absent in a request, the limit stays as it is.\n\nheld_by_lag: Only in responses. One sentence for each region that the limit holds back.'
        return self._call('failover', 'Failovers', 'SetAutoFailover', {'after_seconds': after_seconds, 'held_seconds': held_seconds, 'max_lag_seconds': max_lag_seconds, 'held_by_lag': held_by_lag}, changing=True)

    def set_backup_policy(self, *, name: str | None = None, settings: backups_pb2.BackupSettings | dict[str, Any] | None = None) -> backups_pb2.BackupPolicyInfo:
        'Creates a backup policy, or updates the specified settings. Errors: InvalidArgument, NotFound (repository or bucket), Conflict (the repository is read-only).'
        return self._call('backups', 'Backups', 'SetBackupPolicy', {'name': name, 'settings': settings}, changing=True)

    def set_bandwidth(self, *, region: str | None = None, schedule: str | None = None) -> geo_pb2.BandwidthReply:
        'Replaces the bandwidth limits for one destination region. Errors: InvalidArgument.\n\nschedule: The schedule in UTC, such as "Mon-Fri 08:00-18:00 50MB/s; 200MB/s". Empty means no limit.'
        return self._call('geo', 'Geo', 'SetBandwidth', {'region': region, 'schedule': schedule}, changing=True)

    def set_bucket_at_rest(self, *, name: str | None = None, compression: int | None = None, encryption: str | None = None, named_key: str | None = None) -> keys_pb2.BucketAtRest:
        'Sets the compression and encryption of a bucket. Errors: InvalidArgument, NotFound (bucket or named key), Conflict (concurrent change).\n\ncompression: The zstd compression level. 0 disables compression.\n\nencryption: One of "off", "on" or "default". Empty means no change.\n\nnamed_key: The named key to encrypt with. Empty means the cluster\'s own key. If it is absent, "on" keeps the bucket\'s key.'
        return self._call('keys', 'Keys', 'SetBucketAtRest', {'name': name, 'compression': compression, 'encryption': encryption, 'named_key': named_key}, changing=True)

    def set_bucket_configuration(self, *, bucket: str | None = None, kind: str | None = None, document: str | None = None, seen_sha256: str | None = None) -> bucket_configuration_pb2.BucketConfigurationInfo:
        'Replaces one document. Errors: InvalidArgument, NotFound, Conflict.\n\nkind: One of "versioning", "object-lock", "lifecycle", "cors", "tagging" or "migration".\n\ndocument: In XML, except for a migration. If empty, removes rules or tags.\n\nseen_sha256: If set, rules or tags are replaced only while the document of GetBucketConfiguration has this SHA-256, in hex.'
        return self._call('bucket_configuration', 'BucketConfiguration', 'SetBucketConfiguration', {'bucket': bucket, 'kind': kind, 'document': document, 'seen_sha256': seen_sha256}, changing=True)

    def set_bucket_owner(self, *, bucket: str | None = None, owner: str | None = None, without_grant: bool | None = None) -> admin_pb2.BucketOwnerChange:
        "Gives a bucket to another user, with the former owner's objects and ACL grants. Every region must answer.\n\nowner: A user's name, or a directory login.\n\nwithout_grant: If true, the user counts only as the bucket's creator, and needs a policy to use it."
        return self._call('admin', 'Admin', 'SetBucketOwner', {'bucket': bucket, 'owner': owner, 'without_grant': without_grant}, changing=True)

    def set_bucket_policy(self, *, bucket: str | None = None, document: str | None = None, allow_public: bool | None = None, seen_sha256: str | None = None, seen_block_sha256: str | None = None, keep_block: bool | None = None) -> bucket_configuration_pb2.BucketConfigurationInfo:
        'Replaces the bucket policy, or removes it if the document is empty. If that ends a public policy, the public access block is turned on again. Errors: InvalidArgument, NotFound, Conflict.\n\nallow_public: Required for a public policy, unless keep_block is set. Turns off BlockPublicPolicy and RestrictPublicBuckets.\n\nseen_sha256: The policy that this one replaces: its policy_sha256, or "*" for any. Empty means that there is none.\n\nseen_block_sha256: The same for the public access block, if allow_public changes it.\n\nkeep_block: Without allow_public, leaves the public access block as it is, and lets it alone decide.'
        return self._call('bucket_configuration', 'BucketConfiguration', 'SetBucketPolicy', {'bucket': bucket, 'document': document, 'allow_public': allow_public, 'seen_sha256': seen_sha256, 'seen_block_sha256': seen_block_sha256, 'keep_block': keep_block}, changing=True)

    def set_bucket_regions(self, *, bucket: str | None = None, regions: Iterable[str] | None = None, everywhere: bool | None = None, consistency: str | None = None, survive_region: bool | None = None, relearn_without: Iterable[str] | None = None, rpo_seconds: int | None = None, rpo_guard: str | None = None, read_through: bool | None = None, redirect: bool | None = None, with_stale_copies: bool | None = None) -> bucket_regions_pb2.BucketRegionsInfo:
        'Updates the specified multi-region settings of a bucket and keeps the others. Errors: InvalidArgument, NotFound.\n\nregions: The regions that store all objects of the bucket. Setting this removes the S3 replication rules.\n\neverywhere: Use instead of `regions` to select all regions except witnesses, including regions that join later.\n\nconsistency: The consistency level: eventual, local, quorum or strong.\n\nsurvive_region: If true, the call fails unless the bucket will be strongly consistent and survive the loss of any region.\n\nrelearn_without: Lost voters that restarted voters should not wait for. Applies only once.\n\nrpo_seconds: The recovery point objective, in seconds. 0 disables the objective and its guard.\n\nrpo_guard: The action of the RPO guard: off, slow or refuse.\n\nread_through: If true, a region that does not have an object serves it from a region that does.\n\nredirect: If true, a region that does not serve an S3 request responds with a 307 redirect.\n\nwith_stale_copies: If true, adds a region even if it may have copies of objects that were deleted long ago.'
        return self._call('bucket_regions', 'BucketRegions', 'SetBucketRegions', {'bucket': bucket, 'regions': regions, 'everywhere': everywhere, 'consistency': consistency, 'survive_region': survive_region, 'relearn_without': relearn_without, 'rpo_seconds': rpo_seconds, 'rpo_guard': rpo_guard, 'read_through': read_through, 'redirect': redirect, 'with_stale_copies': with_stale_copies}, changing=True)

    def set_bucket_rules(self, *, bucket: str | None = None, rules: validation_pb2.BucketRules | dict[str, Any] | None = None, unset: Iterable[str] | None = None) -> validation_pb2.BucketRules:
        "Sets the validation rules of a bucket. They apply to objects that are stored after the call returns. Errors: InvalidArgument, NotFound.\n\nrules: The rules to set. Fields with a non-default value replace the bucket's current rules.\n\nunset: The rules to remove before `rules` is applied: any of max-size, types, key, plain-keys and schema."
        return self._call('validation', 'Validation', 'SetBucketRules', {'bucket': bucket, 'rules': rules, 'unset': unset}, changing=True)

    def set_bucket_setting(self, *, bucket: str | None = None, name: str | None = None, content: str | None = None, seen_sha256: str | None = None) -> cluster_file_pb2.SetBucketSettingReply:
        'Changes a bucket setting that otherwise only the S3 API offers. Errors: InvalidArgument, NotFound, Conflict.\n\nname: One of "acl", "block_public_access", "encryption_options", "lifecycle", "logging", "notifications", "ownership", "replication" or "website".\n\ncontent: The bucket\'s entry of a cluster file, in JSON.\n\nseen_sha256: For "acl", "block_public_access" and "ownership", the value that this one replaces: sha256[name] of ShowAccess, or "*" for any. Empty means the private default.'
        return self._call('cluster_file', 'ClusterFile', 'SetBucketSetting', {'bucket': bucket, 'name': name, 'content': content, 'seen_sha256': seen_sha256}, changing=True)

    def set_canaries(self, *, every_seconds: int | None = None) -> drills_pb2.CanaryInfo:
        'Enables or disables canary objects. Errors: InvalidArgument, Conflict (a user owns the canary bucket).\n\nevery_seconds: The interval between canary objects, in seconds. 0 disables them.'
        return self._call('drills', 'Drills', 'SetCanaries', {'every_seconds': every_seconds}, changing=True)

    def set_class_retention(self, *, data_class: str | None = None, bucket: str | None = None, seconds: int | None = None, shorten: bool | None = None, reason: str | None = None) -> classes_pb2.ClassChanges:
        'Sets the retention period of a data class. Errors: NotFound (no data has the class), SafetyRefused (the change shortens the retention).\n\nbucket: The bucket to change. Empty means all buckets.\n\nseconds: The retention period, in seconds. 0 means no retention.\n\nreason: The reason for the change. Required with `shorten`.'
        return self._call('classes', 'DataClasses', 'SetClassRetention', {'data_class': data_class, 'bucket': bucket, 'seconds': seconds, 'shorten': shorten, 'reason': reason}, changing=True)

    def set_conflict_strategy(self, *, bucket: str | None = None, strategy: str | None = None, hook: str | None = None, keep_days: int | None = None) -> conflicts_pb2.ConflictStrategy:
        'Sets the conflict resolution strategy of a bucket in all regions. It also applies to open conflicts. Errors: NotFound (bucket or webhook), InvalidArgument.\n\nstrategy: One of "last-writer", "priority", "manual", "merge" or "keep-all".\n\nhook: The webhook for "merge", as REMOTE or REMOTE/PATH.\n\nkeep_days: The number of days that "last-writer" and "priority" keep a conflicting version.'
        return self._call('conflicts', 'Conflicts', 'SetConflictStrategy', {'bucket': bucket, 'strategy': strategy, 'hook': hook, 'keep_days': keep_days}, changing=True)

    def set_defaults(self, *, compression: int | None = None, encryption: str | None = None) -> keys_pb2.Defaults:
        'Sets the default compression and encryption for buckets. An empty request changes nothing.\n\nencryption: Either "off" or "on". Empty means no change.'
        return self._call('keys', 'Keys', 'SetDefaults', {'compression': compression, 'encryption': encryption}, changing=True)

    def set_escalation(self, *, name: str | None = None, matchers: Iterable[str] | None = None, steps: Iterable[alerts_pb2.EscalationStep | dict[str, Any]] | None = None, remind_seconds: int | None = None, group_by: Iterable[str] | None = None, built_in: bool | None = None, replace: bool | None = None) -> alerts_pb2.EscalationInfo:
        'Adds an escalation policy, or changes the given fields of one. Errors: InvalidArgument, NotFound (channel), Busy.\n\nname: The policy name. The policy "default" is evaluated last.\n\nremind_seconds: The interval between reminders, in seconds. 0 disables reminders.\n\ngroup_by: Labels to group by. Alerts of one rule share an incident unless they differ in one of these labels.\n\nreplace: Only in requests. If true, absent fields and empty lists clear the stored values.'
        return self._call('alerts', 'Alerts', 'SetEscalation', {'name': name, 'matchers': matchers, 'steps': steps, 'remind_seconds': remind_seconds, 'group_by': group_by, 'built_in': built_in, 'replace': replace}, changing=True)

    def set_healing(self, *, pace: str | None = None, exposure_minutes: int | None = None) -> heal_pb2.SetHealingReply:
        'Changes the healing settings of the whole cluster. Errors: InvalidArgument.\n\npace: Either "auto" or a rate limit in bytes per second for each device.'
        return self._call('heal', 'Healing', 'SetHealing', {'pace': pace, 'exposure_minutes': exposure_minutes}, changing=True)

    def set_iam_details(self, *, name: str | None = None, kind: str | None = None, details: admin_pb2.IamDetails | dict[str, Any] | None = None, seen_sha256: str | None = None) -> admin_pb2.IamDetails:
        'Replaces the path, tags, inline policies and other details of a user, a group, a role or a policy. Errors: InvalidArgument, NotFound, Conflict.\n\nkind: "user", "group", "role" or "policy".\n\nseen_sha256: The details that these replace: their sha256, or "*" for any. Empty means that there are none.'
        return self._call('iam', 'Iam', 'SetIamDetails', {'name': name, 'kind': kind, 'details': details, 'seen_sha256': seen_sha256}, changing=True)

    def set_iam_group(self, *, name: str | None = None, add_users: Iterable[str] | None = None, remove_users: Iterable[str] | None = None, enabled: bool | None = None) -> iam_pb2.IamGroup:
        'Adds and removes members. Errors: NotFound.'
        return self._call('iam', 'Iam', 'SetIamGroup', {'name': name, 'add_users': add_users, 'remove_users': remove_users, 'enabled': enabled}, changing=True)

    def set_iam_role(self, *, name: str | None = None, enabled: bool | None = None, revoke_sessions: bool | None = None, add_users: Iterable[str] | None = None, remove_users: Iterable[str] | None = None, claims: Iterable[str] | None = None, seconds_max: int | None = None, seen_sha256: str | None = None) -> iam_pb2.IamRole:
        'Changes a role, or revokes its sessions. Errors: InvalidArgument, NotFound, Conflict.\n\nenabled: Disabling a role also revokes its sessions.\n\nclaims: If not empty, these replace the conditions, and all sessions are revoked.\n\nseconds_max: 0 leaves it unchanged.\n\nseen_sha256: With claims, those that they replace: the role\'s claims_sha256, or "*" for any.'
        return self._call('iam', 'Iam', 'SetIamRole', {'name': name, 'enabled': enabled, 'revoke_sessions': revoke_sessions, 'add_users': add_users, 'remove_users': remove_users, 'claims': claims, 'seconds_max': seconds_max, 'seen_sha256': seen_sha256}, changing=True)

    def set_job(self, *, job: str | None = None, action: jobs_pb2.JobAction.ValueType | Literal['JOB_ACTION_UNSPECIFIED', 'JOB_ACTION_PAUSE', 'JOB_ACTION_RESUME', 'JOB_ACTION_CANCEL'] | None = None) -> jobs_pb2.JobInfo:
        'Calls Jobs/SetJob.'
        return self._call('jobs', 'Jobs', 'SetJob', {'job': job, 'action': action}, changing=True)

    def set_layout_automatic(self, *, automatic: bool | None = None) -> layout_pb2.SetLayoutAutomaticReply:
        'Calls Layouts/SetLayoutAutomatic.'
        return self._call('layout', 'Layouts', 'SetLayoutAutomatic', {'automatic': automatic}, changing=True)

    def set_ldap(self, *, settings: ldap_pb2.LdapSettings | dict[str, Any] | None = None, secret: str | None = None, verify: bool | None = None, keep_secret: bool | None = None, rebind: Iterable[str] | None = None, verify_groups: Iterable[str] | None = None, seen_sha256: str | None = None) -> ldap_pb2.LdapStatus:
        'Replaces the settings in all regions. Errors: Conflict, InvalidArgument, NotFound (a mapped policy or group).\n\nsecret: The lookup password. It may be empty if only mappings change.\n\nverify: If true, the directory must answer, and newly mapped groups must exist.\n\nkeep_secret: If true, `secret` may be empty unless a server is added, or the TLS settings change.\n\nrebind: Mapped DNs whose mappings pass to the group that has the DN now. It implies `verify`.\n\nverify_groups: Mapped DNs to check as if their mappings were new.\n\nseen_sha256: The sha256 of the settings that these replace, or "*" for any. Empty if there are none yet.'
        return self._call('ldap', 'Ldap', 'SetLdap', {'settings': settings, 'secret': secret, 'verify': verify, 'keep_secret': keep_secret, 'rebind': rebind, 'verify_groups': verify_groups, 'seen_sha256': seen_sha256}, changing=True)

    def set_ldap_sign_on(self, *, rules: Iterable[str] | None = None) -> ldap_pb2.LdapStatus:
        'Replaces the operator roles of directory groups in this region. Errors: InvalidArgument, NotFound.\n\nrules: Each has the form ROLE:DN. Without any, no operator can sign in through the directory.'
        return self._call('ldap', 'Ldap', 'SetLdapSignOn', {'rules': rules}, changing=True)

    def set_lifecycle_day(self, *, seconds: int | None = None) -> lifecycle_pb2.SetLifecycleDayReply:
        'Sets the length of a day for the lifecycle rules of all buckets. Errors: InvalidArgument.\n\nseconds: The length of a day, in seconds. 0 means a real day.'
        return self._call('lifecycle', 'Lifecycle', 'SetLifecycleDay', {'seconds': seconds}, changing=True)

    def set_maintenance(self, *, nodes: Iterable[str] | None = None, zone: str | None = None, seconds: int | None = None, reason: str | None = None) -> topology_pb2.SetMaintenanceReply:
        'Starts or ends maintenance on nodes. Errors: InvalidArgument, NotFound, Conflict (an upgrade is in progress).\n\nnodes: The names or IDs of the nodes.\n\nzone: A zone whose nodes are all selected, in addition to `nodes`.\n\nseconds: The duration in seconds, at most 7 days. 0 ends the maintenance.'
        return self._call('topology', 'Topology', 'SetMaintenance', {'nodes': nodes, 'zone': zone, 'seconds': seconds, 'reason': reason}, changing=True)

    def set_named_key(self, *, name: str | None = None, enabled: bool | None = None) -> keys_pb2.NamedKey:
        'Calls Keys/SetNamedKey.'
        return self._call('keys', 'Keys', 'SetNamedKey', {'name': name, 'enabled': enabled}, changing=True)

    def set_new_buckets(self, *, classic: bool | None = None) -> access_pb2.NewBuckets:
        'Sets the default access settings for new buckets. Existing buckets do not change.\n\nclassic: If true, uses the S3 defaults from before April 2023: ACLs are enabled and public access is not blocked.'
        return self._call('access', 'BucketAccess', 'SetNewBuckets', {'classic': classic}, changing=True)

    def set_quota(self, *, holder: str | None = None, name: str | None = None, bytes: int | None = None, objects: int | None = None, all_regions: bool | None = None) -> lifecycle_pb2.QuotaInfo:
        'Sets a quota. It applies to writes immediately. Errors: NotFound, InvalidArgument.\n\nholder: Either "bucket" or "user".\n\nbytes: The size limit, in bytes. 0 means no limit. A limit that is absent stays. If both are absent, both are removed.\n\nall_regions: If true, sets the federation-wide quota, which applies in addition to this region\'s quota.'
        return self._call('lifecycle', 'Lifecycle', 'SetQuota', {'holder': holder, 'name': name, 'bytes': bytes, 'objects': objects, 'all_regions': all_regions}, changing=True)

    def set_region(self, *, name: str | None = None, endpoints: Iterable[str] | None = None, priority: int | None = None, labels: Iterable[str] | None = None, s3_url: str | None = None, paused: bool | None = None) -> regions_pb2.RegionInfo:
        'Updates the settings of a region. Errors: InvalidArgument, NotFound, Conflict (only an active region can be paused).\n\ns3_url: The S3 URL that clients are redirected to. Empty means no redirects to this region.'
        return self._call('regions', 'Regions', 'SetRegion', {'name': name, 'endpoints': endpoints, 'priority': priority, 'labels': labels, 's3_url': s3_url, 'paused': paused}, changing=True)

    def set_remote(self, *, name: str | None = None, endpoint: str | None = None, region: str | None = None, virtual_host: bool | None = None, authority: bytes | None = None, source: str | None = None, profile: str | None = None, access_key: str | None = None, secret_key: str | None = None, session_token: str | None = None) -> remotes_pb2.RemoteInfo:
        'Adds or updates a remote. Without an endpoint, an existing remote keeps its endpoint and gets the new credentials. Errors: InvalidArgument, Busy (too many remotes), Conflict (the version of the control group is too old, or the endpoint would change while it stores blocks of a storage class).\n\nendpoint: The S3 endpoint. Empty keeps the current endpoint, or means AWS for a new remote.\n\nregion: The S3 region. Empty keeps the current region, or means us-east-1 for a new remote.\n\nvirtual_host: If it is absent, the current value stays.\n\nauthority: CA certificates in PEM format, to use instead of the system\'s trusted CAs. If it is absent, the current ones stay.\n\nsource: The source of the credentials: "stored", or the "environment", "profile" or "role" of each node.'
        return self._call('remotes', 'Remotes', 'SetRemote', {'name': name, 'endpoint': endpoint, 'region': region, 'virtual_host': virtual_host, 'authority': authority, 'source': source, 'profile': profile, 'access_key': access_key, 'secret_key': secret_key, 'session_token': session_token}, changing=True)

    def set_scrub_period(self, *, days: float | None = None) -> devices_pb2.SetScrubPeriodReply:
        "Sets the scrub period of the cluster.\n\ndays: The scrub period, in days. 0 means the default of the cluster's tier."
        return self._call('devices', 'Devices', 'SetScrubPeriod', {'days': days}, changing=True)

    def set_sign_on(self, *, name: str | None = None, client_id: str | None = None, rules: Iterable[str] | None = None, scopes: Iterable[str] | None = None, client_secret: str | None = None, second_factors: Iterable[str] | None = None, keep_client: bool | None = None, sha256: str | None = None, seen_sha256: str | None = None) -> iam_pb2.OidcProvider:
        'Lets operators of this region sign in through a provider, or ends that. A change signs them out. Errors: InvalidArgument, NotFound.\n\nname: The name of the provider.\n\nclient_id: A client with PKCE. Without a client ID and rules, single sign-on is disabled.\n\nrules: Each has the form ROLE:CLAIM=PATTERN.\n\nscopes: Requested in addition to openid, profile and email.\n\nclient_secret: Only for a confidential client. It is never returned.\n\nsecond_factors: If any are given, the ID token must match one. Each has the form amr=METHOD, amr=METHOD+METHOD or acr=VALUE.\n\nkeep_client: If `client_secret` is empty and the client ID is the same, the stored secret stays.\n\nsha256: Returned. It covers the settings other than the client secret.\n\nseen_sha256: The sha256 of the settings that these replace, or "*" for any. Disabling needs none.'
        return self._call('iam', 'Iam', 'SetSignOn', {'name': name, 'client_id': client_id, 'rules': rules, 'scopes': scopes, 'client_secret': client_secret, 'second_factors': second_factors, 'keep_client': keep_client, 'sha256': sha256, 'seen_sha256': seen_sha256}, changing=True)

    def set_storage_class(self, *, name: str | None = None, profile: str | None = None, depot: str | None = None, remote_class: str | None = None) -> lifecycle_pb2.ListStorageClassesReply:
        "Configures a storage class. The change applies to objects that are stored afterward. Errors: InvalidArgument, NotFound, Unavailable (the remote tier cannot be used).\n\nprofile: The profile for the class. Empty means the default of the class.\n\ndepot: The remote tier that stores the blocks, as REMOTE/BUCKET/PREFIX. Use instead of `profile`.\n\nremote_class: The remote's storage class for the tier's new blocks. Empty keeps the current one."
        return self._call('lifecycle', 'Lifecycle', 'SetStorageClass', {'name': name, 'profile': profile, 'depot': depot, 'remote_class': remote_class}, changing=True)

    def set_tier(self, *, tier: str | None = None) -> profiles_pb2.SetTierReply:
        'Sets the tier of the cluster. An empty tier changes nothing.'
        return self._call('profiles', 'Profiles', 'SetTier', {'tier': tier}, changing=True)

    def set_user(self, *, name: str | None = None, enabled: bool | None = None, no_new_buckets: bool | None = None, minio_compatible: bool | None = None, iam_api: bool | None = None, inherit_login: bool | None = None) -> admin_pb2.User:
        'Calls Admin/SetUser.\n\nno_new_buckets: True detaches the policy `_own-buckets`, and false attaches it.\n\ninherit_login: If true, ${ldap:username} passes to this person from those who had the login before.'
        return self._call('admin', 'Admin', 'SetUser', {'name': name, 'enabled': enabled, 'no_new_buckets': no_new_buckets, 'minio_compatible': minio_compatible, 'iam_api': iam_api, 'inherit_login': inherit_login}, changing=True)

    def set_worker(self, *, name: str | None = None, node: str | None = None, paused: bool | None = None, pace: float | None = None) -> admin_pb2.SetWorkerReply:
        'Calls Admin/SetWorker.\n\nnode: The node to change. Empty means all nodes.\n\npace: Seconds of pause for each second of work. 0 means full speed.'
        return self._call('admin', 'Admin', 'SetWorker', {'name': name, 'node': node, 'paused': paused, 'pace': pace}, changing=True)

    def share_object(self, *, bucket: str | None = None, key: str | None = None, version: str | None = None, seconds: int | None = None, endpoint: str | None = None) -> browsing_pb2.SharedObject:
        "Creates a presigned URL and records an event. Errors: NotFound, InvalidArgument, Conflict (no access key).\n\nversion: The version to share. Empty means the latest version at the time when the link is used.\n\nseconds: The lifetime of the link, in seconds. The maximum is 7 days.\n\nendpoint: The S3 endpoint that the recipient uses. Empty means the region's address, or the node's if there is none."
        return self._call('browsing', 'Browsing', 'ShareObject', {'bucket': bucket, 'key': key, 'version': version, 'seconds': seconds, 'endpoint': endpoint}, changing=True)

    def show_access(self, *, bucket: str | None = None) -> access_pb2.ShowAccessReply:
        'Returns the access settings of a bucket. Errors: NotFound.'
        return self._call('access', 'BucketAccess', 'ShowAccess', {'bucket': bucket}, changing=False)

    def show_accounts(self) -> regions_pb2.ShowAccountsReply:
        "Compares this region's users, keys and buckets with those of every other region. Errors: NotFound (no federation)."
        return self._call('regions', 'Regions', 'ShowAccounts', {}, changing=False)

    def show_autopilot(self) -> topology_pb2.ShowAutopilotReply:
        'Lists the nodes that are down, and the autopilot status of each.'
        return self._call('topology', 'Topology', 'ShowAutopilot', {}, changing=False)

    def show_conflict(self, *, bucket: str | None = None, key: str | None = None, id: str | None = None) -> conflicts_pb2.ConflictInfo:
        "Returns one conflict. Includes previews if the caller's role can read objects. Errors: NotFound, InvalidArgument.\n\nid: The conflict ID. Optional if the key has only one conflict."
        return self._call('conflicts', 'Conflicts', 'ShowConflict', {'bucket': bucket, 'key': key, 'id': id}, changing=False)

    def show_layout(self, *, profile: str | None = None) -> layout_pb2.LayoutView:
        "Calls Layouts/ShowLayout.\n\nprofile: The profile whose fragments are used to count slots. Empty means the cluster's default profile."
        return self._call('layout', 'Layouts', 'ShowLayout', {'profile': profile}, changing=False)

    def show_lifecycle(self, *, bucket: str | None = None, preview: bool | None = None, limit: int | None = None) -> lifecycle_pb2.ShowLifecycleReply:
        'Returns the lifecycle rules of a bucket, their progress, and the upcoming actions. Errors: NotFound.\n\npreview: If true, scans objects to preview the upcoming actions.\n\nlimit: The maximum number of upcoming actions to return.'
        return self._call('lifecycle', 'Lifecycle', 'ShowLifecycle', {'bucket': bucket, 'preview': preview, 'limit': limit}, changing=False)

    def show_links(self) -> diagnosis_pb2.ShowLinksReply:
        'Tests the network routes from every node to the other nodes, using multi-packet messages.'
        return self._call('diagnosis', 'Diagnosis', 'ShowLinks', {}, changing=False)

    def show_quota(self, *, holder: str | None = None, name: str | None = None, all_regions: bool | None = None) -> lifecycle_pb2.QuotaInfo:
        'Returns the quota of a bucket, or of all buckets of a user. Errors: NotFound.\n\nholder: Either "bucket" or "user".\n\nall_regions: If true, selects the federation-wide quota, which applies in addition to this region\'s quota.'
        return self._call('lifecycle', 'Lifecycle', 'ShowQuota', {'holder': holder, 'name': name, 'all_regions': all_regions}, changing=False)

    def show_readiness(self, *, source: str | None = None, target: str | None = None) -> failover_pb2.ShowReadinessReply:
        'Compares the data regions, and lists what each would lack after a failover. Errors: NotFound (no federation, or no such region), InvalidArgument.\n\nsource: The region that would be lost. Empty means each data region.\n\ntarget: The region that would take over. Empty means each data region.'
        return self._call('failover', 'Failovers', 'ShowReadiness', {'source': source, 'target': target}, changing=False)

    def show_recent_readiness(self, *, source: str | None = None, target: str | None = None) -> failover_pb2.ShowReadinessReply:
        'Like ShowReadiness, but the regions do not repeat trials that succeeded in the last four minutes, or failed in the last 30 seconds. Use it for polling.\n\nsource: The region that would be lost. Empty means each data region.\n\ntarget: The region that would take over. Empty means each data region.'
        return self._call('failover', 'Failovers', 'ShowRecentReadiness', {'source': source, 'target': target}, changing=False)

    def show_region_health(self) -> failover_pb2.ShowRegionHealthReply:
        'Returns the health of each region as seen by the others, without waiting for any region. Errors: NotFound (no federation).'
        return self._call('failover', 'Failovers', 'ShowRegionHealth', {}, changing=False)

    def show_region_upgrade(self) -> region_upgrades_pb2.RegionUpgrade:
        'Returns the status of the latest multi-region upgrade that this region started, and what this region allows other regions to do.'
        return self._call('region_upgrades', 'RegionUpgrades', 'ShowRegionUpgrade', {}, changing=False)

    def show_repository(self, *, name: str | None = None) -> repositories_pb2.RepositoryInfo:
        'Returns a repository. Errors: NotFound.'
        return self._call('repositories', 'Repositories', 'ShowRepository', {'name': name}, changing=False)

    def show_shard(self, *, shard: int | None = None) -> shards_pb2.ShowShardReply:
        'Returns one shard, and the split point that would halve its load. Errors: NotFound.'
        return self._call('shards', 'Shards', 'ShowShard', {'shard': shard}, changing=False)

    def show_tree(self, *, down_to: str | None = None) -> topology_pb2.ShowTreeReply:
        'Returns the health and space usage of every failure domain, and the impact of losing it. Errors: InvalidArgument.\n\ndown_to: The lowest level to return: "region", "zone", "rack", "node" or "device". Empty means "device".'
        return self._call('topology', 'Topology', 'ShowTree', {'down_to': down_to}, changing=False)

    def show_upgrade(self, *, number: int | None = None) -> upgrades_pb2.UpgradeStatus:
        'Returns the status of an upgrade and the release that each node runs. Does not require a quorum. Errors: NotFound.\n\nnumber: The number of the upgrade. 0 means the latest.'
        return self._call('upgrades', 'Upgrades', 'ShowUpgrade', {'number': number}, changing=False)

    def sign_in(self, *, totp: str | None = None) -> compliance_pb2.SignInReply:
        'Starts a new session for the caller after an automatic logoff. Errors: PermissionDenied (the caller is enrolled, and the code is missing or wrong), Busy (too many wrong codes), InvalidArgument, NotFound (not enrolled).\n\ntotp: The one-time code, if the caller has enrolled an authenticator.'
        return self._call('compliance', 'Compliance', 'SignIn', {'totp': totp}, changing=True)

    def start_job(self, *, kind: str | None = None, arguments: Mapping[str, str] | None = None, plan_hash: str | None = None, force: bool | None = None) -> jobs_pb2.StartJobReply:
        'Calls Jobs/StartJob.\n\nplan_hash: The hash of the plan that was shown. Empty accepts the current plan.'
        return self._call('jobs', 'Jobs', 'StartJob', {'kind': kind, 'arguments': arguments, 'plan_hash': plan_hash, 'force': force}, changing=True)

    def start_runbook(self, *, runbook: runbooks_pb2.RunbookChoice | dict[str, Any] | None = None, parameters: Mapping[str, str] | None = None, secrets: Mapping[str, str] | None = None, allow_scripts: bool | None = None) -> runbooks_pb2.RunbookRun:
        "Starts a run with the caller's permissions. Errors: InvalidArgument, NotFound, SafetyRefused (scripts are not allowed), Busy.\n\nsecrets: The values of the secret parameters.\n\nallow_scripts: True if the caller will run the scripts of the runbook."
        return self._call('runbooks', 'Runbooks', 'StartRunbook', {'runbook': runbook, 'parameters': parameters, 'secrets': secrets, 'allow_scripts': allow_scripts}, changing=True)

    def stat_object(self, *, bucket: str | None = None, key: str | None = None) -> admin_pb2.Object:
        'Calls Admin/StatObject.'
        return self._call('admin', 'Admin', 'StatObject', {'bucket': bucket, 'key': key}, changing=False)

    def stop_drills(self, *, job: str | None = None) -> drills_pb2.StopDrillsReply:
        'Stops drills and reverts the faults that they injected. Errors: NotFound.\n\njob: The job of the drill to stop. Empty stops all drills.'
        return self._call('drills', 'Drills', 'StopDrills', {'job': job}, changing=True)

    def store_tls_certificate(self, *, chain: str | None = None, private_key: str | None = None, dry_run: bool | None = None) -> settings_pb2.StoredS3Certificate:
        "Stores a certificate for S3, with its key sealed. To serve it, pass the reply's `wishes` to ChangeSettings. Errors: InvalidArgument (the certificate is not valid now or would lock out clients, or the key does not fit).\n\nchain: The certificate chain in PEM, with the server's certificate first.\n\nprivate_key: The private key in PEM, without a password.\n\ndry_run: If true, checks the certificate and plans the change, but stores nothing."
        return self._call('settings', 'ClusterSettings', 'StoreTlsCertificate', {'chain': chain, 'private_key': private_key, 'dry_run': dry_run}, changing=True)

    def sync_regions(self, *, bucket: str | None = None, region: str | None = None, next: str | None = None) -> geo_pb2.CompareRegionsReply:
        'Compares regions like VerifyRegions, and resends the changes that are missing on either side.\n\nbucket: The bucket to compare. Empty means all.\n\nregion: The region to compare with. Empty means all.'
        return self._call('geo', 'Geo', 'SyncRegions', {'bucket': bucket, 'region': region, 'next': next}, changing=True)

    def tell_epoch(self) -> consensus_pb2.TellEpochReply:
        'Returns the recovery epoch of the responding node. After a recovery, clients call this method first.'
        return self._call('consensus', 'Consensus', 'TellEpoch', {}, changing=True)

    def tell_failing(self) -> monitor_pb2.TellFailingReply:
        'Returns the addresses with the most failed sign-ins. Nodes call this method on the control group leader. Errors: Unavailable.'
        return self._call('monitor', 'Monitor', 'TellFailing', {}, changing=True)

    def tell_metrics(self, *, asked: metrics_pb2.QueryMetricsRequest | dict[str, Any] | None = None, now_unix_ms: int | None = None) -> metrics_pb2.TellMetricsReply:
        "Returns this node's partial results for a query. Only nodes call this method.\n\nnow_unix_ms: The current time on the calling node, so that nodes with different clocks use the same points in time."
        return self._call('metrics', 'Metrics', 'TellMetrics', {'asked': asked, 'now_unix_ms': now_unix_ms}, changing=True)

    def tell_settings_in_use(self, *, keys: Iterable[str] | None = None, catch_up: bool | None = None) -> settings_pb2.SettingsInUse:
        'Returns the values that this node uses. Nodes call this method on each other.\n\ncatch_up: If true, the node first tries to catch up with the control group.'
        return self._call('settings', 'ClusterSettings', 'TellSettingsInUse', {'keys': keys, 'catch_up': catch_up}, changing=True)

    def tell_shards(self, *, groups: Iterable[int] | None = None, keys: bool | None = None) -> shards_pb2.TellShardsReply:
        'Returns reports on the replicas of the responding node. Nodes call this method on each other.\n\ngroups: The groups to report on. Empty means all.'
        return self._call('shards', 'Shards', 'TellShards', {'groups': groups, 'keys': keys}, changing=True)

    def tell_traffic(self) -> topology_pb2.TellTrafficReply:
        'Returns whether clients still use this node. Nodes call this method on each other.'
        return self._call('topology', 'Topology', 'TellTraffic', {}, changing=True)

    def test_alert_channels(self, *, names: Iterable[str] | None = None, severity: str | None = None, leave_open: bool | None = None) -> alert_channels_pb2.TestAlertChannelsReply:
        'Sends a test alert from the responding node, then resolves it. The test bypasses the outbox and is attempted once. A channel failure is reported in the results, not as an error. Errors: InvalidArgument, NotFound.\n\nnames: The channels to test. Empty means all.\n\nseverity: The severity of the test alert. Empty means "info".\n\nleave_open: If true, the test alert is not resolved, so it can page someone.'
        return self._call('alert_channels', 'AlertChannels', 'TestAlertChannels', {'names': names, 'severity': severity, 'leave_open': leave_open}, changing=True)

    def test_bucket_rules(self, *, bucket: str | None = None, key: str | None = None, content_type: str | None = None, size: int | None = None, head: bytes | None = None) -> validation_pb2.Verdict:
        'Calls Validation/TestBucketRules.\n\nhead: The first bytes of the object, or the whole object if it is at most 1 MiB.'
        return self._call('validation', 'Validation', 'TestBucketRules', {'bucket': bucket, 'key': key, 'content_type': content_type, 'size': size, 'head': head}, changing=True)

    def test_field(self, *, name: str | None = None, value: bytes | None = None) -> validation_pb2.Verdict:
        'Tests a value against the rules of a field. A rejected value is reported in the response, not as an error. Errors: NotFound (no such field).\n\nvalue: The raw value to test. Any bytes are accepted.'
        return self._call('validation', 'Validation', 'TestField', {'name': name, 'value': value}, changing=True)

    def test_ldap(self, *, name: str | None = None, secret: str | None = None) -> ldap_pb2.TestLdapReply:
        "Explains one person's sign-in, and changes nothing. Errors: InvalidArgument, NotFound.\n\nname: The login name.\n\nsecret: The person's password, if it is to be checked."
        return self._call('ldap', 'Ldap', 'TestLdap', {'name': name, 'secret': secret}, changing=True)

    def test_sink(self, *, name: str | None = None) -> siem_pb2.TestSinkReply:
        'Sends one test event from the responding node. A sink failure is reported in the response, not as an error. Errors: NotFound.'
        return self._call('siem', 'Siem', 'TestSink', {'name': name}, changing=True)

    def throttle_restore(self, *, job: str | None = None, bandwidth: str | None = None) -> restores_pb2.ThrottleRestoreReply:
        'Changes the bandwidth limit of a restore, within a few seconds. Errors: NotFound, Conflict (the job is not a restore, or has ended).\n\nbandwidth: The limit for all nodes together, such as "50MiB". "0" means no limit.'
        return self._call('restores', 'Restores', 'ThrottleRestore', {'job': job, 'bandwidth': bandwidth}, changing=True)

    def transfer_leadership(self, *, group: int | None = None, node: str | None = None) -> consensus_pb2.TransferLeadershipReply:
        'Transfers the leadership of a group. Returns when the new leader has taken over.\n\nnode: The ID or name of the new leader. Empty selects the most up-to-date voter.'
        return self._call('consensus', 'Consensus', 'TransferLeadership', {'group': group, 'node': node}, changing=True)

    def tune_alert_rule(self, *, name: str | None = None, disabled: bool | None = None, severity: str | None = None, for_seconds: int | None = None, resolve_seconds: int | None = None, threshold: float | None = None, reset: bool | None = None) -> alerts_pb2.AlertRuleInfo:
        'Enables or disables an alert rule, or changes its parameters. Errors: NotFound, InvalidArgument.\n\nreset: If true, resets the rule to its defaults before applying the other fields.'
        return self._call('alerts', 'Alerts', 'TuneAlertRule', {'name': name, 'disabled': disabled, 'severity': severity, 'for_seconds': for_seconds, 'resolve_seconds': resolve_seconds, 'threshold': threshold, 'reset': reset}, changing=True)

    def undrain_region(self, *, name: str | None = None, force: bool | None = None) -> failover_pb2.RegionHealth:
        'Lets a draining region accept writes again, and cancels the operation that closed it. Errors: NotFound, Conflict.\n\nforce: Lets a fenced region reopen although others reject some of its changes. Lets a region that is catching up after an outage take clients, until its next outage. Only the region itself accepts this.'
        return self._call('failover', 'Failovers', 'UndrainRegion', {'name': name, 'force': force}, changing=True)

    def unlock(self, *, target: str | None = None) -> monitor_pb2.LockoutsReply:
        'Removes and returns the lockouts that match the target. Errors: InvalidArgument, NotFound.'
        return self._call('monitor', 'Monitor', 'Unlock', {'target': target}, changing=True)

    def unlock_repository(self, *, name: str | None = None) -> repositories_pb2.UnlockRepositoryReply:
        'Deletes the lock files that release 1.3 or earlier left on an S3 server without conditional writes, if they are older than 15 minutes. Errors: NotFound, PermissionDenied (the server refuses the deletion).'
        return self._call('repositories', 'Repositories', 'UnlockRepository', {'name': name}, changing=True)

    def unshare_object(self, *, link_id: str | None = None) -> browsing_pb2.UnshareObjectReply:
        'Revokes a link in this region. No bucket is required. Errors: InvalidArgument, Busy, Conflict (older release).'
        return self._call('browsing', 'Browsing', 'UnshareObject', {'link_id': link_id}, changing=True)

    def update_incident(self, *, id: str | None = None, note: str | None = None, status: str | None = None, severity: str | None = None, owner: str | None = None, alerts: Iterable[str] | None = None) -> incidents_pb2.IncidentInfo:
        'Updates an open incident, or adds a note to it. Errors: NotFound, InvalidArgument, Conflict.\n\nstatus: Either "open" or "contained".\n\nalerts: Alerts to add to the incident.'
        return self._call('incidents', 'Incidents', 'UpdateIncident', {'id': id, 'note': note, 'status': status, 'severity': severity, 'owner': owner, 'alerts': alerts}, changing=True)

    def verify_access_key(self, *, id: str | None = None, secret: str | None = None) -> iam_pb2.VerifyAccessKeyReply:
        'Says whether an access key has the given secret. Errors: NotFound, or AlreadyExists if the key is deleted and regions cannot use its id again.'
        return self._call('iam', 'Iam', 'VerifyAccessKey', {'id': id, 'secret': secret}, changing=True)

    def verify_regions(self, *, bucket: str | None = None, region: str | None = None, next: str | None = None) -> geo_pb2.CompareRegionsReply:
        'Compares this region with the other regions for a few seconds. Repeat the call with `next` until `next` is empty.\n\nbucket: The bucket to compare. Empty means all.\n\nregion: The region to compare with. Empty means all.'
        return self._call('geo', 'Geo', 'VerifyRegions', {'bucket': bucket, 'region': region, 'next': next}, changing=False)

    def watch_job(self, *, job: str | None = None) -> Iterator[jobs_pb2.JobInfo]:
        'Streams the current state of a job and every later change. The stream ends when the job finishes.'
        return self._call('jobs', 'Jobs', 'WatchJob', {'job': job}, changing=False)

    def what_if(self, *, devices: Iterable[str] | None = None, nodes: Iterable[str] | None = None, metadata_disks: Iterable[str] | None = None, racks: Iterable[str] | None = None, zones: Iterable[str] | None = None, regions: Iterable[str] | None = None) -> topology_pb2.WhatIfReply:
        'Returns what would happen if all that the request names were lost now. Errors: InvalidArgument, NotFound.\n\ndevices: Device IDs, or unique prefixes. Each is lost with everything on its disk or pool.\n\nnodes: Node names or IDs.\n\nmetadata_disks: The nodes that lose the disk with their data_dir, and everything on it.\n\nracks: Each as ZONE/RACK, or as RACK if only one zone has a rack of that name.\n\nregions: Regions of the federation. They cannot be combined with the other fields.'
        return self._call('topology', 'Topology', 'WhatIf', {'devices': devices, 'nodes': nodes, 'metadata_disks': metadata_disks, 'racks': racks, 'zones': zones, 'regions': regions}, changing=False)

    def who_am_i(self) -> operators_pb2.WhoAmIReply:
        'Calls Operators/WhoAmI.'
        return self._call('operators', 'Operators', 'WhoAmI', {}, changing=False)

    def withdraw_from_region_upgrade(self) -> region_upgrades_pb2.RegionUpgrade:
        'Revokes the permission from AllowRegionUpgrade, removes this region from any multi-region upgrade, and restores its full traffic weight.'
        return self._call('region_upgrades', 'RegionUpgrades', 'WithdrawFromRegionUpgrade', {}, changing=True)
