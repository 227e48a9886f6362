"""What `dwctl config show` tells of a daemon's settings."""

from dwd.node.config.listing import HIDDEN, list_effective_settings
from dwd.node.config.load import is_secret, load, sections_of
from dwd.node.config.settings import Settings


def test_every_key_is_listed_with_whether_it_was_set() -> None:
    rows = {(row.section, row.key): row for row in list_effective_settings(load(None, {"DWD_RAFT_TICK_MS": "50"}))}
    assert (rows["raft", "tick_ms"].value, rows["raft", "tick_ms"].is_default) == ("50", False)
    wanted = {
        (name, key) for name, model in sections_of(Settings).items() if name != "device" for key in model.model_fields
    }
    assert wanted == rows.keys()
    assert sum(not row.is_default for row in rows.values()) == 1


def test_secrets_are_never_listed() -> None:
    secret = next(
        (name, key)
        for name, model in sections_of(Settings).items()
        for key in model.model_fields
        if is_secret((name, key))
    )
    variable = f"DWD_{secret[0]}_{secret[1]}".upper()
    rows = {
        (row.section, row.key): row
        for row in list_effective_settings(load(None, {variable: "https://hunter2@collector.example"}))
    }
    assert rows[secret].value == HIDDEN
    assert not any("hunter2" in row.value for row in rows.values())
