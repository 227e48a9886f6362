"""The audit level of a bucket: which access to its objects is recorded."""

from dwd.base.formats.compliance import Framework
from dwd.base.settings.declaration import Level, Setting, Stored
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.settings.kinds import OneOf
from dwd.net.middleware.request import Audit

BUCKETS_KEPT_MAX = 4_096
_FAIL_CLOSED = frozenset({Framework.HIPAA, Framework.PCI})

OBJECTS = Setting(
    name="audit.objects",
    kind=OneOf({level.name.lower(): level for level in Audit}),
    default=Audit.OFF,
    per=Level.BUCKET,
    affects=(
        "Which object access the audit log records: none, writes and deletions, or all. `strict` records all "
        "access and rejects requests whose records cannot be made durable. HIPAA, PCI-DSS and the data classes "
        "PHI and PCI force `strict`, regardless of this setting. A bucket's own level replicates to the other regions."
    ),
)


class Levels:
    """Caches each bucket's audit level until the settings change."""

    def __init__(self) -> None:
        self._stored: Stored | None = None
        self._known: dict[str, Audit] = {}

    def get_level(self, stored: Stored, bucket: str) -> Audit:
        """Returns the bucket's audit level under the `stored` settings. HIPAA and PCI force the strict level."""
        if stored is not self._stored or len(self._known) >= BUCKETS_KEPT_MAX:
            self._stored, self._known = stored, {}
        if (level := self._known.get(bucket)) is None:
            forced = enabled_frameworks(stored, bucket) & _FAIL_CLOSED
            level = self._known[bucket] = Audit.STRICT if forced else OBJECTS.effective_value(stored, bucket=bucket)
        return level
