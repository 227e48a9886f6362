"""Reading cluster files: encodings, folders, secrets, and the line of each mistake."""

import json
from pathlib import Path

import pytest
from pydantic import ValidationError

from dwd.base.cluster_file.problems import SECRET, explain_errors
from dwd.base.cluster_file.reader import read_files
from dwd.base.cluster_file.s3_documents import Lifecycle
from dwd.base.cluster_file.yaml_text import format_yaml, parse_documents
from dwd.base.errors import InvalidArgument

ALIAS_BOMB = f"a0: &a0 {'x' * 100_000}\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(40))
ALIAS_CHAIN = "a0: &a0 x\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}]\n" for n in range(2_000))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_folder_from_windows_is_merged_with_its_secrets(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "team").mkdir()
    for name, text in {
        "a.yaml": "users:\n  ann: &base {admin: true}\n  007: {<<: *base}\n---\n---\nusers: {no: {}}\n",
        "team/b.YML": "keys:\n  K1:\n    secret: {from_file: secret.txt}\n",
        "team/secret.txt": "sésame\n",
        ".hidden.yaml": "[",
    }.items():
        (tmp_path / name).write_text(text, encoding, newline="\r\n")
    files = read_files([tmp_path])
    users = {"ann": {"admin": True}, "007": {"admin": True}, "no": {}}
    assert files.sections == {"users": users, "keys": {"K1": {"secret": {SECRET: "sésame"}}}}
    assert files.locate(("keys", "K1", "user")).endswith("b.YML:2")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "is empty"),
        ("```yaml\nusers: {}\n```", "c.yaml:1: invalid YAML: found a Markdown"),
        ('// exported\n{"users": {}}', "c.yaml:1: invalid YAML: // does not"),
        ("# nothing", "only comments"),
        ("users:\n", "c.yaml:1: users: expected entries"),
        ("users:\n\tann: {}", "c.yaml:2: invalid YAML: the line has a tab"),
        ("buckets:\n  b:\n    policy:\n", "c.yaml:3: policy has no value"),
        ("users:\n  ann: {}\n  ann: {}", "c.yaml:3: ann is also on line 2"),
        ("users: {ann: {}}\n---\nusers: {ann: {}}", "c.yaml:3: users.ann is also at"),
        ("keys:\n  K: {secret: {from_env: NEVER_SET}}", "c.yaml:2: keys.K.secret: the variable NEVER_SET"),
        ("keys:\n  K: {secret: {from_file: absent}}", "c.yaml:2: keys.K.secret: cannot read"),
        ("users: {ann: {}}\n---\nusers: {<<: {ann: {}}}", "c.yaml:3: users.ann is also at"),
        ("users: &self {ann: *self}", "no anchor"),
        pytest.param("[" * 500, "too deeply", id="depth"),
        pytest.param(ALIAS_BOMB, "too much text", id="aliases"),
        pytest.param(ALIAS_BOMB.replace("x" * 100_000, "[]"), "too much text", id="empty aliases"),
        pytest.param(ALIAS_CHAIN, "c.yaml:65: the aliases are nested too deeply", id="chained aliases"),
    ],
)
def test_mistake_is_located(tmp_path: Path, text: str, expected: str) -> None:
    (tmp_path / "c.yaml").write_text(text)
    with pytest.raises(InvalidArgument, match=expected):
        read_files([tmp_path / "c.yaml"])


def test_entries_that_share_an_alias_each_get_the_secret(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("sesame")
    (tmp_path / "c.yaml").write_text("keys: {A: {secret: &shared {from_file: secret}}, B: {secret: *shared}}")
    assert list(read_files([tmp_path]).sections["keys"].values()) == [{"secret": {SECRET: "sesame"}}] * 2


def test_written_values_are_read_back() -> None:
    document = {"<<": ["on", "tRue", "010", "1.10", "7", 7, 0.5, "", None, "a\nb\n", "a\r\n", "\xa0a", "\u201ca"]}
    assert next(parse_documents(format_yaml(document), "file"))[0] == document


@pytest.mark.parametrize(("condition", "expected"), [({"prefx": "a"}, "mean Prefix?"), ({"Prefix": None}, "no value")])
def test_bad_filter_never_matches_everything(condition: object, expected: str) -> None:
    with pytest.raises(ValidationError) as raised:
        Lifecycle.model_validate({"Rules": [{"Status": "Enabled", "Filter": condition}]})
    assert expected in str(list(explain_errors(raised.value, Lifecycle.model_json_schema())))


def test_exponents_and_escapes_survive_both_formats() -> None:
    document = {"values": [1e-05, 2.5e30, "1e-05", "1.0e-05", "\U0001f600", "\\ud83d\\ude00"]}
    for text in (format_yaml(document), json.dumps(document)):
        assert next(parse_documents(text, "file"))[0] == document


def test_true_is_not_one_day() -> None:
    with pytest.raises(ValidationError, match="whole number"):
        Lifecycle.model_validate({"Rules": [{"Status": "Enabled", "Filter": {}, "Expiration": {"Days": True}}]})
