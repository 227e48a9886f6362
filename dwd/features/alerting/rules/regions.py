"""Rules about other regions, replication and bucket notifications."""

from dwd.features.alerting.core.conditions.limits import Is, Rate, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, build_gauge_signal, flag, increase
from dwd.runtime.observability.query import Combine

RULES = (
    Rule(
        name="RegionDown",
        condition=Threshold(
            flag("dwd.region.health", "region", of_leader=True, health="unhealthy"), says="No other region can reach it"
        ),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Region {region} is unreachable",
        meaning="The region is down or partitioned. This region cannot distinguish the two cases.",
        impact="Its clients may have no service, and the replication backlog for it is growing.",
        diagnosis="Check the connectivity between the regions.",
        command="dwctl region health",
        mitigation="Fix the network link. If the region is down, fail it over with `dwctl failover region`.",
        runbook="docs/regions.md#fail-over-a-region",
        inhibits=(Inhibition(rule="ReplicationLagging", equal=("region",)),),
    ),
    Rule(
        name="ReplicationLagging",
        condition=Threshold(
            build_gauge_signal("dwd.geo.lag.age", "region", unit=Unit.SECONDS),
            Is.ABOVE,
            5 * MINUTE,
            "The oldest unreplicated change is {value} old",
        ),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=2 * MINUTE,
        summary="Replication to {region} is lagging",
        meaning="Changes made in this region have not reached the other region in time.",
        impact="If this region fails, those changes are lost. Clients in the other region read stale objects.",
        diagnosis="Check which buckets are lagging, and whether replication is paused or rate-limited.",
        command="dwctl geo lag",
        mitigation="Resume replication to the region, or raise its limit with `dwctl geo bandwidth`.",
        runbook="docs/regions.md#add-a-region",
    ),
    Rule(
        name="RegionBehind",
        condition=Threshold(
            flag("dwd.region.behind", "region", of_leader=True), says="It lacks changes from its time out of service"
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="Region {region} has not caught up since it returned",
        meaning="The region was out of service, and still lacks changes that another region acknowledged meanwhile.",
        impact="It takes no clients. If it has to, or an operator told it to, it serves outdated objects.",
        diagnosis="Check what remains, and whether replication is paused or rate-limited.",
        command="dwctl region health",
        mitigation=(
            "Resume replication, or raise the sender's limit with `dwctl geo bandwidth`. To accept outdated objects, "
            "run `dwctl region undrain NAME --force` in the region."
        ),
        runbook="docs/regions.md#bring-a-region-back-after-an-outage",
    ),
    Rule(
        name="RpoGuardRefusing",
        condition=Rate(
            increase("dwd.geo.rpo.guarded", seconds=5 * MINUTE, outcome="refused"), 1, "Rejected writes: {value}"
        ),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Writes are being rejected to protect a bucket's RPO",
        meaning="The replication lag exceeds the bucket's recovery point objective (RPO).",
        impact="Clients cannot write to the bucket.",
        diagnosis="Check which buckets are lagging, and to which region.",
        command="dwctl geo lag",
        mitigation=(
            "Fix the network link. To accept more potential data loss meanwhile, relax the RPO with `dwctl geo "
            "consistency`."
        ),
        runbook="docs/regions.md#add-a-region",
    ),
    Rule(
        name="ReplicationRefused",
        condition=Threshold(build_gauge_signal("dwd.geo.lag.dead_letters", "region"), says="Rejected changes: {value}"),
        severity=Severity.WARNING,
        for_seconds=15 * MINUTE,
        clear_seconds=MINUTE,
        summary="Region {region} is rejecting replicated changes",
        meaning="The other region is reachable but rejects some changes. They are kept and retried.",
        impact="The affected objects exist only in this region.",
        diagnosis="Check why each change was rejected.",
        command="dwctl geo dead-letters list --region {region}",
        mitigation="Fix the cause in the other region, then run `dwctl geo dead-letters retry`.",
        runbook="docs/regions.md#add-a-region",
    ),
    Rule(
        name="FailoverNotReady",
        condition=Threshold(
            build_gauge_signal("dwd.failover.readiness.warnings", "region", of_leader=True),
            says="Warnings: {value}",
            detail=(
                build_gauge_signal("dwd.failover.readiness.trial_age", "region", unit=Unit.SECONDS, of_leader=True),
                "It last tried reads and writes {value} ago",
            ),
        ),
        severity=Severity.WARNING,
        for_seconds=15 * MINUTE,
        clear_seconds=MINUTE,
        summary="Region {region} is not ready for a failover",
        meaning="It fails to read or write, or lacks buckets, a majority, configuration, space or protection.",
        impact="After a failover, clients may miss objects or events, and backups or alerts may stop.",
        diagnosis="List the findings.",
        command="dwctl failover readiness --to {region}",
        mitigation="Run the command that is shown with each warning. Keep those marked for a lost region until then.",
        runbook="docs/regions.md#fail-over-a-region",
    ),
    Rule(
        name="ConditionalWriteLost",
        condition=Threshold(
            build_gauge_signal("dwd.conflicts.conditional", combine=Combine.SUM), says="Hidden writes: {value}"
        ),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=5 * MINUTE,
        summary="An acknowledged conditional write lost a conflict",
        meaning="Another region wrote the key at the same time, without a condition or across an unplanned failover.",
        impact="A table may lack a commit, or two clients may have held one lock. The hidden version is kept.",
        diagnosis="List the conflicts.",
        command="dwctl geo conflict list",
        mitigation="Repeat the hidden write through its application, then run `dwctl geo conflict resolve`.",
        runbook="docs/regions.md#fail-over-a-region",
    ),
    Rule(
        name="ConflictsWaiting",
        condition=Threshold(
            build_gauge_signal("dwd.conflicts.open", combine=Combine.SUM), says="Open conflicts: {value}"
        ),
        severity=Severity.INFO,
        for_seconds=HOUR,
        clear_seconds=5 * MINUTE,
        summary="Write conflicts need manual resolution",
        meaning="Two regions wrote the same keys concurrently, and the bucket is set to manual conflict resolution.",
        impact="The conflicting versions are kept, but readers do not see them.",
        diagnosis="List the conflicts.",
        command="dwctl geo conflict list",
        mitigation="Run `dwctl geo conflict resolve` for each one, or set an automatic strategy for the bucket.",
        runbook="docs/regions.md#add-a-region",
    ),
    Rule(
        name="WebhooksFailing",
        condition=Rate(increase("dwd.notifying.failed", seconds=15 * MINUTE), 3, "{value} deliveries failed"),
        severity=Severity.WARNING,
        for_seconds=15 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="Bucket notifications are failing",
        meaning="A webhook is not accepting bucket notifications.",
        impact="The receiving application is not notified of new objects, and the event backlog grows.",
        diagnosis="Check the node logs for the webhook and its response.",
        command="dwctl metrics query dwd.notifying.failed --by node",
        mitigation="Fix the receiver, or remove it from the bucket's notification configuration.",
        runbook="docs/s3.md#bucket-notifications",
    ),
    Rule(
        name="NotificationOutboxFilling",
        condition=Threshold(
            build_gauge_signal("dwd.notifying.fullness", unit=Unit.SHARE), Is.ABOVE, 0.5, "The outbox is {value} full"
        ),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="The bucket notification outbox is filling up",
        meaning="A webhook is down or too slow, and its events fill more than half of a shard's outbox.",
        impact="When the outbox is full, the oldest events of the longest queue are dropped. Writes are not affected.",
        diagnosis="Check the last error of the worker `objects.notify`, which identifies the webhook.",
        command="dwctl worker list",
        mitigation=(
            "Fix the receiver. To gain time, raise `notifications.outbox_bytes_max` or free space on the data disks."
        ),
        runbook="docs/s3.md#bucket-notifications",
    ),
    Rule(
        name="NotificationsDropped",
        condition=Rate(increase("dwd.notifying.dropped", seconds=15 * MINUTE), 1, "Dropped events: {value}"),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Bucket notifications were dropped",
        meaning=(
            "A full outbox dropped its oldest events, or another owner reused the name of a bucket that had "
            "pending events."
        ),
        impact="The receiving application will never be notified of those changes.",
        diagnosis="Check the node's log for the bucket and the cause.",
        command="dwctl metrics query dwd.notifying.dropped --by node",
        mitigation=(
            "Fix the receiver or raise `notifications.outbox_bytes_max`. Then have the application list the "
            "bucket to catch up."
        ),
        runbook="docs/s3.md#bucket-notifications",
    ),
)
