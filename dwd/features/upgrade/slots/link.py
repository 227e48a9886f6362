"""Records which slot (installed release) a node runs.

The files are in a directory beside the node's identity files. The daemon's user can write to that directory, so it must
hold no code.

    active          a symbolic link to the slot
    RELEASE.json    the release's activation record (`core.activation`); only the active release's record is used
    lock            locked with flock by the only writer: the supervisor, or a command while no supervisor runs

Invariants:
* A release's record is durable before the link points to that release. One rename of the link therefore switches both
  the release and the record.
* Only the last path component of the link's target is used, as the release's name. Someone who can write to this
  directory can therefore only choose among the installed releases.
"""

import fcntl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from dwd.base.errors import Conflict, Corrupt, InvalidArgument, PermissionDenied
from dwd.base.json_form import from_json, to_json
from dwd.base.releases import Release
from dwd.features.upgrade.slots.core.activation import ActivationRecord
from dwd.features.upgrade.slots.release_directory import ReleaseDirectory, hold_flock
from dwd.runtime.os_files import OsFiles
from dwd.runtime.private_files import PRIVATE, write_private
from dwd.runtime.system_errors import translate_os_error


class ActiveLink:
    def __init__(self, directory: Path, release_dir: ReleaseDirectory) -> None:
        self._directory = directory
        self._link = directory / "active"
        self.release_dir = release_dir

    def read(self) -> ActivationRecord | None:
        """Returns the activation record, or None before the first activation.

        If the record is missing or damaged, returns a default record that treats the linked release as stable
        (`SETTLED`). Raises Corrupt if the link does not name a release. Also raises PermissionDenied and StorageFailed.
        """
        try:
            release = str(Release.parse(self._link.readlink().name))
        except FileNotFoundError:
            return None
        except PermissionError as error:
            hint = "run the command as root or as the daemon's user"
            raise PermissionDenied("slot.not_owner", f"cannot read {self._link}", hint=hint) from error
        except OSError as error:
            raise translate_os_error(error, f"reading {self._link}") from error
        except InvalidArgument as error:
            hint = "delete the link, then run `dwd slot activate RELEASE`"
            raise Corrupt("slot.bad_link", f"{self._link} does not point to a slot", hint=hint) from error
        try:
            activation = from_json(ActivationRecord, (self._directory / f"{release}.json").read_bytes())
        except OSError, Corrupt:
            return ActivationRecord(release=release)
        return activation if activation.release == release else ActivationRecord(release=release)

    def write(self, activation: ActivationRecord) -> None:
        """Stores the record and updates the link. Call it inside `lock_for_writing`. Raises StorageFailed, NoSpace."""
        write_private(self._directory / f"{activation.release}.json", to_json(activation))
        scratch = self._directory / ".active.new"
        try:
            scratch.unlink(missing_ok=True)
            scratch.symlink_to(self.release_dir.locate_slot(Release.parse(activation.release)).path)
            scratch.replace(self._link)
        except OSError as error:
            raise translate_os_error(error, f"writing {self._link}") from error
        OsFiles().sync_directory(self._directory)

    @contextmanager
    def lock_for_writing(self) -> Iterator[None]:
        """Makes this process the only writer. Raises Conflict while a supervisor runs, or StorageFailed."""
        lock = self._directory / "lock"
        OsFiles().make_directory(self._directory)
        with ExitStack() as held:
            try:
                lock.touch(mode=PRIVATE)
                held.enter_context(hold_flock(lock, fcntl.LOCK_EX))
            except BlockingIOError as error:
                hint = "stop the other supervisor; a node can have only one"
                raise Conflict("slot.supervised", "a supervisor is already running for this node", hint=hint) from error
            except OSError as error:
                raise translate_os_error(error, f"locking {lock}") from error
            yield
