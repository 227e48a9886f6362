"""Manages the release directory. It belongs to root, and neither the daemon nor its supervisor ever writes to it.

    trusted/NAME.pub    the public keys whose artefacts may be installed, in hex
    1.1.0/              a slot: a virtual environment, or a link to one
      slot.json         what was installed, and who signed it
    .new-1.1.0/         an installation that has not finished
    .old-1.1.0/         a removal that has not finished

Invariant: an entry named after a release is always a complete slot, even after a power failure.
"""

import fcntl
import os
import re
import shutil
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from dwd.base.errors import AlreadyExists, Busy, Corrupt, InvalidArgument, NotFound, PermissionDenied, SafetyRefused
from dwd.base.escaping import quote_for_shell
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json
from dwd.base.releases import Release, parse_releases
from dwd.base.user_files import read_keys
from dwd.features.upgrade.slots.core.manifest import Manifest
from dwd.runtime import portable
from dwd.runtime.os_files import OsFiles
from dwd.runtime.private_files import write_private
from dwd.runtime.system_errors import translate_os_error

ORIGIN = "slot.json"
_PUBLIC_KEY = re.compile(rb"[0-9a-f]{64}")


@frozen
class Origin:
    """Where an installed slot came from.

    A link to an existing environment, or a slot from a system package, has no origin.
    """

    manifest: Manifest
    signer: str
    libraries: str = ""


@frozen
class Slot:
    release: Release
    path: Path

    @property
    def python(self) -> Path:
        return self.path / "bin" / "python"

    @property
    def program(self) -> Path:
        """The path of the slot's `dwd` script. Unlike module names, the script's name is stable across releases."""
        return self.path / "bin" / "dwd"

    def read_origin(self) -> Origin | None:
        try:
            return from_json(Origin, (self.path / ORIGIN).read_bytes())
        except OSError, Corrupt:
            return None


