"""Names of earlier releases: those of the previous series work, and older ones are named with what replaced them."""

from __future__ import annotations

from pathlib import Path

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.releases import Series
from dwd.config.load import load, load_with_former_names, sections_of
from dwd.config.settings import Settings
from dwd.upgrade.offline.catalogue import OFFLINE

FILE = "[sql]\nenabled = true\n[tls]\nsql_certificate = '/c'\nsql_key = '/k'\n"


@pytest.fixture
def path(tmp_path: Path) -> Path:
    (tmp_path / "dwd.toml").write_text(FILE)
    return tmp_path / "dwd.toml"


def test_former_names_work_when_they_are_of_the_previous_series(path: Path) -> None:
    settings, former = load_with_former_names(path, {"DWD_SQL_IDLE_MINUTES": "7", "DWD_TLS_SQL_KEY": "/other"})
    assert (settings.postgres.enabled, settings.postgres.idle_minutes) == (True, 7)
    assert (settings.tls.postgres_certificate, settings.tls.postgres_key) == (Path("/c"), Path("/other"))
    assert {name.found: name.now for name in former} == {
        "sql": "postgres",
        "tls.sql_certificate": "tls.postgres_certificate",
        "tls.sql_key": "tls.postgres_key",
        "DWD_SQL_IDLE_MINUTES": "DWD_POSTGRES_IDLE_MINUTES",
        "DWD_TLS_SQL_KEY": "DWD_TLS_POSTGRES_KEY",
    }


def test_fault_names_the_new_name_when_a_binary_no_longer_knows_the_former(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.config.former_names.PREVIOUS_SERIES", Series(name="1.1", follows="1.0", version=18))
    with pytest.raises(InvalidArgument) as caught:
        load(path, {"DWD_SQL_ENABLED": "true"})
    assert "  sql: has been called postgres since dwd 1.1 (run `dwd migrate`)\n" in caught.value.message
    assert "DWD_SQL_ENABLED: has been called DWD_POSTGRES_ENABLED since dwd 1.1 (rename" in caught.value.message
    assert load_with_former_names(path, {}, however_old=True)[0].postgres.enabled


def test_settings_are_refused_when_they_have_both_names(path: Path) -> None:
    with pytest.raises(InvalidArgument, match=r"DWD_SQL_ENABLED: .* both are set"):
        load(None, {"DWD_SQL_ENABLED": "true", "DWD_POSTGRES_ENABLED": "false"})
    path.write_text(FILE + "[postgres]\n")
    with pytest.raises(InvalidArgument, match=r"sql: .* both are set"):
        load(path, {})


def test_no_former_name_is_in_use_again() -> None:
    sections = sections_of(Settings)
    names = {*sections, *(f"{name}.{key}" for name, model in sections.items() for key in model.model_fields)}
    assert not names & {former for renaming in OFFLINE.renamings for former, _ in renaming.names}
