"""The files of a release, as the tools of those who receive them see them."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from dwd.base.releases import THIS
from dwd.features.upgrade.slots import environment
from tools.release import deb, dist, wheels


def tool(name: str, *arguments: object, folder: Path = wheels.ROOT) -> subprocess.CompletedProcess[str]:
    if shutil.which(name) is None:
        pytest.skip(f"{name} is not installed")
    words = [name, *map(str, arguments)]
    return subprocess.run(words, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def test_checksums_notice_a_changed_file_and_leave_out_other_releases(tmp_path: Path) -> None:
    for name in (wheels.WHEEL, f"dwd_{THIS}_all.deb", "dwd-0.9.0.tar.gz"):
        (tmp_path / name).write_text(name)
    (tmp_path / dist.SUMS).write_bytes(dist.checksums(tmp_path))
    checked = tool("sha256sum", "--check", dist.SUMS, folder=tmp_path)
    assert (checked.returncode, len(checked.stdout.splitlines())) == (0, 2)
    (tmp_path / wheels.WHEEL).write_text("another")
    assert tool("sha256sum", "--check", dist.SUMS, folder=tmp_path).returncode == 1


def test_nothing_is_built_when_the_signing_key_would_be_packed_into_the_sdist(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(wheels.ROOT)
    monkeypatch.setattr("sys.argv", ["dist", str(tmp_path), "--key", "release.key"])
    with pytest.raises(SystemExit):
        dist.main()
    assert ("would publish it" in capsys.readouterr().err, list(tmp_path.iterdir())) == (True, [])


def test_unit_hides_no_locks_from_the_release_that_is_examined() -> None:
    """Without /proc/locks it takes the daemon's ports for a stranger's, and pre-flight blocks every upgrade."""
    assert "ProcSubset=pid" not in (wheels.ROOT / "deploy/systemd/dwd.service").read_text().splitlines()


@pytest.mark.campaign
def test_package_of_the_service_keeps_settings_and_depends_on_its_slot(tmp_path: Path) -> None:
    tool("dpkg-deb", "--version")
    root, package = tmp_path / "root", tmp_path / "dwd.deb"
    deb.stage_service(root)
    deb.describe(root, "dwd", "dwd")
    assert tool("dpkg-deb", "--build", root, package).returncode == 0
    assert tool("dpkg-deb", "--field", package, "Pre-Depends").stdout == f"dwd-{THIS}\n"
    assert "/etc/dwd/dwd.toml" in tool("dpkg-deb", "--info", package, "conffiles").stdout.split()
    assert f"./usr/bin/dwd -> {deb.SLOT}/bin/dwd" in tool("dpkg-deb", "--contents", package).stdout


def test_slot_is_configured_only_with_a_python_that_the_service_can_read(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("DPKG_ROOT", str(tmp_path))
    monkeypatch.setenv("DPKG_MAINTSCRIPT_PACKAGE", f"dwd-{THIS}")
    environment.create(slot := tmp_path / deb.SLOT.relative_to("/"), None)
    configure = ("sh", deb.DEBIAN / "slot.postinst", "configure")
    missing = tool(*configure)
    assert (missing.returncode, f"dwd needs {deb.PYTHON.name} in" in missing.stderr) == (1, True)

    (python := tmp_path / "usr/local/bin" / deb.PYTHON.name).parent.mkdir(parents=True)
    python.write_text("#!/bin/sh\necho /home/$USER/python/bin/python3\n")
    python.chmod(0o755)
    hidden = tool(*configure)
    assert (hidden.returncode, "outside the home directories" in hidden.stderr) == (1, True)
    assert (slot / "bin/python").samefile(sys.executable)

    python.write_text("#!/bin/sh\necho /opt/elsewhere/bin/python3\n")
    assert tool(*configure).returncode == 0
    assert (slot / "bin/python").readlink() == Path("/opt/elsewhere/bin/python3")
    assert (slot / "pyvenv.cfg").read_text().startswith("home = /opt/elsewhere/bin\n")


def test_slot_with_ldap_depends_on_the_library_that_it_links_to(tmp_path: Path, monkeypatch) -> None:
    answers = {"dpkg": "amd64", "dpkg-query": "libldap-2.5-0 (= 2.5.13+dfsg-5)"}
    monkeypatch.setattr(deb.subprocess, "check_output", lambda command, **_: answers[command[0]])
    deb.describe(tmp_path, "slot", "dwd-1")
    assert "libldap" not in (tmp_path / "DEBIAN/control").read_text()
    (tmp_path / "_ldap.cpython-315.so").touch()
    deb.describe(tmp_path, "slot", "dwd-1")
    assert "libstdc++6, libldap-2.5-0\n" in (tmp_path / "DEBIAN/control").read_text()


@pytest.mark.campaign
def test_ansible_reads_the_playbook() -> None:
    checked = tool(
        "ansible-playbook",
        "--syntax-check",
        "-i",
        "inventory.yaml",
        "site.yaml",
        folder=deb.DEBIAN.with_name("ansible"),
    )
    assert checked.returncode == 0, checked.stderr
