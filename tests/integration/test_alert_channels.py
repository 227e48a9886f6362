"""The channels of alerts through real daemons and dwctl."""

import tarfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.daemons.harness import Cluster, until
from tests.support.fakes.mail_server import MailServer
from tests.support.fakes.vendors import Discord, Hook, OpsGenie, PagerDuty, Slack, Teams
from tests.support.s3.certificate import self_signed


def outcomes(cluster: Cluster, *words: str) -> dict[str, str]:
    return {one["channel"]: one["outcome"] for one in cluster.dwctl("alert", "test", *words).json["results"]}


def test_channel_is_added_tested_and_removed(cluster: Cluster, tmp_path: Path) -> None:
    with PagerDuty() as pager, ExitStack() as afterwards:
        # It takes no severity, so that the alerts of the shared cluster stay out of it.
        adding = ("alert", "channels", "add", "trial", *pager.arguments(tmp_path), "--severity", "none")
        assert pager.key not in cluster.dwctl(*adding, "--dry-run").good().out
        cluster.dwctl(*adding).good()
        afterwards.callback(lambda: cluster.dwctl("alert", "channels", "remove", "trial", "--yes").good())
        assert cluster.dwctl(*adding).json["error"]["code"] == "alert.channel_exists"
        assert outcomes(cluster, "trial", "--severity", "critical") == {"trial": "delivered"}
        assert [(one.severity, one.state) for one in pager.incidents] == [("critical", "resolved")]
        pager.revoke()
        assert outcomes(cluster, "trial") == {"trial": "refused"}
    assert cluster.dwctl("alert", "channels", "show", "trial").json["error"]["code"] == "alert.no_such_channel"


@pytest.mark.campaign
def test_every_kind_outlives_a_rotation_and_a_restart_and_no_secret_shows(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster, tls = make_cluster(1), self_signed(tmp_path)
    (mail_directory := tmp_path / "mail").mkdir()
    with ExitStack() as stack:
        vendors = [stack.enter_context(kind(tls)) for kind in (PagerDuty, Slack, Teams, Discord, Hook)]
        genie, mail = stack.enter_context(OpsGenie(tls)), stack.enter_context(MailServer(mail_directory))
        channels = {one.kind: one.arguments(tmp_path) for one in vendors}
        channels |= {"genie": [*genie.arguments(tmp_path), "--heartbeat", "lab"], "mail": mail.arguments(tmp_path)}
        for name, arguments in channels.items():
            until("the channel", lambda: cluster.dwctl("alert", "channels", "add", name, *arguments).code == 0)  # noqa: B023
        cluster.dwctl("keyring", "rotate", "--yes", "--wait").good()
        cluster.act("stop", "n1")
        cluster.act("start", "n1")
        cluster.wait_healthy()
        assert outcomes(cluster, "--all") == dict.fromkeys(channels, "delivered")
        until("a heartbeat", lambda: genie.pings, seconds=90)
        for vendor in (*vendors, genie):
            vendor.revoke()
        refusals = cluster.dwctl("alert", "test", "--all").out
    cluster.dwctl("debug", "bundle", str(tmp_path / "bundle.tar.gz")).good()
    with tarfile.open(tmp_path / "bundle.tar.gz") as bundle:
        seen = [file.read() for member in bundle if (file := bundle.extractfile(member))]
    seen += [path.read_bytes() for path in cluster.data("n1").rglob("*") if path.is_file()]
    shown = [cluster.dwctl(*words).good().out for words in (("alert", "channels", "list"), ("events",))]
    seen += [text.encode() for text in (refusals, cluster.log("n1"), *shown)]
    for secret in filter(None, [mail.key, genie.key, *(text for one in vendors for text in (one.key, one.path[-14:]))]):
        assert not any(secret.encode() in content for content in seen), secret
