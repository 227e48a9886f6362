"""Names change in a settings file, however it is written, and nothing else does."""

import pytest

from dwd.base.errors import Conflict, InvalidArgument
from dwd.node.config.settings_text import rename_toml_keys

NAMES = (("sql", "postgres"), ("tls.sql_key", "tls.postgres_key"))


@pytest.mark.parametrize(
    "text",
    [
        "# [sql] opens the door\n[@]  # sql\nenabled = true\n",
        '\ufeff[ "@" ]\r\nenabled = true\r\n',
        "@.enabled = true\n@.idle_minutes = 5\n",
        "@ = { enabled = true }\ntls = { @_key = 'sql_key' }\n",
        "[node]\nname = '''\n[sql]\n'''\nsql = 1\nsql_key = 2\n[tls]\n@_key = '/etc/sql/sql_key'\n[@]\n",
        "[node]\nname = 'sql'\n",
    ],
)
def test_only_names_change_when_a_file_goes_forward_and_back(text: str) -> None:
    before, after = text.replace("@", "sql"), text.replace("@", "postgres")
    assert rename_toml_keys(before, NAMES) == after
    assert rename_toml_keys(after, NAMES) == after
    assert rename_toml_keys(after, [(new, former) for former, new in NAMES]) == before


@pytest.mark.parametrize(
    ("text", "error"),
    [("[sql]\n[postgres]\n", Conflict), ("[sql", InvalidArgument), ('["s\\u0071l"]\n', InvalidArgument)],
)
def test_file_is_refused_when_its_names_cannot_be_changed(text: str, error: type[Exception]) -> None:
    with pytest.raises(error):
        rename_toml_keys(text, NAMES)
