"""A start imports nothing heavy that it does not need, and leaves the interpreter as it found it."""

import dataclasses
import gc
import subprocess
import sys

import pytest

from dwd.node.features import FEATURES
from dwd.runtime.importing import speed_up_imports

HEAVY = ("reportlab", "celpy", "lark", "opentelemetry.sdk.trace", "opentelemetry.exporter.otlp")


@pytest.mark.slow
def test_start_of_each_feature_and_no_heavy_library_is_loaded_before_a_daemon_stands_by() -> None:
    code = (
        "import sys; sys.argv = ['dwd', 'run', '--standby', '--config', '/no/such/file']\n"
        "from dwd.node.cli import main\n"
        "try:\n    main()\nexcept SystemExit:\n    print(*sys.modules)\n"
    )
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert {"dwd.node.daemon", *(one.start.partition(":")[0] for one in FEATURES if one.start)} <= set(loaded)
    assert not set(HEAVY) & set(loaded)


def test_standard_library_is_not_patched_when_a_daemon_imports() -> None:
    before = dict(vars(dataclasses))
    with speed_up_imports():
        assert vars(dataclasses) == before


def test_collector_has_its_thresholds_again_when_an_import_fails() -> None:
    before = gc.get_threshold()
    with pytest.raises(ImportError), speed_up_imports():
        raise ImportError
    assert gc.get_threshold() == before
