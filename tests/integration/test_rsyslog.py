"""The audit trail, as a real rsyslog with its default limits stores it."""

import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from dwd.features.audit.siem.core.sinks import Receipt, Sink, SinkKind
from dwd.features.audit.siem.delivery import deliver, with_message_size
from tests.support.fakes.audit_nodes import act
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.fakes.waiting import until
from tests.support.s3.certificate import self_signed

pytestmark = pytest.mark.campaign
RSYSLOGD = shutil.which("rsyslogd") or shutil.which("/usr/sbin/rsyslogd")
DRIVERS = {"gtls": "rsyslog-gnutls", "ossl": "rsyslog-openssl"}
CONFIG = """
global(workDirectory="{root}" defaultNetstreamDriverCAFile="{certificate}"
       defaultNetstreamDriverCertFile="{certificate}" defaultNetstreamDriverKeyFile="{key}")
module(load="imtcp" streamDriver.name="{driver}" streamDriver.mode="1" streamDriver.authMode="x509/certvalid")
template(name="fields" type="string" string="%hostname% %app-name% %msg%\\n")
ruleset(name="trail") {{ action(type="omfile" file="{root}/log" template="fields") }}
input(type="imtcp" address="127.0.0.1" port="0" listenPortFileName="{root}/port" ruleset="trail")
"""


@pytest.fixture(params=DRIVERS)
def tls(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[Path, Path]]:
    """Runs rsyslog, and yields the certificate and the key that both sides use."""
    driver = request.param
    patterns = (f"{folder}/rsyslog/lmnsd_{driver}.so" for folder in ("lib*", "lib/*"))
    if not RSYSLOGD or not any(any(Path("/usr").glob(one)) for one in patterns):
        pytest.skip(f"the packages rsyslog and {DRIVERS[driver]} are needed")
    certificate, key = self_signed(tmp_path)
    (tmp_path / "conf").write_text(CONFIG.format(root=tmp_path, certificate=certificate, key=key, driver=driver))
    for name in ("port", "log"):
        (tmp_path / name).touch()
    with subprocess.Popen([RSYSLOGD, "-n", "-f", tmp_path / "conf", "-i", tmp_path / "pid"]) as process:
        try:
            yield certificate, key
        finally:
            process.kill()


@pytest.mark.parametrize("kind", [SinkKind.SYSLOG, SinkKind.CEF])
async def test_each_record_is_one_whole_message(tls: tuple[Path, Path], tmp_path: Path, kind: SinkKind) -> None:
    trail, port, log = MemoryAuditLog(), tmp_path / "port", tmp_path / "log"
    trail.note(act(1, target='ü\n"k'))
    trail.note(act(2, user="user/ann", after="policy " * 3_000))
    for number in range(3, 201):
        trail.note(act(number, detail="x" * (7_000 + 5 * number)))  # these pass the limit in small steps
    await until(port.read_text)
    endpoint = f"tls://127.0.0.1:{int(port.read_text())}"
    sink = Sink(name="soc", kind=kind, endpoint=endpoint, networks=("127.0.0.1",), authority=tls[0].read_bytes())
    sink = with_message_size(sink, None, is_given=False)
    assert (await deliver(sink, "", trail.records[:1], "stranger")).failure
    assert await deliver(sink, tls[0].read_text() + tls[1].read_text(), trail.records, "prod") == Receipt(taken=200)
    await until(lambda: log.read_bytes().count(b"\n") >= 200)
    texts = [line.removeprefix("prod dwd ") for line in log.read_text().splitlines()]
    assert all(one.hash.hex() in text for one, text in zip(trail.records, texts, strict=True))
    assert ("user/ann" in texts[1], "...[cut]" in texts[1]) == (True, True)
    if kind is SinkKind.CEF:
        assert ({text[:6] for text in texts}, "fname=ü" in texts[0]) == ({"CEF:0|"}, True)
    else:
        first, *_ = map(json.loads, texts)
        assert first["dwd"]["target"] == 'ü\n"k'
