"""`dwd trial`: checks whether this binary can open a node's data. It uses copies, so the daemon can keep running.

It opens every replica, recovers the log, and applies the committed entries. It opens each device's index, and reads
some fragments through it. Data that is too large to copy is checked read-only in place, and the result says so.
"""

from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from dwd.base.clock import Clock, Rng
from dwd.base.errors import Busy, Corrupt, DwError, NoSpace, StorageFailed
from dwd.base.ids import ClusterId, GroupId
from dwd.blocks.devices.device_index import INDEX
from dwd.blocks.devices.marker import MARKER, read_marker
from dwd.blocks.devices.volumes.fragment import decode_head
from dwd.blocks.devices.volumes.index import FragmentIndex, IndexDamaged
from dwd.blocks.devices.volumes.recovery import decode_first_sequence, volume_name
from dwd.meta.codec import decode_envelope
from dwd.meta.core.versions import KNOWN
from dwd.meta.store import database
from dwd.meta.store.databases import get_group_directory, list_stored_groups
from dwd.meta.store.generations import DATABASE, Generations
from dwd.meta.store.machine import SqliteMachine
from dwd.net.keys.keyring import decrypt_keyring
from dwd.net.pki import identity as identities
from dwd.node.config.faults import Fault
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import check_owner, paths_of
from dwd.node.upgrade.images import TOO_LARGE, Images, open_image_directory
from dwd.raft.core.types import EntryKind
from dwd.raft.log.bounds import SEGMENT_BYTES
from dwd.raft.log.startup import open_log
from dwd.raft.ports import Doubt, RecoveredLog
from dwd.raft.quorum_loss.epochs import Epochs
from dwd.runtime.files import Files
from dwd.runtime.journal.segments import HEADER_BYTES

ENTRIES_MAX = 10_000
"""How many log entries are tested per Raft group, starting after the last one applied to the group's database."""
VOLUMES_MAX = 8
"""How many of each device's newest volumes (the files that hold fragments) are tested."""
FRAGMENTS_A_VOLUME = 16
_DATA = "node.data_dir"
_COUNTED = ("groups", "entries", "devices", "fragments")


@dataclass(slots=True, kw_only=True)
class TrialResult:
    """The outcome of a trial. `notes` lists skipped checks, and problems that would be repaired automatically."""

    faults: list[Fault] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    tried: dict[str, int] = field(default_factory=lambda: dict.fromkeys(_COUNTED, 0))


