"""A start imports nothing heavy that it does not need, and deferred methods behave as those made at once."""

from __future__ import annotations

import dataclasses
import gc
import subprocess
import sys
from dataclasses import FrozenInstanceError, dataclass, field, replace
from types import FunctionType

import pytest

from dwd.runtime.importing import importing

HEAVY = ("rich", "pygments", "reportlab", "celpy", "lark", "opentelemetry.sdk.trace", "opentelemetry.exporter.otlp")


def test_heavy_libraries_stay_unloaded_when_a_daemon_starts() -> None:
    code = (
        "import sys; sys.argv = ['dwd', 'run', '--config', '/no/such/file']\n"
        "from dwd.node.cli import main\n"
        "try:\n    main()\nexcept SystemExit:\n    print(*sys.modules)\n"
    )
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert "dwd.node.daemon" in loaded
    assert not set(HEAVY) & set(loaded)


def test_dataclass_behaves_as_ever_when_its_methods_are_deferred() -> None:
    with importing():

        @dataclass(frozen=True, slots=True, kw_only=True, order=True)
        class Key:
            """Has every kind of generated method."""

            number: int
            secret: str = field(default_factory=lambda: "hidden", repr=False)

    class Derived(Key):
        pass

    assert isinstance(vars(Key)["__init__"], FunctionType) == (sys.version_info >= (3, 13))
    assert Derived(number=1).secret == "hidden"
    assert isinstance(vars(Key)["__init__"], FunctionType)
    one = Key(number=1)
    assert one == Key(number=1) != replace(one, number=2) > one
    assert len({one, Key(number=1)}) == 1
    assert repr(one).endswith("Key(number=1)")
    with pytest.raises(FrozenInstanceError):
        one.number = 2
    with pytest.raises(TypeError, match=r"Key\.__init__"):
        Key()


def test_interpreter_is_as_before_when_an_import_fails() -> None:
    before = dict(vars(dataclasses))
    with pytest.raises(ImportError), importing():
        raise ImportError
    assert vars(dataclasses) == before
    assert gc.isenabled()
