"""Each feature reaches a server that only a real proxy can find, and that has a private CA."""

import socket
from dataclasses import replace
from types import SimpleNamespace

import pytest

from dwd.features.alerting.channels import sender
from dwd.features.alerting.channels.core.notification import Delivered
from dwd.features.audit.retention.anchors.timestamp import TimestampAnchor
from dwd.features.audit.siem import delivery
from dwd.features.audit.siem.core.sinks import Receipt, Sink, SinkKind, validate_sink
from dwd.net.http import egress, egress_config
from dwd.net.http.tls import client_context
from dwd.node.config.egress import Egress
from dwd.objects.iam.oidc import call_provider
from dwd.objects.notifications.webhook import HttpPoster, Webhook
from tests.support.fakes.audit_nodes import act
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.fakes.proxy import rename, run_tinyproxy
from tests.support.fakes.sinks import Elastic, Splunk
from tests.support.fakes.timestamp_authority import timestamp_authority
from tests.support.fakes.vendors import Fault, Hook, OpsGenie, PagerDuty, Slack, Vendor
from tests.unit.features.alerting.channels.samples import DOWN, channel_to


class Receiver(Vendor):
    def answer(self, _call):
        return 200, '{"ok": true}'


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    async def find_nothing(*_):
        raise socket.gaierror(socket.EAI_NONAME, "unknown")

    with run_tinyproxy(tmp_path_factory.mktemp("proxy")) as running, pytest.MonkeyPatch.context() as patch:
        section = Egress(proxy=running.url, proxy_credentials_file=running.credentials, ca_file=running.tls[0])
        patch.setattr(egress_config, "_configured", section.load())
        patch.setattr(egress, "_look_up", find_nothing)
        client_context.cache_clear()
        yield running
    client_context.cache_clear()


@pytest.mark.parametrize("kind", [PagerDuty, OpsGenie, Slack, Hook])
async def test_alert_is_delivered_and_no_redirect_is_followed(proxy, kind):
    with kind(proxy.tls) as vendor:
        channel, secrets = channel_to(vendor, endpoint=rename(vendor.endpoint))
        secrets = replace(secrets, url=rename(vendor.url))
        vendor.fail(Fault.REDIRECT)
        assert await sender.deliver(channel, secrets, DOWN, clock=ManualClock()) != Delivered()
        assert await sender.deliver(channel, secrets, DOWN, clock=ManualClock()) == Delivered()
    assert len(vendor.calls) == 2


@pytest.mark.parametrize(("kind", "server"), [(SinkKind.SPLUNK, Splunk), (SinkKind.ELASTIC, Elastic)])
async def test_siem_takes_an_event(proxy, kind, server):
    log = MemoryAuditLog()
    log.note(act(1))
    with server(proxy.tls) as vendor:
        sink = validate_sink(Sink(name="soc", kind=kind, endpoint=rename(vendor.endpoint)), vendor.key)
        assert await delivery.deliver(sink, vendor.key, log.records, "prod") == Receipt(taken=1)


@pytest.mark.parametrize("has_tls", [False, True])
async def test_webhook_gets_its_token_and_answers(proxy, has_tls):
    with Receiver(proxy.tls if has_tls else None) as server:
        webhook = Webhook(name="hook", url=rename(server.endpoint), secret="token", as_minio=True)
        assert await HttpPoster().ask(webhook, b"{}", bytes_max=100) == b'{"ok": true}'
    assert server.calls[0].headers["authorization"] == "Bearer token"


async def test_oidc_provider_answers(proxy):
    with Receiver(proxy.tls) as server:
        answer = await call_provider(SimpleNamespace(authority=""), rename(server.endpoint), b"code=1")
    assert answer == (200, {"ok": True})


@pytest.mark.usefixtures("proxy")
async def test_timestamp_authority_answers(tmp_path):
    with timestamp_authority(tmp_path / "tsa") as authority:
        anchor = TimestampAnchor(url=rename(authority.url), authority=b"", folder="", archive=None)
        assert await anchor._post(authority.openssl("ts -query -data conf -sha256")) == authority.last != b""


@pytest.mark.parametrize("is_automatic", [False, True])
async def test_port_of_a_siem_is_probed_through_the_proxy(proxy, monkeypatch, is_automatic):
    monkeypatch.setattr(egress_config, "_configured", replace(egress_config._configured, is_automatic=is_automatic))
    with Splunk(proxy.tls) as vendor:
        sink = Sink(name="soc", kind=SinkKind.SPLUNK, endpoint=rename(vendor.endpoint))
        assert await delivery._is_port_open(sink)
    assert not await delivery._is_port_open(sink)
