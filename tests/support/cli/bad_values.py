"""Values that no parameter can use, and what the tests need that try them on every verb."""

import inspect
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from dwctl.cmdline.dispatch import UsageError
from dwd.base.errors import DwError
from tests.support.cli.samples import Waited

NOT_UTF8 = "caf\udce9"
NUMBERS = ("-1", "0", "4294967296", "9223372036854775808", "9" * 400, "nan", "inf", "1e308")
PATHS = (".", "./missing/file", "./deep.json", "./deep.toml", "./binary.pem", "./empty.pdf", "./" + "n" * 300, NOT_UTF8)
TEXTS = ("", "9" * 5000, "999999999d", "7EiB", "99999999999TB", "0001-01-01T00:00+23:00", "²", "http://[", "a=\udce9")
FILES = {
    "deep.json": b"[" * 20_000,
    "deep.toml": b"a = " + b"[" * 3000,
    "binary.pem": bytes(range(255, -1, -1)),
    "empty.pdf": b"",
    "file": b"content\n",
}


class Outside(BaseException):
    """The verb has read its values, and would now start a process or call a server."""


def outside(*given: object, **_: object) -> None:
    for one in filter(inspect.iscoroutine, given):
        one.close()
    raise Outside


def bad_values(parameter: Any, *, thorough: bool) -> tuple[str, ...]:
    kind = parameter.type_descriptor.annotation
    if kind in (int, float, list[int]):
        return NUMBERS if thorough else ("9223372036854775808", "nan")
    if kind in (Path, list[Path]):
        return PATHS if thorough else (".", "./binary.pem")
    return (*TEXTS, *PATHS) if thorough else (NOT_UTF8,)


def stay_inside(patch: pytest.MonkeyPatch, home: Path, *more: str) -> None:
    """Has whatever would leave this process raise Outside."""
    calls = ("socket.socket.connect", "socket.getaddrinfo", "grpc.secure_channel")
    for name in ("subprocess.Popen.__init__", "os.kill", "os.execv", *calls, *more):
        patch.setattr(name, outside)
    patch.setattr("os.fsync", lambda _: None)
    for name in ("HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME", "XDG_DATA_HOME"):
        patch.setenv(name, str(home))


def write_files(folder: Path) -> None:
    folder.mkdir(exist_ok=True)
    for name, content in FILES.items():
        (folder / name).write_bytes(content)


class Crashes:
    """Collects one example for each line that raised."""

    def __init__(self) -> None:
        self.tried = 0
        self._found: dict[str, str] = {}

    @contextmanager
    def noting(self, what: str, value: str) -> Iterator[None]:
        self.tried += 1
        try:
            yield
        except UsageError, DwError, Waited, Outside, SystemExit:
            pass
        except Exception as error:  # noqa: BLE001 - all are reported together
            place = [one for one in traceback.extract_tb(error.__traceback__) if "/lib/" not in one.filename][-1]
            where = f"{Path(place.filename).name}:{place.lineno} {type(error).__name__}"
            self._found[where] = f"{where}: {what} {value[:20]!a}: {str(error)[:80]!a}"

    def require_none(self, *, tried_min: int) -> None:
        assert not self._found, "\n".join(self._found.values())
        assert self.tried >= tried_min
