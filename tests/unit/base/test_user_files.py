"""Files as Notepad and PowerShell write them."""

import ast
import io
from pathlib import Path

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.ids import ClusterId
from dwd.base.user_files import read_keys, read_secret, read_text
from dwd.features.backup.repository.identities import Identity, read_identity
from dwd.net.http.reloading_tls import ReloadingTls
from dwd.net.pki.authority import create_authority
from dwd.node.config.load import load
from dwd.objects.s3client.credentials import read_host_credentials
from dwd.runtime.clock import SystemClock
from tools.file_readers import own_readers


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "file"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"])
@pytest.mark.parametrize(("mark", "end"), [("", "\n"), ("\ufeff", "\r\n"), ("", "\r")])
def test_text_is_the_same_however_it_was_saved(
    file: Path, monkeypatch: pytest.MonkeyPatch, encoding: str, mark: str, end: str
) -> None:
    text = "pass wörd上 \nmore\n"  # in UTF-16, 上 holds the byte of a line end
    file.write_bytes((mark + text.replace("\n", end)).encode(encoding))
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(file.read_bytes())))
    assert read_text(file) == read_keys(file).decode() == read_secret(file, whole=True) + "\n" == text
    assert read_secret(file) == read_secret("-") == "pass wörd上"


@pytest.mark.parametrize("content", [b"a\r\nK\xf6ln", b"one\n" + "appended".encode("utf-16-le")])
def test_the_line_is_named_when_its_encoding_is_unknown(file: Path, content: bytes) -> None:
    file.write_bytes(content)
    with pytest.raises(OSError, match="line 2 is not valid UTF-8"):
        read_text(file)


@pytest.mark.parametrize("content", [b"", b" \r\n", b"\xef\xbb\xbf", b"\xff\xfe\r\0\n\0", b"p\xef\xbf\xbdss"])
def test_secret_is_refused_when_empty_or_damaged(file: Path, content: bytes) -> None:
    file.write_bytes(content)
    for whole in (False, True):
        with pytest.raises(OSError, match=r"empty|replaced"):
            read_secret(file, whole=whole)


def test_file_is_refused_when_it_never_ends() -> None:
    for read in (read_text, read_keys, read_secret):
        with pytest.raises(OSError, match="too large"):
            read("/dev/zero")


@pytest.mark.parametrize("encoding", ["cp1252", "utf-8-sig", "utf-16"])
def test_keys_are_the_same_when_an_editor_added_a_comment(file: Path, encoding: str) -> None:
    def save(path: Path, text: str) -> Path:
        path.write_text(f"# Jörg\n{text}", encoding, newline="\r\n")
        return path

    identity = Identity(secret=bytes(range(32)), pins=("ab" * 32,))
    assert read_identity(save(file, identity.text())) == identity
    pair = create_authority(ClusterId("ab" * 16), clock=SystemClock()).issue_operator("ann", clock=SystemClock())
    served = ReloadingTls("s3", save(file, pair.certificate.decode()), save(file.with_name("key"), pair.key.decode()))
    assert served.chain.endswith(pair.certificate)


def test_settings_are_read_from_utf16_and_refused_when_too_deep(file: Path) -> None:
    file.write_text('[node]\r\nname = "n7"', "utf-16")
    assert load(file, {}).node.name == "n7"
    for value in ("[" * 3000 + "]" * 3000, "9" * 5000, "0x" + "f" * 5000):
        file.write_text(f"[raft]\ntick_ms = {value}")
        with pytest.raises(InvalidArgument, match="not valid TOML"):
            load(file, {})


def test_a_second_reader_is_found() -> None:
    source = "p.read_text()\nopen(p)\np.open('rb')\nsys.stdin.read()\np.open('w')\nread_text(p)"
    found = own_readers("dwctl/new.py", ast.walk(ast.parse(source)))
    assert sorted(line.split(":")[1] for line in found) == ["1", "2", "3", "4"]


def test_profiles_of_a_node_are_not_taken_for_missing_when_in_a_code_page(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file.write_bytes(b"[a]\n# J\xf6rg\n")
    for name in ("AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE"):
        monkeypatch.setenv(name, str(file))
    with pytest.raises(InvalidArgument, match="line 2 is not valid UTF-8"):
        read_host_credentials("a")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    "text",
    [
        "Access key ID,Secret access key\r\nid,s3cr3t",
        "Keys\nUser name;Access key ID;Secret access key\nkim;id;s3cr3t",
        "[work]\naws_secret_access_key = s3cr3t",
        "export AWS_SECRET_ACCESS_KEY=s3cr3t",
        "AWSAccessKeyId=id\nAWSSecretKey=s3cr3t",
        '{"accessKey":"id","secretKey":"s3cr3t"}',
    ],
)
def test_credentials_file_is_not_taken_for_a_secret(tmp_path: Path, text: str, encoding: str) -> None:
    (path := tmp_path / "keys").write_text(text, encoding=encoding)
    with pytest.raises(OSError, match="credentials file"):
        read_secret(path)
    path.write_text("my_secret_key\nnote", encoding=encoding)
    assert read_secret(path) == "my_secret_key"


@pytest.mark.parametrize("text", ["app,s3cr3t", '"kim";"app";"s3cr3t"', "app\ns3cr3t", f"{'A' * 20},{'b' * 40}"])
def test_id_is_not_taken_for_a_part_of_the_secret(tmp_path: Path, text: str) -> None:
    (path := tmp_path / "keys").write_text(text)
    with pytest.raises(OSError, match="ID of the key"):
        read_secret(path, key_id="app")
    for secret in ("apple,pear", "app"):
        path.write_text(f"{secret}\n")
        assert read_secret(path, key_id="app") == secret
