"""The settings of the cluster that say what new buckets are like."""

from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import SWITCH, OneOf, Size, Whole
from dwd.base.units import GIB, KIB
from dwd.objects.core.frames import LEVEL_MAX

DEFAULT_COMPRESSION = Setting(
    name="objects.default_compression",
    kind=Whole(least=0, most=LEVEL_MAX),
    default=0,
    affects="New buckets compress at this level of zstd unless they name one; 0 is none. Existing buckets keep theirs.",
)
DEFAULT_ENCRYPTION = Setting(
    name="objects.default_encryption",
    kind=SWITCH,
    default=False,
    affects="With on, new buckets encrypt with the cluster's keys unless they are told otherwise. "
    "Existing buckets stay as they are.",
)
CLASSIC_BUCKETS = Setting(
    name="objects.new_buckets",
    kind=OneOf({"private": False, "classic": True}),
    default=False,
    affects="With private, all in a new bucket is its owner's, and public access is blocked. With classic, new buckets "
    "are as S3 made them before April 2023: who writes an object owns it, and nothing is blocked.",
)
OUTBOX_BYTES_MAX = Setting(
    name="notifications.outbox_bytes_max",
    kind=Size(least=4 * KIB, most=1024 * GIB),
    default=2 * GIB,
    affects="How much each shard keeps of events that webhooks have not taken yet. An event takes about 250 bytes. "
    "An alert fires at half of this. Above it, the longest queue loses its oldest events. "
    "The bound is lower where a data disk has no room for it.",
)
