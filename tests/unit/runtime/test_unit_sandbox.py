"""A directory is judged by the unit's settings, since a disk mounted later is writable only until a restart."""

from pathlib import Path

import pytest

from dwd.base.errors import InvalidArgument
from dwd.runtime import unit_sandbox
from dwd.runtime.unit_sandbox import require_writable_in_unit

SYSTEMCTL = """#!/bin/sh
for name; do :; done
printf 'Id=%s\\nProtectSystem=strict\\nReadWritePaths=-/srv/disk1 /srv/a\\nStateDirectory=dwd\\n' "$name"
"""


def test_only_the_writable_paths_of_a_strict_unit_are_allowed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "systemctl").write_text(SYSTEMCTL)
    (tmp_path / "systemctl").chmod(0o700)
    (tmp_path / "cgroup").write_text("0::/system.slice/store.service\n")
    monkeypatch.setattr(unit_sandbox, "_CGROUP", tmp_path / "cgroup")
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("INVOCATION_ID", "1")
    for allowed in ("/srv/disk1/dwd", "/srv/a", "/var/lib/dwd/disk2"):
        require_writable_in_unit(Path(allowed))
    with pytest.raises(InvalidArgument, match=r"the sandbox of store\.service does not let dwd write to /srv/disk10"):
        require_writable_in_unit(Path("/srv/disk10"))
    monkeypatch.delenv("INVOCATION_ID")
    require_writable_in_unit(Path("/srv/disk10"))
