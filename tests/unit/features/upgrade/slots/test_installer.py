"""Artefacts and the shelf, through the commands. The wheels are tiny, and the environments are real."""

import errno
import io
import json
import os
import stat
import subprocess
import zipfile
from collections.abc import Callable
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

import pytest
import typer

from dwd.base.errors import DwError
from dwd.base.json_form import to_json
from dwd.features.upgrade.slots import environment, installer
from dwd.features.upgrade.slots.core.activation import ActivationRecord
from dwd.features.upgrade.slots.core.manifest import Manifest, Wheel, message_to_sign
from dwd.features.upgrade.slots.release_directory import ReleaseDirectory, lock_against_removal
from dwd.net.keys.signing_keys import read_signing_key
from dwd.node.commands.slot import app
from tests.unit.features.upgrade.slots.conftest import NEW, NEXT, OLD, Machine

Entries = dict[str, bytes]
COMMAND = typer.main.get_command(app)


def printed(*words: object) -> str:
    with redirect_stdout(io.StringIO()) as out:
        COMMAND.main(list(map(str, words)), standalone_mode=False)
    return out.getvalue()


def slot(*words: object) -> Any:
    return json.loads(printed(*words, "--json"))


def refusal(*words: object) -> str:
    with pytest.raises(DwError) as raised:
        slot(*words)
    assert raised.value.hint or raised.value.code == "storage.no_space"
    return raised.value.code


def wheel(folder: Path, name: str, files: dict[str, str], *, requires: str = "", tag: str = "py3-none-any") -> Path:
    package, version = name.split("-")
    described = f"Name: {package}\nVersion: {version}\n" + (f"Requires-Dist: {requires}\n" if requires else "")
    path = folder / f"{name}-{tag}.whl"
    with zipfile.ZipFile(path, "w") as archive:
        for place, text in {**files, f"{name}.dist-info/METADATA": described}.items():
            archive.writestr(place, text)
    return path


