"""The object versions that the golden backup repositories hold."""

from dataclasses import replace

from dwd.base.versions import Lock, LockMode
from dwd.meta.core.shard.replication.rows import ContentPart
from tests.support.fakes.backup_data import version

PLAIN = version("large", number=1 << 56, blobs=[b"one", b"two"])
RICH = replace(
    PLAIN,
    versioned=True,
    blocks=tuple(replace(one, plain=99, packing=3, within=1 << 33, salt=b"salt") for one in PLAIN.blocks),
    content=replace(
        PLAIN.content,
        headers=b"headers",
        checksum="sum",
        sealing=b"sealing",
        lock=Lock(mode=LockMode.COMPLIANCE, until_unix_ms=5, hold=True),
        parts=(ContentPart(size=120, checksum="part"),),
    ),
)
MARKER = replace(version("marker"), inline=None, content=replace(PLAIN.content, size=0, marker=True))
BASE = [version("gone", b"a secret" * 99), RICH, MARKER]
LATE = version("später", blobs=[b"three"])
