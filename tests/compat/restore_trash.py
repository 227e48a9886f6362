"""Restores what the kept data of a release has in its trash.

    faketime TIME python -m tests.compat.restore_trash RELEASE DIRECTORY

No trash lasts as long as the data is kept, so the clock must show the time at which the data was made.
"""

from __future__ import annotations

import sys
from pathlib import Path

from tests.compat import contents
from tests.compat.contents_1_5 import DROPPED, GIVEN, TRASHED
from tests.compat.regions import relocated, unpack
from tests.support.daemons.stored_data import running


def restore_trash(release: str, root: Path) -> None:
    facts = unpack(release, root)
    first, *_ = regions = relocated(root, facts)
    s3 = first.client(facts["key"])
    with running(regions, expired=True):
        for bucket, more in ((GIVEN, {"gift", "restored"}), (DROPPED, {"restored", "purged"})):
            accepts_purge = ("--force",) if bucket == GIVEN else ()
            first.dwctl("trash", "restore", bucket, "--yes", *accepts_purge).good()
            assert {one["Key"] for one in s3.list_objects_v2(Bucket=bucket)["Contents"]} == TRASHED.keys() | more
            for key, size in TRASHED.items():
                expected = b"new" if key == "overwritten" else contents.body(key, size)
                assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == expected


if __name__ == "__main__":
    restore_trash(sys.argv[1], Path(sys.argv[2]))
