"""Runs `make ageing` in the campaign, and shows that its client and its table can fail."""

import faulthandler
import subprocess
import sys
from collections import Counter
from dataclasses import replace
from io import BytesIO
from types import SimpleNamespace

import pytest

from tests.ageing.client import Client, WrongAnswer
from tests.ageing.footprint import Footprint
from tests.ageing.run import find_missing
from tests.ageing.scenario import print_figures
from tests.power_loss.ledger import Content
from tests.support.sampling import by_form

SIZE, GROWN = Counter(part=100), Counter(part=121)
YOUNG = Footprint(ideal_bytes=100, device_bytes=125, memory=SIZE, metadata_files=SIZE, tables=SIZE, idle_calls=SIZE)
RUN_SECONDS_MAX, CLEANUP_SECONDS_MAX = 70 * 60, 10 * 60
KEY, CONTENT = "object-000000", Content(seed=1, size=10)


@pytest.mark.campaign
@pytest.mark.parametrize("nodes", ["1", "4"])
def test_store_survives_400_days_with_every_accident(nodes: str) -> None:
    if missing := find_missing():
        pytest.skip(f"this needs {', '.join(missing)}")
    # A healthy run can outlast the campaign's limit for one test. This replaces that limit.
    faulthandler.dump_traceback_later(RUN_SECONDS_MAX + CLEANUP_SECONDS_MAX, exit=True, file=sys.__stderr__)
    options = by_form(short=("--days", "0", "--only", "power-cut", "dead-disk"), long=())
    with subprocess.Popen([sys.executable, "-m", "tests.ageing.run", "--nodes", nodes, *options]) as run:
        try:
            assert run.wait(RUN_SECONDS_MAX) == 0
        finally:
            run.terminate()  # not a kill, because the run has to thaw its frozen disks


@pytest.mark.parametrize(
    "growth",
    [{}, {"device_bytes": 126}, {"memory": GROWN}, {"metadata_files": GROWN}, {"tables": GROWN}, {"idle_calls": GROWN}],
)
def test_run_fails_when_a_figure_misses_its_aim(growth: dict) -> None:
    assert print_figures(YOUNG, replace(YOUNG, **growth), 400) == (not growth)


@pytest.mark.parametrize("damaged", [{}, {KEY: bytes(10)}, {KEY: CONTENT.bytes(), "deleted": b""}])
def test_client_fails_when_an_object_is_lost_changed_or_back(damaged: dict[str, bytes], monkeypatch) -> None:
    monkeypatch.setattr("tests.ageing.client.SLOT_BYTES", (10,))
    objects = {KEY: CONTENT.bytes()}
    s3 = SimpleNamespace(
        exceptions=SimpleNamespace(NoSuchKey=KeyError),
        get_object=lambda **target: {"Body": BytesIO(objects[target["Key"]])},
        list_objects_v2=lambda **_: {"Contents": [{"Key": key, "Size": len(body)} for key, body in objects.items()]},
    )
    client = Client(lambda: [s3], seed=1)
    client.ledger.begin(KEY, CONTENT)
    client.ledger.acknowledge(KEY)
    assert client.check_all() == CONTENT.size
    objects = damaged
    with pytest.raises(WrongAnswer):
        client.check_all()
