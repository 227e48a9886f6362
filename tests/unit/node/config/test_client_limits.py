"""The default limits on clients follow memory and descriptors."""

from __future__ import annotations

import pytest

from dwd.base.units import GIB, MIB
from dwd.node.config.descriptors import fd_budget
from dwd.node.config.settings import Settings
from dwd.node.serving.gateway_options import gateway_options


@pytest.mark.parametrize(
    ("memory", "workers", "limits", "expected"),
    [
        (256 * MIB, 0, {}, (1_024, 896, 256, 512)),
        (4 * GIB, 0, {}, (8_192, 7_168, 4_096, 512)),
        (64 * GIB, 0, {}, (8_192, 7_168, 6_144, 512)),
        (64 * GIB, 2, {}, (8_192, 7_168, 3_072, 256)),
        (4 * GIB, 16, {}, (1_024, 896, 256, 128)),
        (4 * GIB, 2, {"s3_connections_max": 64}, (32, 28, 24, 256)),
        (4 * GIB, 2, {"connections_per_address_max": 16, "transfers_max": 10}, (4_096, 8, 5, 256)),
    ],
)
def test_limits_of_one_process(
    monkeypatch: pytest.MonkeyPatch, memory: int, workers: int, limits: dict[str, int], expected: tuple[int, ...]
) -> None:
    monkeypatch.setattr("dwd.runtime.resources.memory_bytes", lambda: memory)
    settings = Settings.model_validate({"gateway": {"workers": workers}, "limits": limits})
    options = gateway_options(settings, fd_budget(settings, 65_536).s3, None, among=max(1, workers))
    gate = options.gate
    assert (gate.connections, gate.per_address, gate.transfers, options.requests_max) == expected


def test_defaults_grow_only_into_spare_descriptors(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.runtime.resources.memory_bytes", lambda: 64 * GIB)
    budget = fd_budget(Settings(), 12_000)
    assert (budget.short, budget.grpc) == (False, 2_048)
    assert 11_998 <= budget.store + budget.s3 + budget.grpc + budget.admin + budget.sql <= 12_000
