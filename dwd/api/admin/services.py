"""Names the servicers of the admin API's built-in services. Features declare their own."""

from dwd.api.plugins.feature import declare_service

_NODE_ORDERS = "dwd.node.rpc.node_orders:NodeOrdersServicer"

BUILT_IN_SERVICES = (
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