class Publisher:
    """Has a key that the shelf trusts."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.key, self.slots = folder, folder / "maker", folder / "slots"
        slot("keygen", self.key)
        assert slot("trust", f"{self.key}.pub", "--slots", self.slots)["changed"]
        self.library = wheel(folder, "library-2", {"library-2.data/purelib/library.py": "NAME = 'dwd'"})

    def dwd(self, release: str = "1.1.0", *, says: str = "") -> Path:
        code = f"import library\ndef main(): print(library.NAME, '{says or release}')\n"
        files = {
            "dwd/node/cli.py": code,
            f"dwd-{release}.dist-info/entry_points.txt": "[console_scripts]\ndwd = dwd.node.cli:main",
        }
        return wheel(self.folder, f"dwd-{release}", files, requires="library>=2")

    def pack(self, *wheels: Path, key: Path | None = None) -> Path:
        out = self.folder / "release.slot"
        slot("pack", *(wheels or (self.dwd(), self.library)), "--key", key or self.key, "--out", out)
        return out

    def install(self, artefact: Path, *options: object) -> Any:
        return slot("install", artefact, "--slots", self.slots, *options)

    def refuses(self, artefact: Path) -> str:
        code = refusal("install", artefact, "--slots", self.slots)
        assert sorted(path.name for path in self.slots.iterdir()) == [".lock", "trusted"]
        return code


@pytest.fixture
def publisher(tmp_path: Path) -> Publisher:
    return Publisher(tmp_path)


def altered(artefact: Path, change: Callable[[Entries], Entries]) -> Path:
    with zipfile.ZipFile(artefact) as archive:
        entries = {name: archive.read(name) for name in archive.namelist()}
    with zipfile.ZipFile(artefact, "w") as archive:
        for name, content in (entries | change(entries)).items():
            archive.writestr(name, content)
    return artefact


def test_installed_release_runs_and_only_its_owner_can_change_it(publisher: Publisher) -> None:
    artefact, before = publisher.pack(), os.umask(0)
    try:
        home = Path(publisher.install(artefact)["path"])
    finally:
        os.umask(before)
    assert subprocess.check_output([home / "bin" / "dwd"], text=True) == "dwd 1.1.0\n"
    modes = {stat.S_IMODE(path.stat().st_mode) for path in (home, *home.rglob("*")) if not path.is_symlink()}
    assert modes == {0o644, 0o755}
    assert list(home.rglob("cli.*.pyc"))
    assert not publisher.install(artefact)["changed"]
    other_build = publisher.pack(publisher.dwd())
    assert refusal("install", other_build, "--slots", publisher.slots) == "slot.exists"

    elsewhere = publisher.folder / "other"
    assert slot("adopt", home, "--slots", elsewhere)["release"] == "1.1.0"
    ReleaseDirectory(elsewhere).remove(NEW)
    assert (home / "bin" / "dwd").exists()


def test_slot_borrows_libraries_and_keeps_their_lender_from_being_removed(publisher: Publisher) -> None:
    lender = publisher.install(publisher.pack())["path"]
    borrower = Path(publisher.install(publisher.pack(publisher.dwd("2.0.0")), "--libraries", lender)["path"])
    assert not list(borrower.rglob("library.py"))
    with pytest.raises(DwError, match=r"2\.0\.0 uses the libraries of 1\.1\.0"):
        ReleaseDirectory(publisher.slots).remove(NEW)


def test_packing_gives_the_same_bytes_each_time(publisher: Publisher) -> None:
    own = publisher.dwd()
    first = publisher.pack(own, publisher.library).read_bytes()
    os.utime(own, (0, 0))
    assert publisher.pack(publisher.folder).read_bytes() == first


def test_packing_is_refused_without_exactly_one_wheel_of_dwd(publisher: Publisher) -> None:
    options = ("--key", publisher.key, "--out", publisher.folder / "out")
    for wheels in ([publisher.library], [publisher.dwd(), publisher.dwd("2.0.0")], [publisher.key], ["none.whl"]):
        assert refusal("pack", *wheels, *options) == "slot.bad_wheels"


def test_artefact_is_refused_when_another_key_has_signed_it(publisher: Publisher) -> None:
    slot("keygen", publisher.folder / "stranger")
    assert publisher.refuses(publisher.pack(key=publisher.folder / "stranger")) == "slot.bad_signature"


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (lambda e: {"manifest.json": e["manifest.json"].replace(b"1.1.0", b"1.1.1", 1)}, "slot.bad_signature"),
        (lambda _: {"manifest.sig": b""}, "slot.bad_signature"),
        (lambda e: {name: e[name].replace(b"NAME", b"EVIL") for name in e if "library" in name}, "slot.bad_hash"),
        (lambda e: {name: e[name] + b"more" for name in e if "library" in name}, "slot.bad_hash"),
    ],
)
def test_artefact_is_refused_when_it_was_altered(publisher: Publisher, change: Any, code: str) -> None:
    assert publisher.refuses(altered(publisher.pack(), change)) == code


def test_artefact_is_refused_when_it_is_cut_short_or_missing(publisher: Publisher) -> None:
    artefact = publisher.pack()
    artefact.write_bytes(artefact.read_bytes()[:-100])
    assert publisher.refuses(artefact) == "slot.damaged"
    assert publisher.refuses(publisher.folder / "none") == "slot.no_artefact"


@pytest.mark.parametrize(("form", "name", "code"), [(2, "a.whl", "slot.format"), (1, "../a.whl", "slot.damaged")])
def test_signed_manifest_is_refused_when_it_is_not_understood(
    publisher: Publisher, form: int, name: str, code: str
) -> None:
    encoded = to_json(Manifest(format=form, release="1.1.0", wheels=(Wheel(name=name, size_bytes=1, sha256=""),)))
    signature = read_signing_key(publisher.key, keygen="").sign(message_to_sign(encoded))
    artefact = altered(publisher.pack(), lambda _: {"manifest.json": encoded, "manifest.sig": signature})
    assert publisher.refuses(artefact) == code


def test_signed_artefact_is_refused_when_it_could_not_run(publisher: Publisher) -> None:
    folder, own = publisher.folder, publisher.dwd()
    for others, code in (
        ([], "slot.incomplete"),
        ([wheel(folder, "library-1", {})], "slot.incomplete"),
        ([wheel(folder, "library-3", {}, tag="cp27-cp27m-win32")], "slot.wrong_platform"),
        ([wheel(folder, "library-4", {"../../../../outside.py": ""})], "slot.bad_wheel"),
    ):
        assert publisher.refuses(publisher.pack(own, *others)) == code
    assert publisher.refuses(publisher.pack(publisher.dwd(says="1.0.0"), publisher.library)) == "slot.broken"


def test_keys_are_not_believed_when_others_may_write_them(publisher: Publisher) -> None:
    (publisher.slots / "trusted").chmod(0o777)
    assert publisher.refuses(publisher.pack()) == "slot.keys_exposed"


def test_trust_takes_no_private_key_and_replaces_no_key(publisher: Publisher) -> None:
    assert refusal("trust", publisher.key, "--slots", publisher.slots) == "slot.bad_key"
    assert not slot("trust", f"{publisher.key}.pub", "--slots", publisher.slots)["changed"]
    namesake = slot("keygen", publisher.folder / "other" / "maker")["file"]
    assert refusal("trust", namesake, "--slots", publisher.slots) == "slot.key_exists"


@pytest.mark.parametrize("rebooted", [False, True])
def test_interrupted_installation_goes_on_unless_the_machine_was_restarted(
    publisher: Publisher, monkeypatch: pytest.MonkeyPatch, rebooted: bool
) -> None:
    artefact, unpack, unpacked = publisher.pack(), environment.unpack, []

    def interrupted_once(path: Path, root: Path) -> None:
        unpacked.append(path.name.partition("-")[0])
        if len(unpacked) == 2:
            raise KeyboardInterrupt
        unpack(path, root)

    monkeypatch.setattr(environment, "unpack", interrupted_once)
    release_dir = ReleaseDirectory(publisher.slots)
    with pytest.raises(KeyboardInterrupt):
        installer.install(release_dir, artefact)
    assert release_dir.releases() == ()
    if rebooted:
        monkeypatch.setattr(installer, "BOOT_ID", publisher.slots / "trusted" / "maker.pub")
    publisher.install(artefact)
    assert unpacked[2:] == (["dwd", "library"] if rebooted else ["library"])


def test_installation_leaves_nothing_when_the_disk_fills(publisher: Publisher, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> None:
        raise OSError(errno.ENOSPC, "full")

    monkeypatch.setattr(environment, "unpack", full)
    assert publisher.refuses(publisher.pack()) == "storage.no_space"


def test_second_change_is_refused_while_one_runs(publisher: Publisher) -> None:
    with ReleaseDirectory(publisher.slots).lock_for_change():
        assert publisher.refuses(publisher.pack()) == "slot.locked"


@pytest.fixture
def node(machine: Machine, tmp_path: Path) -> tuple[object, ...]:
    """The options that name a node. Its settings are those of a later release."""
    machine.identity.mkdir()
    (tmp_path / "dwd.toml").write_text(f'[node]\nidentity_dir = "{machine.identity}"\nlater = 1\n[later]\nkey = 1')
    machine.add(NEXT)
    return ("--config", tmp_path / "dwd.toml", "--slots", machine.release_dir.root)


def test_activation_only_moves_the_link_when_no_supervisor_runs(node: tuple[object, ...]) -> None:
    assert refusal("activate", "3.0.0", *node) == "slot.not_installed"
    assert refusal("activate", "../1.0.0", *node) == "release.malformed"
    for release in (OLD, NEW):
        assert slot("activate", release, *node) == {"active": str(release), "serves": False}
    listed = slot("list", *node)
    assert [listed[key] for key in ("active", "previous", "on_probation", "pid")] == ["1.1.0", "1.0.0", True, None]
    lines = printed("list", *node).splitlines()
    assert [line[11:33].strip() for line in lines[:3]] == ["rollback target", "active, on probation", "installed"]


def test_active_release_and_the_way_back_are_kept(machine: Machine, node: tuple[object, ...]) -> None:
    machine.link.write(ActivationRecord(release="1.1.0", previous="1.0.0"))
    assert slot("prune", *node)["removed"] == []
    assert refusal("remove", NEW, "--force", *node) == "slot.active"
    assert refusal("remove", OLD, *node) == "slot.way_back"
    machine.link.write(ActivationRecord(release="2.0.0", previous="1.1.0"))
    (machine.release_dir.root / ".new-3.0.0").mkdir()
    assert slot("prune", *node)["removed"] == ["1.0.0"]
    assert slot("remove", NEW, "--force", *node) == {"removed": ["1.1.0"]}
    assert sorted(path.name for path in machine.release_dir.root.iterdir()) == [".lock", "2.0.0"]


def test_link_keeps_its_old_meaning_when_a_switch_dies_before_the_rename(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    def power_fails(*_: object) -> None:
        raise KeyboardInterrupt

    machine.link.write(before := ActivationRecord(release="1.0.0", crashes=2))
    monkeypatch.setattr(Path, "symlink_to", power_fails)
    with pytest.raises(KeyboardInterrupt):
        machine.link.write(ActivationRecord(release="1.1.0", previous="1.0.0"))
    assert machine.link.read() == before
    (machine.identity / "slot" / "1.0.0.json").write_text("{")
    assert machine.link.read() == ActivationRecord(release="1.0.0")


@pytest.mark.parametrize("method", [zipfile.ZIP_BZIP2, zipfile.ZIP_LZMA])
def test_artefact_is_refused_unread_when_it_is_compressed(publisher: Publisher, method: int) -> None:
    """Python unpacks these without a bound, so some unsigned kilobytes would take all memory."""
    artefact = publisher.folder / "bomb.slot"
    with zipfile.ZipFile(artefact, "w", method) as archive:
        archive.writestr("manifest.json", bytes(1_000))
        archive.writestr("manifest.sig", bytes(64))
    assert publisher.refuses(artefact) == "slot.damaged"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a directory away")
def test_root_runs_nothing_from_an_environment_of_another_user(publisher: Publisher) -> None:
    artefact, other = publisher.pack(), publisher.folder / "other"
    home = Path(publisher.install(artefact)["path"])
    os.chown(home, 990, 990)
    assert refusal("adopt", home, "--slots", other) == "slot.foreign"
    assert refusal("install", artefact, "--slots", publisher.slots, "--libraries", home) == "slot.foreign"


def test_nothing_is_pruned_when_the_link_names_no_installed_release(machine: Machine, node: tuple[object, ...]) -> None:
    machine.link.write(ActivationRecord(release="9.0.0"))
    assert refusal("prune", *node) == "slot.not_installed"
    assert machine.release_dir.releases() == (OLD, NEW, NEXT)


@pytest.mark.parametrize("action", ["remove", "upgrade", "failed-upgrade"])
def test_package_keeps_a_slot_that_is_in_use(tmp_path: Path, action: str) -> None:
    """When `upgrade` fails, dpkg asks the new package for `failed-upgrade`, and goes on if that passes."""
    home = tmp_path / "opt/dwd/slots/1.1.0"
    home.mkdir(parents=True)
    command = ["sh", str(Path(__file__).parents[5] / "deploy/debian/slot.prerm"), action]
    variables = {**os.environ, "DPKG_ROOT": str(tmp_path), "DPKG_MAINTSCRIPT_PACKAGE": "dwd-1.1.0"}
    with lock_against_removal(home):
        assert subprocess.run(command, env=variables, check=False).returncode == 1
    subprocess.run(command, env=variables, check=True)


@pytest.mark.parametrize("previous", ["", "1.9.0", "3.0.0"])
def test_prune_keeps_the_slot_before_the_active_one(machine: Machine, node: tuple[object, ...], previous: str) -> None:
    machine.link.write(ActivationRecord(release="2.0.0", previous=previous))
    assert slot("prune", *node)["removed"] == ["1.0.0"]


def test_prune_explains_each_slot_that_it_keeps(machine: Machine, node: tuple[object, ...]) -> None:
    assert slot("prune", *node)["kept"]["1.0.0"] == "no release is active yet"
    machine.link.write(ActivationRecord(release="1.1.0", previous="1.0.0"))
    assert printed("prune", *node).splitlines() == [
        "removed nothing",
        "kept 1.0.0: may be needed for a rollback",
        "kept 1.1.0: active release",
        "kept 2.0.0: newer than the active release",
    ]
    machine.link.write(ActivationRecord(release="2.0.0", previous="1.1.0"))
    with lock_against_removal(machine.release_dir.locate_slot(OLD).path):
        assert slot("prune", *node)["kept"]["1.0.0"].startswith("a process is running from")


def test_installation_prints_progress_to_stderr(publisher: Publisher, capsys: pytest.CaptureFixture[str]) -> None:
    assert len(printed("install", publisher.pack(), "--slots", publisher.slots).splitlines()) == 1
    progress = capsys.readouterr().err
    assert [line.split()[0] for line in progress.splitlines()] == ["unpacking", "unpacking", "compiling", "syncing"]
    assert "(2 of 2)" in progress
