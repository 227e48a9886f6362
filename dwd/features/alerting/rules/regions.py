"""Rules about other regions, and about what else is sent away."""

from __future__ import annotations

from dwd.features.alerting.core.conditions.limits import Is, Rate, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, flag, gain, level
from dwd.runtime.observability.query import Combine

RULES = (
    Rule(
        name="RegionDown",
        condition=Threshold(
            flag("dwd.region.health", "region", of_leader=True, health="unhealthy"), says="No region hears it"
        ),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Region {region} is out of reach",
        meaning="The region is down or cut off. From here the two look alike.",
        impact="Its clients may be without service, and changes for it pile up here.",
        diagnosis="See who hears whom.",
        command="dwctl region health",
        mitigation="Mend the link. If the region is down, fail it over with `dwctl failover region`.",
        runbook="docs/how-to/regions.md",
        inhibits=(Inhibition(rule="ReplicationLagging", equal=("region",)),),
    ),
    Rule(
        name="ReplicationLagging",
        condition=Threshold(
            level("dwd.geo.lag.age", "region", unit=Unit.SECONDS), Is.ABOVE, 5 * MINUTE, "A change has waited {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=2 * MINUTE,
        summary="Replication to {region} is behind",
        meaning="The other region lacks changes that were made here some time ago.",
        impact="Those changes would be lost with this region. Readers there see older objects.",
        diagnosis="See which buckets are behind, and whether the link is paused or limited.",
        command="dwctl geo lag",
        mitigation="Resume the region, or give it more bandwidth with `dwctl geo bandwidth`.",
        runbook="docs/how-to/regions.md",
    ),
    Rule(
        name="RpoGuardRefusing",
        condition=Rate(
            gain("dwd.geo.rpo.guarded", seconds=5 * MINUTE, outcome="refused"), 1, "Writes refused: {value}"
        ),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Writes are refused to keep a bucket's RPO",
        meaning="Replication is further behind than a bucket allows.",
        impact="Clients cannot write to that bucket.",
        diagnosis="See which buckets are behind, and in which region.",
        command="dwctl geo lag",
        mitigation="Mend the link. To accept a greater loss meanwhile, loosen it with `dwctl geo consistency`.",
        runbook="docs/how-to/regions.md",
    ),
    Rule(
        name="ReplicationRefused",
        condition=Threshold(level("dwd.geo.lag.dead_letters", "region"), says="Changes that it refused: {value}"),
        severity=Severity.WARNING,
        for_seconds=15 * MINUTE,
        clear_seconds=MINUTE,
        summary="Region {region} refuses some changes",
        meaning="The other region answers, but does not take some changes. They are kept and tried again.",
        impact="Those objects exist only here.",
        diagnosis="Read the reasons.",
        command="dwctl geo dead-letters list --region {region}",
        mitigation="Remove the cause there, then say `dwctl geo dead-letters retry`.",
        runbook="docs/how-to/regions.md",
    ),
    Rule(
        name="ConflictsWaiting",
        condition=Threshold(level("dwd.conflicts.open", combine=Combine.SUM), says="Open conflicts: {value}"),
        severity=Severity.INFO,
        for_seconds=HOUR,
        clear_seconds=5 * MINUTE,
        summary="Conflicts wait for a decision",
        meaning="Two regions wrote the same keys at once, and the bucket leaves the choice to people.",
        impact="The writes that lost are kept, but readers do not see them.",
        diagnosis="List the conflicts.",
        command="dwctl geo conflict list",
        mitigation="Decide each with `dwctl geo conflict resolve`, or give the bucket a strategy that decides.",
        runbook="docs/how-to/regions.md",
    ),
    Rule(
        name="WebhooksFailing",
        condition=Rate(gain("dwd.notifying.failed", seconds=15 * MINUTE), 3, "{value} messages were not taken"),
        severity=Severity.WARNING,
        for_seconds=15 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="Notifications of buckets do not arrive",
        meaning="A webhook that is to be told of changes does not take its messages.",
        impact="The application behind it does not learn of new objects, and the events pile up.",
        diagnosis="The nodes' logs name the webhook and what it answered.",
        command="dwctl metrics query dwd.notifying.failed --by node",
        mitigation="Mend the receiver, or take it out of the bucket's notification configuration.",
        runbook="docs/notifications.md",
    ),
    Rule(
        name="NotificationOutboxFilling",
        condition=Threshold(level("dwd.notifying.fullness", unit=Unit.SHARE), Is.ABOVE, 0.5, "It is {value} full"),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Undelivered notifications near their bound",
        meaning="A webhook is down or too slow, and its events fill more than half of a shard's outbox.",
        impact="Once the outbox is full, the longest queue loses its oldest events. Writes go on.",
        diagnosis="The last error of the worker objects.notify names the webhook.",
        command="dwctl worker list",
        mitigation="Mend the receiver. To gain time, raise `notifications.outbox_bytes_max` or free the data disks.",
        runbook="docs/notifications.md",
    ),
    Rule(
        name="NotificationsDropped",
        condition=Rate(gain("dwd.notifying.dropped", seconds=15 * MINUTE), 1, "Events lost: {value}"),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Notifications of buckets were lost",
        meaning="A full outbox lost its oldest events, or another owner took the name of a bucket that had some.",
        impact="The application behind that webhook never hears of those changes.",
        diagnosis="The log of the node names the bucket and the cause.",
        command="dwctl metrics query dwd.notifying.dropped --by node",
        mitigation="Mend the receiver or raise `notifications.outbox_bytes_max`. Then have it list the bucket.",
        runbook="docs/notifications.md",
    ),
)
