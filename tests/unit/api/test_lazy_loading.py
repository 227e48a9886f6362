"""The APIs load their code at the first request that needs it."""

import asyncio
import pkgutil
import re
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path
from unittest.mock import DEFAULT, Mock

import pytest

import dwd
from dwd.base.errors import Unavailable
from dwd.runtime import lazy
from tests.support.fakes.features import FakeContext
from tests.support.fakes.rest import rest


async def test_probes_load_nothing_and_a_failed_load_is_repeated() -> None:
    load = Mock(side_effect=[Unavailable("node.cannot_load", "unreadable"), DEFAULT], return_value=None)
    async with rest(on_load=lambda: load() or DEFAULT) as api:
        assert [(await api.call("GET", path)).status for path in ("/health/live", "/metrics")] == [200, 200]
        assert not load.called
        assert (await api.call("GET", "/api/v1/blobs")).json["code"] == "node.cannot_load"
        answers = await asyncio.gather(*(api.call("GET", "/api/v1/blobs") for _ in range(3)))
        assert ([one.status for one in answers], load.call_count) == ([200] * 3, 2)


async def test_validation_loads_every_module_that_declares_a_field(monkeypatch: pytest.MonkeyPatch) -> None:
    root, load = Path(dwd.__file__).parent, Mock(wraps=lazy.load)
    declaring = {
        ".".join(path.relative_to(root.parent).with_suffix("").parts)
        for path in root.rglob("*.py")
        if "validation.fields" in (text := path.read_text()) and re.search(r"(?m)^(\w+ = )?register_field\(", text)
    }
    monkeypatch.setattr(lazy, "load", load)
    await FakeContext().servicer("Validation")
    assert declaring
    assert declaring <= {call.args[0].partition(":")[0] for call in load.call_args_list}


@pytest.mark.slow
def test_every_reference_by_string_resolves() -> None:
    """Neither mypy nor an editor follows these, so a move or a rename would break them unnoticed."""
    root = Path(dwd.__file__).parents[1]
    paths = (path for folder in ("dwd", "dwctl", "examples", "perf", "tools") for path in (root / folder).rglob("*.py"))
    pattern = re.compile(r'"(dw(?:d|ctl)(?:\.\w+)+:\w+)"|"-m", "((?:dwd|dwctl|perf)[\w.]*)"')
    matches = {match for path in paths for match in pattern.findall(path.read_text())}
    assert len(matches) > 50
    for reference, program in sorted(matches):
        if reference:
            pkgutil.resolve_name(reference)
        else:
            assert find_spec(program), program


@pytest.mark.slow
def test_listener_and_status_import_no_other_endpoints() -> None:
    code = "import sys, dwd.node.serving.console, dwd.api.rest.probes, dwd.api.admin.rpc.status; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", code], text=True, timeout=120)
    late = r"rest\.(?:blobs|rpc|core\.models|core\.openapi)|pb\.comments|console\.(?:site|rpc)|admin\.rpc\.servicer"
    assert re.findall(late, modules) == []


def test_daemon_starts_without_rich_and_can_import_it_later() -> None:
    code = (
        "import sys, dwd.runtime.importing as importing\n"
        "with importing.speed_up_imports(): import structlog\n"
        "print('rich' in sys.modules)\n"
        "import rich.cells"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True, timeout=120) == "False\n"
