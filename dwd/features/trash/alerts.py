"""Rules about emptied buckets and the reach of the trash."""

from dwd.features.alerting.core.conditions.limits import Is, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import MINUTE, build_gauge_signal, flag

EMPTIED = Rule(
    name="BucketEmptied",
    condition=Threshold(flag("dwd.trash.emptied", "bucket", "since", of_leader=True), says="Most objects are gone"),
    severity=Severity.WARNING,
    for_seconds=0,
    clear_seconds=30,
    summary="Most of bucket {bucket} was deleted after {since}",
    meaning=(
        "A bucket lost more than half of at least 20 objects. The alert lasts a day, or until the objects are back. "
        "It does not fire for a bucket that was already emptied twice in the last ten weeks."
    ),
    impact="The objects can be restored only while the trash, old versions or a backup have them.",
    diagnosis="Ask the bucket's owner whether it was intended. The command shows its plan, and asks before it acts.",
    command="dwctl trash restore {bucket} --since {since}",
    mitigation=(
        "If it was not intended, stop the client or disable its key, and confirm the restore. "
        "If the trash lacks objects, `dwctl undo` can take them from a backup."
    ),
    runbook="docs/trash.md#after-an-accident",
    group_by=("bucket",),
    reports_destruction=True,
)
SHRINKING = Rule(
    name="TrashShrinking",
    condition=Threshold(
        build_gauge_signal("dwd.trash.reach_lost", "bucket", unit=Unit.SHARE),
        Is.ABOVE,
        0.5,
        says="The trash lost {value} of its reach",
    ),
    severity=Severity.WARNING,
    for_seconds=0,
    clear_seconds=10 * MINUTE,
    summary="The trash of bucket {bucket} is dropping recent deletions to free space",
    meaning=(
        "A disk is short of space, and the bucket's trash reaches back far less than in the last two days. "
        "While a metadata disk is full, it takes no new deletions."
    ),
    impact="Those deletions can no longer be undone from the trash.",
    diagnosis="Check how far back the trash reaches, and whether a client writes or overwrites more than usual.",
    command="dwctl trash list",
    mitigation="Restore what you need now. Stop the client, add disks, or shorten `trash.period` for busy buckets.",
    runbook="docs/nodes.md#space-and-the-trash",
)
SECTIONS = {"Destructive operations": (EMPTIED, SHRINKING)}