class ReleaseDirectory:
    def __init__(self, root: Path) -> None:
        self.root = root.absolute()

    def releases(self) -> tuple[Release, ...]:
        """Returns the installed releases, oldest first.

        A release whose Python is missing is still listed, but fails its pre-flight check.
        """
        return parse_releases(folder.parent.name for folder in self.root.glob("*/bin"))

    def locate_slot(self, release: Release) -> Slot:
        """Returns the release's slot, whether or not the release is installed."""
        return Slot(release=release, path=self.root / str(release))

    def require_slot(self, release: Release) -> Slot:
        """Returns the slot of an installed release. Raises NotFound."""
        if release not in (installed := self.releases()):
            raise NotFound(
                "slot.not_installed",
                f"{release} is not installed in {self.root} (installed: {', '.join(map(str, installed)) or 'none'})",
                hint="run `dwd slot install ARTEFACT` on that node",
            )
        return self.locate_slot(release)

    def read_trusted_keys(self) -> dict[str, bytes]:
        """Returns the trusted public keys by name.

        Raises SafetyRefused if another user could have added a key, and InvalidArgument for an invalid key.
        """
        folder = self.root / "trusted"
        paths = sorted(folder.glob("*.pub"))
        for path in (self.root, folder, *paths) if paths else ():
            info = path.stat()
            if info.st_mode & (stat.S_IWGRP | stat.S_IWOTH) or info.st_uid not in {0, os.geteuid()}:
                raise SafetyRefused(
                    "slot.keys_exposed",
                    f"another user can modify {path}, which controls the trusted keys",
                    hint=(
                        f"check that {folder} contains only your keys; then chown root and chmod go-w "
                        f"{quote_for_shell(path)}"
                    ),
                )
        return {path.stem: _read_public_key(path) for path in paths}

    def add_trusted_key(self, key_file: Path) -> bool:
        """Adds a trusted key, and returns whether it is new. Raises InvalidArgument, AlreadyExists."""
        key, target = _read_public_key(key_file), self.root / "trusted" / f"{key_file.stem}.pub"
        with self.lock_for_change():
            if portable.exists(target):
                if _read_public_key(target) == key:
                    return False
                raise AlreadyExists(
                    "slot.key_exists",
                    f"{target} already exists and contains a different key",
                    hint="rename the key file",
                )
            OsFiles().make_directory(target.parent)
            write_private(target, key.hex().encode() + b"\n", mode=0o644)
        return True

    def remove(self, release: Release) -> None:
        """Removes a release's slot. If the slot is a link to an existing environment, only the link is removed.

        Raises NotFound, or SafetyRefused while the slot is in use.
        """
        with self.lock_for_change(), ExitStack() as held:
            slot = self.require_slot(release)
            self._require_no_dependent_slot(slot)
            try:
                held.enter_context(hold_flock(slot.path, fcntl.LOCK_EX))
            except BlockingIOError as error:
                hint = "switch to another release, or restart the supervisor if it runs from this slot"
                raise SafetyRefused("slot.in_use", f"a process is running from {slot.path}", hint=hint) from error
            self.remove_leftovers(".old-*")
            slot.path.rename(self.root / f".old-{release}")
            OsFiles().sync_directory(self.root)
            self.remove_leftovers(".old-*")

    def _require_no_dependent_slot(self, lender: Slot) -> None:
        for release in self.releases():
            origin = self.locate_slot(release).read_origin()
            if origin is not None and Path(origin.libraries).is_relative_to(self.root.resolve() / lender.path.name):
                hint = f"remove {release} first"
                raise SafetyRefused("slot.in_use", f"{release} uses the libraries of {lender.release}", hint=hint)

    def remove_leftovers(self, pattern: str) -> None:
        """Deletes the entries matching `pattern`, which interrupted installations or removals left behind.

        Call it inside `lock_for_change`.
        """
        for path in self.root.glob(pattern):
            if path.is_symlink():
                path.unlink()
            else:
                shutil.rmtree(path)

    @contextmanager
    def lock_for_change(self) -> Iterator[None]:
        """Locks the directory for one change.

        Files created meanwhile are world-readable, and only their owner can write them.
        Raises Busy, PermissionDenied, StorageFailed, NoSpace.
        """
        before = os.umask(0o022)
        try:
            self.root.mkdir(parents=True, exist_ok=True)
            # Not the directory itself: whoever can open a file can lock it, and so keep root from installing.
            (self.root / ".lock").touch(mode=0o600)
            with hold_flock(self.root / ".lock", fcntl.LOCK_EX):
                yield
        except BlockingIOError as error:
            raise Busy(
                "slot.locked", f"another command is modifying {self.root}", hint="wait for it to finish"
            ) from error
        except PermissionError as error:
            raise PermissionDenied(
                "slot.not_root", f"cannot write {error.filename}", hint="run the command as root"
            ) from error
        except OSError as error:
            raise translate_os_error(error, f"changing {self.root}") from error
        finally:
            os.umask(before)


@contextmanager
def hold_flock(path: Path, how: int) -> Iterator[None]:
    """Holds a flock on a file or directory. Raises BlockingIOError if a conflicting lock is held."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, how | fcntl.LOCK_NB)
        yield
    finally:
        os.close(descriptor)


@contextmanager
def lock_against_removal(environment: Path) -> Iterator[None]:
    """Holds a shared lock on a virtual environment, so that it cannot be removed during the `with` block.

    Any local user can take an exclusive lock on the environment, and that must not keep a daemon from starting. So if
    the lock is unavailable, the block runs without it. The other user's lock prevents removal for as long as it is
    held. Raises OSError.
    """
    with ExitStack() as held:
        with suppress(BlockingIOError):
            held.enter_context(hold_flock(environment, fcntl.LOCK_SH))
        yield


def _read_public_key(path: Path) -> bytes:
    hint = "pass the FILE.pub created by `dwd slot keygen FILE`"
    try:
        text = read_keys(path).strip()
    except OSError as error:
        raise InvalidArgument("slot.bad_key", f"cannot read {path}: {error.strerror}", hint=hint) from error
    if _PUBLIC_KEY.fullmatch(text) is None:
        raise InvalidArgument("slot.bad_key", f"{path} is not a valid public key", hint=hint)
    return bytes.fromhex(text.decode())
