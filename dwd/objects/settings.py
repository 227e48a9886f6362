"""Defines the cluster settings for bucket defaults and behavior."""

from dwd.base.settings.declaration import Level, Setting
from dwd.base.settings.kinds import SWITCH, OneOf, Size, Whole
from dwd.base.units import GIB, KIB
from dwd.objects.core.frames import LEVEL_MAX

DEFAULT_COMPRESSION = Setting(
    name="objects.default_compression",
    kind=Whole(least=0, most=LEVEL_MAX),
    default=0,
    affects="Default zstd compression level for new buckets; 0 disables compression. Existing buckets are not changed.",
)
DEFAULT_ENCRYPTION = Setting(
    name="objects.default_encryption",
    kind=SWITCH,
    default=False,
    affects="With on, new buckets are encrypted with the cluster's keys by default. Existing buckets are not changed.",
)
CLASSIC_BUCKETS = Setting(
    name="objects.new_buckets",
    kind=OneOf({"private": False, "classic": True}),
    default=False,
    affects=(
        "Access defaults for new buckets. private: the bucket owner owns all objects, and public access is "
        "blocked. classic: as in S3 before April 2023, the writer owns an object, and nothing is blocked."
    ),
)
MINIO_COMPATIBLE = Setting(
    name="objects.minio_compatible",
    kind=SWITCH,
    default=False,
    per=Level.BUCKET,
    affects=(
        "With on, S3 follows MinIO where it differs from AWS. Buckets without CORS rules allow every origin, and "
        "PutBucketPolicy can make a bucket public. The key /a means a, so first rename existing objects whose keys "
        "start with a slash. If on for the cluster, AssumeRole also accepts a placeholder role. Canned ACLs "
        "are accepted, and grant nothing."
    ),
)
OUTBOX_BYTES_MAX = Setting(
    name="notifications.outbox_bytes_max",
    kind=Size(least=4 * KIB, most=1024 * GIB),
    default=2 * GIB,
    affects=(
        "Maximum size of undelivered webhook events per shard. An event uses about 250 bytes. An alert fires at "
        "half of the limit. Above the limit, the oldest events of the longest queue are dropped. The limit is "
        "lower if a data disk does not have enough free space."
    ),
)
