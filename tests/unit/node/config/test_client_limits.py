"""The default limits on clients follow memory and descriptors."""

import pytest

from dwd.api.s3.document_buffers import DOCUMENTS
from dwd.base.units import GIB, MIB
from dwd.node.config.descriptors import compute_fd_budget
from dwd.node.config.settings import Settings
from dwd.node.objects import limit_upload_memory
from dwd.node.serving.gateway_options import gateway_options
from dwd.objects.upload_budgets import DEFAULT_PARTIAL_BYTES, PARTIAL_BLOCKS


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
    options = gateway_options(settings, compute_fd_budget(settings, 65_536).s3, None, among=max(1, workers))
    gate = options.gate
    assert (gate.connections, gate.per_address, gate.transfers, options.requests_max) == expected


def test_defaults_grow_only_into_spare_descriptors(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.runtime.resources.memory_bytes", lambda: 64 * GIB)
    budget = compute_fd_budget(Settings(), 12_000)
    assert (budget.is_too_low, budget.grpc) == (False, 2_048)
    assert 11_998 <= budget.store + budget.s3 + budget.grpc + budget.admin + budget.sql <= 12_000


def test_upload_memory_follows_the_settings() -> None:
    limits = {"slow_upload_bytes_total": GIB, "fast_upload_bytes_total": "20MiB", "document_bytes_total": "30MiB"}
    settings = Settings.model_validate({"limits": limits})
    assert gateway_options(settings, 100, None).filling_bytes_max == 20 * MIB
    try:
        limit_upload_memory(settings)
        assert (PARTIAL_BLOCKS.free + PARTIAL_BLOCKS.used, DOCUMENTS.limit) == (GIB, 30 * MIB)
    finally:
        limit_upload_memory(Settings.model_validate({}))
    assert (PARTIAL_BLOCKS.limit, DOCUMENTS.limit) == (DEFAULT_PARTIAL_BYTES, 64 * MIB)
