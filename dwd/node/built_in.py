"""Declares the storage system's own services, jobs and settings as a `Feature`, the type that plugins also use."""

from dwd.api.admin.kinds.declaration import KINDS
from dwd.api.admin.points import CLUSTER_STATUS, NODE_STATUS, SETTINGS_CHECKS, SETTINGS_RISKS
from dwd.api.admin.services import BUILT_IN_SERVICES
from dwd.api.admin.settings.catalogue import BUILT_IN_SETTINGS
from dwd.api.plugins.access import ADMINS, CONTENTS, RUNNING
from dwd.api.plugins.feature import Feature, JobSpec
from dwd.node.config.cluster_values import NODE_SETTINGS

_JOBS = "dwd.node.jobs:job_kinds"

BUILT_IN = Feature(
    name="storage",
    services=BUILT_IN_SERVICES,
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
