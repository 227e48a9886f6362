"""Works out which bytes of a repository each version needs, from an undamaged copy and the format's description.

It uses the decoders of the file formats, but nothing of the restore or of the verification.
"""

from collections import defaultdict
from dataclasses import dataclass, field

from dwd.base.ids import Stamp
from dwd.base.json_form import from_json
from dwd.features.backup.core.saved import VersionName
from dwd.features.backup.repository.core.keys import RepositoryKey, verify_signed_file
from dwd.features.backup.repository.core.nodes import BODIES, Branch, Root, Run
from dwd.features.backup.repository.core.packs import BlobPlace, read_pack_table
from dwd.features.backup.repository.core.pages import decode_page
from dwd.features.backup.repository.core.placed_rows import decode_place, decode_placed_row, locate_bodies
from dwd.features.backup.repository.core.rows import Row, sort_key
from dwd.features.backup.repository.core.run_files import FIRST_PAGE, open_section, read_directory
from dwd.features.backup.repository.core.segments import Segment, decode_segment, parse_archive_path
from dwd.features.backup.repository.core.values import Manifest

FIRST, LAST = b"", b"\xff" * 8


@dataclass
class Effects:
    """What the damage means for one recovery point. Each entry names the damaged file that causes it."""

    lost_data: dict[bytes, str] = field(default_factory=dict)
    """The sort keys of the versions of whose data no intact copy is left."""
    lost_ranges: list[tuple[bytes, bytes, str]] = field(default_factory=list)
    """The ranges of sort keys that a damaged page, run, branch, root or manifest describes."""
    lost_changes: dict[bytes, str] = field(default_factory=dict)
    """The sort keys that a damaged segment changes."""
    needed: set[str] = field(default_factory=set)
    """The damaged files that the recovery point references, whether or not a version suffers."""

    def find_causes(self, name: VersionName) -> set[str]:
        """Returns the damaged files on which the version depends."""
        key = sort_key(name)
        causes = {path for first, last, path in self.lost_ranges if first <= key <= last}
        return causes | {lost[key] for lost in (self.lost_data, self.lost_changes) if key in lost}

    @property
    def lost_everything(self) -> set[str]:
        """The damaged files without which the recovery point cannot be opened."""
        return {path for first, last, path in self.lost_ranges if (first, last) == (FIRST, LAST)}


class Dependencies:
    """Compares the files before and after the damage."""

    def __init__(self, key: RepositoryKey, before: dict[str, bytes], after: dict[str, bytes]) -> None:
        self._key, self._before, self._after = key, before, after
        self.damaged = {path for path, data in before.items() if after.get(path) != data}
        self.manifests = [
            from_json(Manifest, key.unseal(path, verify_signed_file(key.public, path, before[path])))
            for path in sorted(before)
            if path.startswith("manifests/")
        ]
        self._copies: defaultdict[bytes, list[BlobPlace]] = defaultdict(list)
        self._table_ends: dict[str, int] = {}
        for path, data in before.items():
            if path.startswith("packs/") and not path.endswith(BODIES):
                places = read_pack_table(key, path, data)
                self._table_ends[path] = places[0].offset
                for place in places:
                    self._copies[place.blob].append(place)

    def find_effects(self, manifest: Manifest, stamp: Stamp) -> Effects:
        effects, rows = Effects(), dict[bytes, bytes]()
        configs = {path for path in self._before if path.startswith("config/")}
        for path in (manifest.path, manifest.tree, *(configs if configs <= self.damaged else ())):
            self._need_range(effects, path, FIRST, LAST)
        effects.needed |= {manifest.control, max(configs)} & self.damaged
        for link in from_json(Root, self._load(manifest.tree)).branches:
            self._need_range(effects, link.path, link.first, link.last)
            for partition in from_json(Branch, self._load(link.path)).partitions:
                for run in partition.runs:
                    rows.update(self._read_run(effects, run))
        rows.update(self._read_archive(effects, manifest, stamp))
        for key, row in rows.items():
            if row:
                self._need_data(effects, key, row)
        return effects

    def are_deleted(self, paths: set[str]) -> bool:
        return not paths & self._after.keys()

    def has_later_trace(self, stamp: Stamp) -> bool:
        """Returns whether an intact file shows that the repository once had a state after this timestamp."""
        intact = self._before.keys() - self.damaged
        stamps = [one.cut for one in self.manifests if one.path in intact]
        stamps += [int(path[-16:], 16) for path in intact if path.startswith("reached/")]
        return max(stamps, default=0) > stamp

    def _need_range(self, effects: Effects, path: str, first: bytes, last: bytes) -> None:
        if path in self.damaged:
            effects.needed.add(path)
            effects.lost_ranges.append((first, last, path))

    def _read_run(self, effects: Effects, run: Run) -> list[Row]:
        stored, rows = self._before[run.path], []
        effects.needed |= {run.path} & self.damaged
        if not self._is_intact(run.path, 0, run.ends[0]):
            self._need_range(effects, run.path, run.first, run.last)
        for number, page in enumerate(read_directory(self._key, run, stored), FIRST_PAGE):
            rows += decode_page(open_section(self._key, run.path, number, stored[page.start : page.end]))
            if not self._is_intact(run.path, page.start, page.end):
                self._need_range(effects, run.path, page.first, page.last)
        return rows

    def _read_archive(self, effects: Effects, manifest: Manifest, stamp: Stamp) -> list[Row]:
        changes = []
        for path in sorted(self._before):
            segment = parse_archive_path(path)
            is_own = isinstance(segment, Segment) and segment.hold == manifest.hold
            if is_own and segment.last > manifest.cut and segment.after < stamp:
                own = [row for at, row in decode_segment(self._load(path))[1] if manifest.cut < at <= stamp]
                changes += own
                if path in self.damaged:
                    effects.needed.add(path)
                    effects.lost_changes |= {key: path for key, _ in own}
        return changes

    def _need_data(self, effects: Effects, key: bytes, row: bytes) -> None:
        for body in locate_bodies([(key, row)]):
            effects.needed |= {body.pack} & self.damaged
            if not self._holds(body):
                effects.lost_data[key] = body.pack
        for block in decode_placed_row(key, row, {}).blocks:
            copies = self._copies[block.blob]
            own = [decode_place(block.blob, block.place)] if block.place else []
            listed = [place for place in copies if self._is_intact(place.pack, 0, self._table_ends[place.pack])]
            if own or len(copies) == 1:
                effects.needed |= {(own or copies)[0].pack} & self.damaged
            if not any(map(self._holds, (*own, *listed))):
                effects.lost_data[key] = (own or copies)[0].pack

    def _holds(self, place: BlobPlace) -> bool:
        return self._is_intact(place.pack, place.offset, place.offset + place.length)

    def _is_intact(self, path: str, start: int, end: int) -> bool:
        return self._after.get(path, b"")[start:end] == self._before[path][start:end]

    def _load(self, path: str) -> bytes:
        return self._key.unseal(path, self._before[path])
