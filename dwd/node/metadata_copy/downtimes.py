"""Detects that the node ran on an outdated data_dir while the disks with a newer copy of its metadata were absent.

Normally, a start detects an outdated data_dir because its log ends before the copy on the disks. If those disks are
absent, the node starts anyway and appends log entries. Afterward, data_dir no longer looks old.

A node that starts without all its disks therefore first records its apparent downtime, from its last log entry until
now. A disk may later return with a copy that was changed during that period. The node was then not really down, and the
copy has changes that data_dir lacks.
"""

from contextlib import suppress

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.json_form import from_json, to_json
from dwd.node.metadata_copy.manifest import Manifest
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files

FILE = "downtimes.json"
DOWNTIMES_MAX = 32


@frozen
class Downtimes:
    periods_ms: tuple[tuple[int, int], ...] = ()


def record_downtime(files: Files, paths: Paths, begin_ms: int, end_ms: int) -> None:
    """Records a downtime, keeping only the longest ones. Ignores errors, so a full disk cannot block a start."""
    periods = sorted((*_load(files, paths), (begin_ms, end_ms)), key=lambda period: period[0] - period[1])
    with suppress(DwError):
        files.write_durably(paths.data / FILE, to_json(Downtimes(periods_ms=tuple(periods[:DOWNTIMES_MAX]))))


def is_from_downtime(manifest: Manifest, files: Files, paths: Paths) -> bool:
    """Returns whether the metadata copy changed during a downtime that is recorded in data_dir."""
    changed_ms = max((stamp_ms(Stamp(copy.stamp)) for copy in manifest.groups), default=0)
    return any(begin < changed_ms and max(changed_ms, manifest.unix_ms) < end for begin, end in _load(files, paths))


def _load(files: Files, paths: Paths) -> tuple[tuple[int, int], ...]:
    try:
        return from_json(Downtimes, files.read(paths.data / FILE)).periods_ms
    except DwError:
        return ()
