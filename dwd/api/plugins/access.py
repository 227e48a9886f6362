"""Who may call which method: one row for every method that anybody but nodes among themselves may call.

What nodes alone call (Raft, metadata, fragments) is told by its package; a test walks every method of every service
and fails where one is in neither. Some methods take a kind of job: their servicer also asks
`dwd.api.admin.job_access`.

Why joining is for admins: whoever runs a node holds the cluster's keys, and with them the authority.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from dwd.base.errors import PermissionDenied
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.request import Effect

SERVICES = "/dwd.admin."
PREFIX = "/dwd.admin.v1."
NODE_SERVICES = (
    *(f"/dwd.{package}." for package in ("raft", "meta", "blocks", "addresses", "rpc", "slots")),
    "/dwd.upgrade.v1.Migrating/",
)
"""What nodes call among themselves, and nobody else."""

ADMINS = frozenset({Role.ADMIN})
RUNNING = ADMINS | {Role.OPERATOR}
"""Who changes what the cluster does."""
CONTENTS = RUNNING | {Role.BACKUP}
"""Who reads what users stored."""
EVERYBODY = frozenset(Role)
NOBODY = frozenset[Role]()


@dataclass(frozen=True, slots=True, kw_only=True)
class Access:
    """Who may call one method. `without_control`: also where this node's copy of control is too old to go by; such
    methods look, or recover a quorum that is lost. `effect` is needed only where `dwd.api.admin.rpc.middleware.calls`
    would guess wrong.
    """

    roles: frozenset[Role] = NOBODY
    nodes: bool = False
    joiners: bool = False
    without_control: bool = False
    effect: Effect | None = None


_LOOK = Access(roles=EVERYBODY, without_control=True)
_LOOK_TOO = Access(roles=EVERYBODY, nodes=True, without_control=True)
_READ = Access(roles=EVERYBODY)
_READ_TOO = Access(roles=EVERYBODY, nodes=True)
_RUN = Access(roles=RUNNING)
_RUN_TOO = Access(roles=RUNNING, nodes=True)
_ADMIN = Access(roles=ADMINS)
_AUDIT = Access(roles=ADMINS | {Role.AUDITOR}, without_control=True, effect=Effect.INSPECT)
_NODES = Access(nodes=True)
_LIST = Access(roles=EVERYBODY, effect=Effect.LIST)
_STAT = Access(roles=EVERYBODY, effect=Effect.READ)
_GET = Access(roles=CONTENTS, effect=Effect.READ)
_PUT = Access(roles=RUNNING, effect=Effect.WRITE)
_POLICY = Access(roles=RUNNING, effect=Effect.POLICY)

METHODS: Mapping[str, Access] = {
    PREFIX + name: access
    for name, access in {
        "AccessReviews/ListAccess": _READ,
        "AccessReviews/ListAccessReviews": _READ,
        "AccessReviews/OpenAccessReview": _ADMIN,
        "AccessReviews/AttestAccess": _ADMIN,
        "AccessReviews/ExpireAccess": _ADMIN,
        "AccessReviews/CancelAccessReview": _ADMIN,
        "Admin/ClusterStatus": _LOOK_TOO,
        "Admin/NodeStatus": _LOOK_TOO,
        "Admin/CreateJoinToken": _ADMIN,
        "Admin/Join": Access(joiners=True, effect=Effect.ADMIN),
        "Admin/ListWorkers": _LOOK_TOO,
        "Admin/SetWorker": _RUN_TOO,
        "Admin/ListSettings": _READ_TOO,
        "Admin/CreateBucket": _POLICY,
        "Admin/DeleteBucket": _POLICY,
        "Admin/ListBuckets": _LOOK,
        "Admin/PutObject": _PUT,
        "Admin/GetObject": _GET,
        "Admin/StatObject": _STAT,
        "Admin/ListNeighbours": _LIST,
        "Admin/DeleteObject": Access(roles=RUNNING, effect=Effect.DELETE),
        "Admin/ListObjects": _LIST,
        "Admin/CreateUser": _ADMIN,
        "Admin/SetUser": _ADMIN,
        "Admin/DeleteUser": _ADMIN,
        "Admin/ListUsers": _LOOK,
        "Admin/CreateAccessKey": _ADMIN,
        "Admin/SetAccessKey": _ADMIN,
        "Admin/DeleteAccessKey": _ADMIN,
        "Advisories/GetInventory": _READ_TOO,
        "Advisories/ListScans": _READ_TOO,
        "AlertChannels/AddAlertChannel": _ADMIN,
        "AlertChannels/ListAlertChannels": _READ,
        "AlertChannels/GetAlertChannel": _READ,
        "AlertChannels/RemoveAlertChannel": _ADMIN,
        "AlertChannels/TestAlertChannels": _RUN,
        "Alerts/ListAlerts": _LOOK,
        "Alerts/GetAlert": _LOOK,
        "Alerts/AcknowledgeAlerts": _RUN,
        "Alerts/ResolveAlerts": _RUN,
        "Alerts/ListAlertHistory": _LOOK,
        "Alerts/ListSilences": _LOOK,
        "Alerts/AddSilence": _RUN,
        "Alerts/EndSilence": _RUN,
        "Alerts/ListAlertRules": _LOOK_TOO,
        "Alerts/TuneAlertRule": _RUN,
        "Alerts/ListEscalations": _LOOK,
        "Alerts/SetEscalation": _RUN,
        "Alerts/RemoveEscalation": _RUN,
        "Alerts/ListDeliveries": _LOOK,
        "Alerts/RetryDeliveries": _RUN,
        "Alerts/DropDeliveries": _RUN,
        "Attestation/ListControls": _READ,
        "Attestation/GetComplianceReport": _AUDIT,
        "Attestation/ExportEvidence": _AUDIT,
        **dict.fromkeys(("Audit/QueryAudit", "Audit/FollowAudit", "Audit/ExportAudit", "Audit/ProveRecord"), _AUDIT),
        "Audit/ReadAnchors": _AUDIT,
        "Audit/GetAuditStatus": _LOOK,
        "Audit/SealAudit": _ADMIN,
        "Audit/HoldAudit": _ADMIN,
        "Audit/RotateAuditKey": _ADMIN,
        "Audit/RestartAudit": _ADMIN,
        "Audit/AddAnchor": _ADMIN,
        "Audit/RemoveAnchor": _ADMIN,
        "Backups/SetBackupPolicy": _ADMIN,
        "Backups/ListBackupPolicies": _READ,
        "Backups/RemoveBackupPolicy": _ADMIN,
        "Browsing/ListObjectVersions": _LIST,
        "Browsing/RestoreObjectVersion": _PUT,
        "Browsing/ShareObject": Access(roles=RUNNING, effect=Effect.READ),
        "Browsing/UnshareObject": Access(roles=RUNNING, effect=Effect.ADMIN),
        "BucketAccess/ExplainAccess": _READ,
        "BucketAccess/ShowAccess": _READ,
        "BucketAccess/GetNewBuckets": _READ,
        "BucketAccess/SetNewBuckets": _RUN,
        "BucketRegions/GetBucketRegions": _READ,
        "BucketRegions/SetBucketRegions": _POLICY,
        "Bulk/PutObjects": Access(roles=RUNNING, effect=Effect.LOOK),
        "Bulk/GetObjects": Access(roles=CONTENTS, effect=Effect.LOOK),
        "Bulk/ReadObject": _GET,
        "Bulk/GetPartSizes": _STAT,
        "Bulk/OpenUpload": _PUT,
        "Bulk/PutPart": _PUT,
        "Bulk/CompleteUpload": _PUT,
        "ClusterSettings/ListClusterSettings": _READ,
        "ClusterSettings/ExplainSetting": _READ,
        "ClusterSettings/ListSettingVersions": _READ,
        "ClusterSettings/PlanSettings": _READ,
        "ClusterSettings/ChangeSettings": _RUN,
        "ClusterSettings/TellSettingsInUse": Access(nodes=True, without_control=True),
        "Compliance/PlanFramework": _READ,
        "Compliance/EnableFramework": _ADMIN,
        "Compliance/DisableFramework": _ADMIN,
        "Compliance/GetComplianceStatus": _READ,
        "Compliance/RunSelfTests": Access(roles=RUNNING | {Role.AUDITOR}),
        "Compliance/SignIn": Access(roles=EVERYBODY, without_control=True, effect=Effect.SIGN_IN),
        "Compliance/AssignKey": _ADMIN,
        "Compliance/ListKeyHolders": _READ,
        "Compliance/AddGrant": _ADMIN,
        "Compliance/ListGrants": _READ,
        "Compliance/RevokeGrant": _ADMIN,
        "Compliance/OpenBreakGlass": _RUN,
        "Compliance/ListBreakGlass": _READ,
        "Compliance/CloseBreakGlass": _RUN,
        "Compliance/ReviewBreakGlass": Access(roles=ADMINS | {Role.AUDITOR}),
        "Conflicts/CountConflicts": _READ,
        "Conflicts/ListConflicts": _LIST,
        "Conflicts/ShowConflict": _STAT,
        "Conflicts/GetConflictSide": _GET,
        "Conflicts/ResolveConflict": _PUT,
        "Conflicts/ListConflictDecisions": _LIST,
        "Conflicts/GetConflictStrategy": _READ,
        "Conflicts/SetConflictStrategy": _POLICY,
        "Consensus/RaftStatus": _LOOK_TOO,
        "Consensus/ChangeMembers": _RUN_TOO,
        "Consensus/TransferLeadership": _RUN_TOO,
        "Consensus/CompactGroup": _RUN_TOO,
        "Consensus/PlanRecovery": _LOOK,
        "Consensus/ApplyRecovery": Access(roles=RUNNING, without_control=True),
        "Consensus/TellEpoch": _LOOK,
        "Consensus/ListRecoveries": _LOOK,
        "Consensus/Inspect": _LOOK_TOO,
        "Consensus/PrepareRecovery": _NODES,
        "Consensus/CommitRecovery": _NODES,
        "Console/CreateLink": Access(roles=EVERYBODY, without_control=True, effect=Effect.ADMIN),
        "Devices/ListDevices": _LOOK_TOO,
        "Devices/SetScrubPeriod": _RUN,
        "Devices/OrderScrub": _NODES,
        "Diagnosis/RunChecks": _LOOK,
        "Diagnosis/GetOverview": _LOOK,
        "Diagnosis/ShowLinks": _LOOK,
        "Diagnosis/GetLinks": Access(nodes=True, without_control=True),
        "Diagnosis/GetTraffic": Access(nodes=True, without_control=True),
        "Diagnosis/GetPiece": Access(roles=RUNNING, nodes=True, without_control=True),
        "Diagnosis/MeasurePart": Access(roles=RUNNING, nodes=True, without_control=True),
        "Diagnosis/Ping": Access(nodes=True, without_control=True),
        "Drills/ListDrills": _READ,
        "Drills/GetDrillReport": _READ,
        "Drills/ScheduleDrill": _RUN,
        "Drills/SetCanaries": _RUN,
        "Drills/StopDrills": _RUN,
        "Drills/LendDrillIdentity": _ADMIN,
        "Events/ListEvents": _LOOK,
        "Events/GetEvent": _LOOK,
        "Geo/GeoStatus": _READ,
        "Geo/GeoLag": _READ,
        "Geo/KeyLag": Access(roles=CONTENTS, effect=Effect.LIST),
        "Geo/ListDeadLetters": Access(roles=CONTENTS, effect=Effect.LIST),
        "Geo/RetryDeadLetters": _RUN,
        "Geo/VerifyRegions": Access(roles=CONTENTS, effect=Effect.LIST),
        "Geo/SyncRegions": _RUN,
        "Geo/GetBandwidth": _READ,
        "Geo/SetBandwidth": _RUN,
        "Healing/HealStatus": _LOOK_TOO,
        "Healing/BucketHolding": _LOOK_TOO,
        "Healing/ListRepairs": _LOOK_TOO,
        "Healing/RetryRepairs": _RUN_TOO,
        "Healing/SetHealing": _RUN,
        "Incidents/OpenIncident": _RUN,
        "Incidents/UpdateIncident": _RUN,
        "Incidents/CloseIncident": _RUN,
        "Incidents/ListIncidents": _READ,
        "Incidents/GetIncident": _READ,
        "Jobs/PlanJob": _READ,
        "Jobs/StartJob": Access(roles=CONTENTS),
        "Jobs/ListJobs": _LOOK,
        "Jobs/GetJob": _LOOK,
        "Jobs/WatchJob": _LOOK,
        "Jobs/SetJob": Access(roles=CONTENTS),
        "Jobs/Explain": _LOOK,
        "Keys/KeyringStatus": _LOOK,
        "Keys/CreateNamedKey": _ADMIN,
        "Keys/SetNamedKey": _ADMIN,
        "Keys/SetBucketAtRest": _POLICY,
        "Keys/SetDefaults": _RUN,
        "Layouts/ShowLayout": _LOOK,
        "Layouts/PlanLayout": _RUN,
        "Layouts/ApplyLayout": _RUN,
        "Layouts/DropStagedLayout": _RUN,
        "Layouts/SetLayoutAutomatic": _RUN,
        "Metrics/ListMetrics": _LOOK,
        "Metrics/QueryMetrics": _LOOK,
        "Metrics/TellMetrics": Access(nodes=True, without_control=True),
        "Monitor/GetSecurityStatus": _LOOK,
        "Monitor/ListSecurityEvents": Access(roles=EVERYBODY, effect=Effect.INSPECT),
        "Monitor/ListLockouts": _LOOK,
        "Monitor/Unlock": _ADMIN,
        "Monitor/ListAllowances": _LOOK,
        "Monitor/AddAllowance": _ADMIN,
        "Monitor/RemoveAllowance": _ADMIN,
        "Monitor/ReportRequests": _NODES,
        "Monitor/TellFailing": _NODES,
        "Operators/AddOperator": _ADMIN,
        "Operators/ListOperators": _LOOK,
        "Operators/RenewOperator": Access(roles=EVERYBODY, effect=Effect.ADMIN),
        "Operators/RevokeOperator": _ADMIN,
        "Operators/WhoAmI": _LOOK,
        "Operators/IssueOperator": Access(nodes=True, effect=Effect.ADMIN),
        "Restores/GetRestore": _READ,
        "Lifecycle/ListStorageClasses": _READ,
        "Lifecycle/SetLifecycleDay": _RUN,
        "Lifecycle/SetQuota": _RUN,
        "Lifecycle/SetStorageClass": _RUN,
        "Lifecycle/ShowLifecycle": _READ,
        "Lifecycle/ShowQuota": _READ,
        "Failovers/ListFailovers": _READ,
        "Failovers/SetAutoFailover": _RUN,
        "Failovers/ShowRegionHealth": _LOOK,
        "Failovers/UndrainRegion": _RUN,
        "Regions/BelieveRoster": _ADMIN,
        "Regions/InitRegion": _ADMIN,
        "Regions/InviteRegion": _ADMIN,
        "Regions/JoinRegion": _ADMIN,
        "Regions/ListRegions": _LOOK,
        "Regions/MergeBucket": _ADMIN,
        "Regions/SecedeRegion": _ADMIN,
        "Regions/SetRegion": _RUN,
        "Regions/ShowAccounts": _READ,
        "RegionUpgrades/ShowRegionUpgrade": _READ,
        "RegionUpgrades/ApproveRegionWeight": _RUN,
        "RegionUpgrades/AllowRegionUpgrade": _ADMIN,
        "RegionUpgrades/WithdrawFromRegionUpgrade": _RUN,
        "Remotes/ListMirrors": _READ,
        "Remotes/ListRemotes": _READ,
        "Remotes/RemoveRemote": _RUN,
        "Remotes/SetRemote": _RUN,
        "Repositories/AddRepository": _ADMIN,
        "Repositories/ChangeRecipients": _ADMIN,
        "Repositories/HoldBackup": _ADMIN,
        "Repositories/ListBackups": _READ,
        "Repositories/ListRepositories": _READ,
        "Repositories/ProbeDirectory": _NODES,
        "Repositories/RemoveRepository": _ADMIN,
        "Repositories/ScheduleUpkeep": _ADMIN,
        "Repositories/ShowRepository": _READ,
        "Placement/LocateObject": _STAT,
        "Profiles/ListProfiles": _LOOK,
        "Profiles/ExplainProfile": _LOOK,
        "Profiles/SetTier": _RUN,
        "Runbooks/ListRunbooks": _LOOK,
        "Runbooks/LintRunbook": _LOOK,
        "Runbooks/RehearseRunbook": _LOOK,
        "Runbooks/StartRunbook": _RUN,
        "Runbooks/ListRunbookRuns": _READ,
        "Runbooks/GetRunbookRun": _READ,
        "Runbooks/ApproveRunbookStep": _RUN,
        "Runbooks/AnswerRunbookStep": _RUN,
        "Runbooks/ClaimRunbookScript": _RUN,
        "Runbooks/ReportRunbookScript": _RUN,
        "Runbooks/AbandonRunbookScript": _RUN,
        "Shards/ListShards": _LOOK,
        "Shards/ShowShard": _READ,
        "Shards/ListHotKeys": _READ,
        "Shards/ForecastShards": _READ_TOO,
        "Shards/ExplainShardMode": _READ,
        "Shards/ListShardDecisions": _READ,
        "Shards/TellShards": _NODES,
        "Siem/AddSink": _ADMIN,
        "Siem/ListSinks": _READ,
        "Siem/RemoveSink": _ADMIN,
        "Siem/TestSink": _RUN,
        "Slos/ListObjectives": _READ,
        "Slos/ApplyObjectives": _RUN,
        "Slos/GetSloStatus": _LOOK,
        "Slos/ExplainObjective": _LOOK,
        "Slos/ListSloReports": _LOOK,
        "Slos/GetSloReport": _LOOK,
        "Sql/RunQuery": _READ,  # the query and all that it reads are requests of their own
        "Sql/ListQueries": _READ_TOO,
        "Sql/CancelQuery": Access(roles=EVERYBODY, nodes=True, effect=Effect.ADMIN),
        "Sql/GetSqlUsage": _READ,
        "SqlViews/CreateView": _RUN,
        "SqlViews/ListViews": _READ,
        "SqlViews/GetView": _READ,
        "SqlViews/DropView": _RUN,
        "Tokens/CreateToken": _ADMIN,
        "Tokens/ListTokens": _READ,
        "Tokens/GetToken": _READ,
        "Tokens/RevokeToken": _ADMIN,
        "Topology/ListGoals": _READ,
        "Topology/SetMaintenance": _RUN,
        "Topology/ShowAutopilot": _READ,
        "Topology/ShowTree": _LOOK,
        "Topology/TellTraffic": _NODES,
        "Upgrades/CheckUpgrade": Access(roles=RUNNING, effect=Effect.INSPECT),
        "Upgrades/ShowUpgrade": _LOOK,
        "Upgrades/ListUpgrades": _LOOK,
        "Upgrades/PauseUpgrade": _RUN,
        "Upgrades/ResumeUpgrade": _RUN,
        "Upgrades/ListMigrations": _READ,
        "Upgrades/RehearseMigrations": Access(roles=RUNNING, effect=Effect.INSPECT),
        "DataClasses/ListClasses": _READ,
        "DataClasses/Classify": _RUN,
        "DataClasses/SetClassRetention": _ADMIN,
        "DataClasses/PlaceLegalHold": _ADMIN,
        "DataClasses/ReleaseLegalHold": _ADMIN,
        "DataClasses/PlanClassChange": _READ,
        "DataClasses/ListClassProposals": _READ,
        "DataClasses/DecideClassProposal": _RUN,
        "DataClasses/ListDisposals": _READ,
        "DataClasses/GetDisposal": _READ,
        "DataClasses/GetCrypto": _READ,
        "Validation/ListFields": _LOOK,
        "Validation/TestField": _LOOK,
        "Validation/GetBucketRules": _READ,
        "Validation/SetBucketRules": _POLICY,
        "Validation/TestBucketRules": _READ,
    }.items()
}


def require_method(role: Role, method: str) -> None:
    """Raises PermissionDenied when an operator of this role may not call the method, which some operators may."""
    roles = METHODS[method].roles
    if role not in roles:
        raise denied(role, f"may not call {method.rpartition('/')[2]}", roles)


def denied(role: Role, what: str, roles: frozenset[Role]) -> PermissionDenied:
    """The refusal of a call that other roles may make."""
    able = " or ".join(role_name(one) for one in sorted(roles, reverse=True))
    return PermissionDenied(
        "access.role",
        f"the role {role_name(role)} {what}",
        hint=f"ask an operator whose role is {able}: `dwctl operator list` shows who" if able else "",
        role=role_name(role),
    )


def role_name(role: Role) -> str:
    return role.name.lower()
