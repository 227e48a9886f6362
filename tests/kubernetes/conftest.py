"""One control plane for all tests of this folder, with six machines in three zones."""

from collections.abc import Iterator

import pytest

from tests.kubernetes.control_plane import ControlPlane, control_plane

ZONES = ("west", "west", "east", "east", "north", "north")


@pytest.fixture(scope="session")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    with control_plane(tmp_path_factory.mktemp("kubernetes")) as made:
        for number, zone in enumerate(ZONES):
            name = f"machine-{number}"
            labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
            status = {"capacity": {"cpu": "1000", "memory": "2Ti", "pods": "200"}}
            made.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": status})
        yield made
