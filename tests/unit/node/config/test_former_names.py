"""Settings work under the names that they had in any earlier release."""

from pathlib import Path

import pytest

from dwd.base.errors import InvalidArgument
from dwd.node.config.former_names import RENAMED
from dwd.node.config.load import load, load_with_former_names, sections_of
from dwd.node.config.settings import Settings

FILE = "[sql]\nenabled = true\n[tls]\nsql_certificate = '/c'\nsql_key = '/k'\n"


@pytest.fixture
def path(tmp_path: Path) -> Path:
    (tmp_path / "dwd.toml").write_text(FILE)
    return tmp_path / "dwd.toml"


def test_former_names_work_in_the_file_and_in_the_environment(path: Path) -> None:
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


def test_settings_are_refused_when_they_have_both_names(path: Path) -> None:
    with pytest.raises(InvalidArgument, match=r"DWD_SQL_ENABLED: .* both are set"):
        load(None, {"DWD_SQL_ENABLED": "true", "DWD_POSTGRES_ENABLED": "false"})
    path.write_text(FILE + "[postgres]\n")
    with pytest.raises(InvalidArgument, match=r"sql: .* both are set"):
        load(path, {})


def test_no_former_name_is_in_use_again() -> None:
    sections = sections_of(Settings)
    names = {*sections, *(f"{name}.{key}" for name, model in sections.items() for key in model.model_fields)}
    assert not names & RENAMED.keys()
