"""Lists every versioned data format, with the newest version that this binary reads.

`dwd about` and docs/versions.md show this list.
"""

from dwd.base import header_format
from dwd.base.formats import evidence_packages
from dwd.base.formats.audit import events
from dwd.base.formats.audit import records as audit_records
from dwd.base.frozen import frozen
from dwd.blocks.devices import marker, scrubber
from dwd.blocks.devices.volumes import fragment, index
from dwd.blocks.healing import repair_log
from dwd.blocks.placement.core import layout
from dwd.features.audit.recording import spool
from dwd.features.backup.repository.core import keys as repository
from dwd.features.metrics import archive, codec
from dwd.features.upgrade.slots.core import manifest
from dwd.meta.core.migrations import catalogue
from dwd.meta.core.shard import extents
from dwd.meta.store import database
from dwd.net.keys import boxes, data_keys, node_encryption
from dwd.net.pki import identity
from dwd.node.data_dir import data_marker
from dwd.node.membership import removal
from dwd.node.metadata_copy import key_shares
from dwd.node.metadata_copy import manifest as copy_manifest
from dwd.objects.core import records as object_records
from dwd.raft.log import records as log_records
from dwd.raft.quorum_loss import epochs
from dwd.runtime.journal import segments

_DATA, _IDENTITY, _DEVICE, _GROUPS, _OUTSIDE = "data_dir", "identity_dir", "devices", "groups", "outside the cluster"


@frozen(kw_only=False)
class Format:
    name: str
    place: str
    version: int


FORMATS = (
    Format("data marker", _DATA, data_marker.FORMAT),
    Format("journal segment", f"{_DATA}, {_DEVICE}", segments.FORMAT_VERSION),
    Format("Raft log record", _DATA, log_records.RECORDS_VERSION),
    Format("group database", _DATA, database.SCHEMA_VERSION),
    Format("recovery epoch", _DATA, epochs.FORMAT),
    Format("ledger of repairs", _DATA, repair_log.SCHEMA_VERSION),
    Format("archive of metrics", _DATA, archive.FORMAT),
    Format("chunk of metrics", _DATA, codec.FORMAT[0]),
    Format("spool of acts", _DATA, spool.FORMAT),  # stored text
    Format("identity", _IDENTITY, identity.FORMAT),
    Format("sealed box", _IDENTITY, node_encryption.FORMAT),
    Format("note of removal", _IDENTITY, removal.FORMAT),
    Format("device marker", _DEVICE, marker.FORMAT),
    Format("device index", _DEVICE, index.FORMAT),
    Format("fragment", _DEVICE, fragment.FORMAT),
    Format("scrub position", _DEVICE, scrubber.FORMAT),
    Format("metadata copy", _DEVICE, copy_manifest.FORMAT),
    Format("key shares", _DEVICE, key_shares.FORMAT),
    Format("layout", _GROUPS, layout.FORMAT),
    Format("object headers", _GROUPS, header_format.FORMAT_WITH_MORE[0]),
    Format("object extents", _GROUPS, extents.FORMAT),
    Format("sealed block", _DEVICE, object_records.FORMAT),
    Format("object sealing", _GROUPS, data_keys.FORMAT),
    Format("keyring and its boxes", f"{_IDENTITY}, {_GROUPS}", boxes.FORMAT),
    Format("audit act", _GROUPS, events.VERSION),
    Format("audit record", f"{_GROUPS}, {_OUTSIDE}", audit_records.VERSION),
    Format("manifest of an artefact", _OUTSIDE, manifest.FORMAT),
    Format("backup repository", _OUTSIDE, repository.FORMAT),
    Format("evidence package", _OUTSIDE, evidence_packages.FORMAT),
)
MIGRATIONS = tuple(migration.description for migration in catalogue.MIGRATIONS)