class Trial:
    """Tests whether this binary can open the node's data. All methods use blocking I/O."""

    def __init__(self, settings: Settings, files: Files, clock: Clock, rng: Rng) -> None:
        self._settings = settings
        self._paths = paths_of(settings)
        self._files = files
        self._clock = clock
        self._rng = rng
        self._result = TrialResult()

    def run(self) -> TrialResult:
        """Runs all checks. Raises Busy while another trial runs, and any error from loading the node's identity."""
        paths, files = self._paths, self._files
        owner = identities.load(paths.identity, clock=self._clock)
        with self._record_faults("node.identity_dir", "the keyring"):
            decrypt_keyring(owner.sealing, files.read(paths.keyring))
        has_data = False
        with self._record_faults(_DATA):
            if files.exists(paths.data) and check_owner(files, paths, cluster=owner.cluster_id, node=owner.node_id):
                Epochs(files, paths.recovery, self._clock).require_unfenced()
                has_data = True
            else:
                self._result.notes.append(f"{paths.data} contains no data yet")
        if has_data:
            # Each part gets the whole budget for copies, and gives it back.
            with open_image_directory(paths.working_copies_dir) as images:
                self._test_groups(images, owner.cluster_id)
            with open_image_directory(paths.working_copies_dir) as images:
                for number, device in enumerate(self._settings.devices):
                    with self._record_faults(f"device[{number}].path", str(device.path)):
                        self._test_device(images, number, device.path, owner.cluster_id)
        return self._result

    def _test_groups(self, images: Images, cluster: ClusterId) -> None:
        """Copies and replays each group. The log is copied last, so that it is at least as new as every database."""
        copied = list[GroupId]()
        for group in sorted(list_stored_groups(self._files, self._paths.groups)):
            with self._record_faults(_DATA, f"group {group}"):
                copied += [group] if self._copy_group(images, cluster, group) else []
        logs: Mapping[GroupId, RecoveredLog] = {}
        with self._record_faults(_DATA, "the log"):
            logs = self._recover_log(images)
        for group in copied:
            with self._record_faults(_DATA, f"group {group}"):
                folder = get_group_directory(images.directory, group)
                with closing(SqliteMachine(folder, cluster=cluster, group=group, files=self._files)) as machine:
                    if group in logs:
                        self._replay(machine, logs[group])
                self._result.tried["groups"] += 1

    def _copy_group(self, images: Images, cluster: ClusterId, group: GroupId) -> bool:
        """Copies a group's database, and returns whether a copy was made.

        The running daemon may drop or replace the database at any time.
        """
        generations = Generations(get_group_directory(self._paths.groups, group), self._files)
        live = generations.live()
        if live is None or generations.read_quarantine_reason() is not None:
            return False
        folder = get_group_directory(images.directory, group)
        try:
            image = images.snapshot_database(live, f"{folder.name}/{live.parent.name}/{DATABASE}")
        except NoSpace:
            with (
                database.translate_db_errors("looking"),
                closing(database.connect_reader(live, vfs="", guest=True)) as reader,
            ):
                database.validate_database(reader, cluster=cluster, group=group, versions=KNOWN, pages=False)
            raise
        except StorageFailed:
            if generations.live() == live:
                raise
        else:
            if generations.live() == live:
                Generations(folder, self._files).point_to(image)
                return True
        self._result.notes.append(f"group {group} was replaced during the test")
        return False

    def _recover_log(self, images: Images) -> Mapping[GroupId, RecoveredLog]:
        """Copies and recovers the log. The copy may have a torn tail, which loses some entries but is not a fault."""
        for name in self._files.list(self._paths.log) if self._files.exists(self._paths.log) else ():
            try:
                images.snapshot_file(self._paths.log / name, f"log/{name}")
            except StorageFailed:
                if self._files.exists(self._paths.log / name):
                    raise
        opened = open_log(self._files, images.directory / "log", self._rng, SEGMENT_BYTES)
        opened.appender.close()
        return opened.logs

    def _replay(self, machine: SqliteMachine, log: RecoveredLog) -> None:
        applied = machine.position().index
        entries = [entry for entry in log.entries if entry.index > applied][:ENTRIES_MAX]
        if log.witness or log.doubt is Doubt.CORRUPT or not entries or entries[0].index != applied + 1:
            return
        for entry in entries:
            if entry.kind is EntryKind.COMMAND:
                decode_envelope(entry.payload)
        if committed := [entry for entry in entries if entry.index <= log.hard_state.commit]:
            machine.apply(committed)
        self._result.tried["entries"] += len(entries)

    def _test_device(self, images: Images, number: int, path: Path, cluster: ClusterId) -> None:
        if not self._files.exists(path / MARKER):
            self._result.notes.append(f"{path} contains no device")
            return
        journal = read_marker(self._files, path, cluster).journal
        if self._files.exists(path / INDEX):
            image = images.snapshot_database(path / INDEX, f"device-{number}/{INDEX}")
            try:
                with closing(FragmentIndex(str(image), journal)) as index:
                    for segment in sorted(index.get_usage())[-VOLUMES_MAX:]:
                        self._read_volume(path / "volumes" / volume_name(segment), segment, journal, index)
            except IndexDamaged as error:
                self._result.notes.append(f"the index of {path} would be rebuilt at startup: {error.message}")
        self._result.tried["devices"] += 1

    def _read_volume(self, path: Path, segment: int, journal: bytes, index: FragmentIndex) -> None:
        """Decodes some fragment headers of a volume file. Only an unknown format is a fault.

        A missing file is ignored, because compaction may have removed it. Corruption is left to the scrubber.
        """
        places = index.list_in_volume(segment, 0, FRAGMENTS_A_VOLUME)
        with suppress(StorageFailed), closing(self._files.open(path, writable=False)) as volume:
            decode_first_sequence(volume.read_at(0, HEADER_BYTES), journal=journal, segment=segment)
            for _, place in places:
                with suppress(Corrupt):
                    decode_head(volume.read_at(place.offset, place.head))
                    self._result.tried["fragments"] += 1

    @contextmanager
    def _record_faults(self, setting: str, what: str = "") -> Iterator[None]:
        try:
            yield
        except Busy:
            raise
        except DwError as error:
            if error.code == TOO_LARGE:
                self._result.notes.append(f"{what} was not fully tested: {error.message}")
            else:
                message = f"{what}: {error.message}" if what else error.message
                self._result.faults.append(Fault(path=setting, message=message, hint=error.hint))
