"""Declares the storage system's own services, jobs and settings as a `Feature`, the type that plugins also use."""

from dwd.api.admin.kinds.declaration import KINDS
from dwd.api.admin.points import CLUSTER_STATUS, NODE_STATUS, SETTINGS_CHECKS, SETTINGS_RISKS
from dwd.api.admin.settings.catalogue import BUILT_IN_SETTINGS
from dwd.api.plugins.access import ADMINS, CONTENTS, RUNNING
from dwd.api.plugins.feature import Feature, JobSpec, declare_service
from dwd.node.config.cluster_values import NODE_SETTINGS

_JOBS = "dwd.node.jobs:job_kinds"
_NODE_ORDERS = "dwd.node.rpc.node_orders:NodeOrdersServicer"

_SERVICES = (
    declare_service(
        "Admin",
        "dwd.api.admin.rpc.servicer:AdminServicer",
        builds=dict.fromkeys(("ClusterStatus", "NodeStatus"), "dwd.api.admin.rpc.status:StatusServicer")
        | dict.fromkeys(("OpenNode", "RestartDaemon"), _NODE_ORDERS),
    ),
    declare_service("Browsing", "dwd.api.admin.rpc.browsing:BrowsingServicer"),
    declare_service("BucketAccess", "dwd.api.admin.rpc.bucket_access:BucketAccessServicer"),
    declare_service("BucketConfiguration", "dwd.node.serving.bucket_configuration:servicer"),
    declare_service("BucketRegions", "dwd.api.admin.rpc.bucket_regions:BucketRegionsServicer"),
    declare_service("Bulk", "dwd.api.admin.rpc.bulk:BulkServicer"),
    declare_service("ClusterSettings", "dwd.api.admin.rpc.cluster_settings.servicer:ClusterSettingsServicer"),
    declare_service("Conflicts", "dwd.api.admin.rpc.conflicts:ConflictsServicer"),
    declare_service("Consensus", "dwd.api.admin.rpc.consensus:ConsensusServicer"),
    declare_service("Console", "dwd.node.serving.console:console_servicer"),
    declare_service("Devices", "dwd.api.admin.rpc.devices:DevicesServicer", builds={"AddDevice": _NODE_ORDERS}),
    declare_service("Events", "dwd.api.admin.rpc.events:EventsServicer"),
    declare_service("Failovers", "dwd.api.admin.rpc.failover:FailoversServicer"),
    declare_service("Geo", "dwd.api.admin.rpc.geo:GeoServicer"),
    declare_service("Healing", "dwd.api.admin.rpc.healing:HealingServicer"),
    declare_service("Iam", "dwd.api.admin.rpc.iam:IamServicer"),
    declare_service("Jobs", "dwd.api.admin.rpc.jobs:JobsServicer"),
    declare_service("Keys", "dwd.api.admin.rpc.keys:KeysServicer"),
    declare_service("Layouts", "dwd.api.admin.rpc.layouts:LayoutsServicer"),
    declare_service("Lifecycle", "dwd.api.admin.rpc.lifecycle:LifecycleServicer"),
    declare_service("Operators", "dwd.node.serving.operators:build_operators_servicer"),
    declare_service("SetAside", "dwd.node.later_changes.rpc.servicer:SetAsideServicer"),
    declare_service("Placement", "dwd.api.admin.rpc.placement:PlacementServicer"),
    declare_service("Profiles", "dwd.api.admin.rpc.profiles:ProfilesServicer"),
    declare_service("Regions", "dwd.api.admin.rpc.regions:RegionsServicer"),
    declare_service("Remotes", "dwd.api.admin.rpc.remotes:RemotesServicer"),
    declare_service("Shards", "dwd.api.admin.rpc.shards:ShardsServicer"),
    declare_service("Tokens", "dwd.api.admin.rpc.tokens:TokensServicer"),
    declare_service("Topology", "dwd.api.admin.rpc.topology:TopologyServicer"),
    declare_service("Validation", "dwd.api.admin.rpc.validation:validation_servicer"),
)


BUILT_IN = Feature(
    name="storage",
    services=_SERVICES,
    settings=(*BUILT_IN_SETTINGS, *NODE_SETTINGS.values()),
    admin_only=tuple(NODE_SETTINGS),
    jobs=(
        JobSpec("authority.drop", ADMINS, _JOBS),
        JobSpec("authority.rotate", ADMINS, _JOBS),
        JobSpec("bucket.copy", RUNNING, _JOBS),
        JobSpec("bucket.empty", RUNNING, _JOBS),
        JobSpec("bucket.import", RUNNING, _JOBS),
        JobSpec("bucket.leave", RUNNING, _JOBS),
        JobSpec("bucket.mirror", RUNNING, _JOBS, endless=True),
        JobSpec("bucket.profile", RUNNING, _JOBS),
        JobSpec("cluster.verify", CONTENTS, _JOBS),
        JobSpec("device.add", RUNNING, _JOBS, costly_plan=True),
        JobSpec("device.drain", RUNNING, _JOBS),
        JobSpec("device.replace", RUNNING, _JOBS, costly_plan=True),
        JobSpec("device.retire", RUNNING, _JOBS),
        JobSpec("device.undrain", RUNNING, _JOBS),
        JobSpec("failover.leader", RUNNING, _JOBS),
        JobSpec("failover.node", RUNNING, _JOBS),
        JobSpec("failover.zone", RUNNING, _JOBS),
        JobSpec("keyring.rotate", ADMINS, _JOBS),
        JobSpec("node.drain", RUNNING, _JOBS),
        JobSpec("node.remove", RUNNING, _JOBS),
        JobSpec("node.replace", RUNNING, _JOBS),
        JobSpec("node.undrain", RUNNING, _JOBS),
        JobSpec("object.delete", RUNNING, _JOBS),
        JobSpec("region.drain", RUNNING, _JOBS),
        JobSpec("region.failback", RUNNING, _JOBS),
        JobSpec("region.failover", RUNNING, _JOBS),
        JobSpec("region.fence", RUNNING, _JOBS),
        JobSpec("region.remove", ADMINS, _JOBS),
        JobSpec("region.seed", RUNNING, _JOBS),
        JobSpec("scrub", RUNNING, _JOBS),
        JobSpec("shard.merge", RUNNING, _JOBS),
        JobSpec("shard.move", RUNNING, _JOBS),
        JobSpec("shard.split", RUNNING, _JOBS),
    ),
    extensions=(
        KINDS.add("dwd.api.admin.kinds.built_in:KINDS"),
        CLUSTER_STATUS.add("dwd.api.admin.rpc.leaderless:explain_leaderless_groups"),
        NODE_STATUS.add("dwd.node.storage_report:add_storage"),
        NODE_STATUS.add("dwd.node.serving.cluster_settings:add_pending_restart"),
        SETTINGS_CHECKS.add("dwd.node.serving.setting_checks:check_node_settings"),
        SETTINGS_RISKS.add("dwd.node.serving.setting_checks:list_risks"),
    ),
)
