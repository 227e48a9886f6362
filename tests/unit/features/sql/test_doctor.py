"""A node reports what its last SQL worker lacked."""

from types import SimpleNamespace
from typing import Any

import pytest

from dwd.features.diagnosis.core.machine import Machine, Process
from dwd.features.sql.core.frames import Protection
from dwd.features.sql.wiring import add_sandbox_facts

PROCESS = Process(descriptors_limit=1, descriptors_open=1, memory_limit=1, resident=1, swapped=0, cores=1)


@pytest.mark.parametrize(
    ("active", "missing"), [(frozenset(), ()), (frozenset(Protection) - {Protection.NO_FORKS}, ("no-forks",))]
)
def test_missing_protections_are_reported_when_a_worker_has_run(
    active: frozenset[Protection], missing: tuple[str, ...]
) -> None:
    context: Any = SimpleNamespace(get=lambda _: SimpleNamespace(protections=active))
    machine = Machine(node="n1", process=PROCESS, descriptors_needed=1)
    assert add_sandbox_facts(context, machine).missing_sql_protections == missing
