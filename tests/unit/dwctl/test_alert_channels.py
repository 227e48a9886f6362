"""dwctl alert channels, and dwctl alert test."""

import io
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from dwd.pb.admin.v1 import alert_channels_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
URL = "https://hooks.example.com/SECRET"
CHAT = pb.AlertChannel(
    name="chat", kind="slack", endpoint="https://h", severities=["critical"], matchers=["node=n1"], reports=True
)


def test_add_reads_secrets_from_a_file_and_from_standard_input(
    dwctl: Dwctl, node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (file := tmp_path / "key").write_text("SECRET KEY\n")
    monkeypatch.setattr(sys, "stdin", io.StringIO(f"{URL}\n" * 2))
    node.answers["AddAlertChannel"] = CHAT
    words = ("alert", "channels", "add", "chat", "webhook", "--url-file", "-", "--secret-file", str(file))
    ran = dwctl(*words, "--severity", "warning,critical", "--priority", "info=P4")
    request = node.asked[0][1]
    assert (request.secret, request.secret_url, request.severities) == ("SECRET KEY", URL, ["warning", "critical"])
    assert request.opsgenie.priorities == {"info": "P4"}
    assert "sends critical alerts with node=n1, and reports to https://h\nnext: dwctl alert test chat" in ran.out


@pytest.mark.parametrize("option", ["--url-file", "--secret-file", "--endpoint"])
def test_secret_in_the_wrong_place_is_not_repeated(dwctl: Dwctl, node: Node, option: str) -> None:
    ran = dwctl("alert", "channels", "add", "chat", "slack", option, f"{URL}?sig=1")
    assert (ran.code != 0, node.asked) == (True, [])
    assert "SECRET" not in ran.out + ran.err


def test_list_and_show_say_what_a_channel_takes(dwctl: Dwctl, node: Node) -> None:
    node.answers = {"ListAlertChannels": pb.ListAlertChannelsReply(channels=[CHAT]), "GetAlertChannel": CHAT}
    for words in (("list",), ("show", "chat")):
        assert "critical alerts with node=n1, and reports" in dwctl("alert", "channels", *words).out


def test_remove_asks_first(dwctl: Dwctl, node: Node) -> None:
    node.answers["RemoveAlertChannel"] = pb.RemoveAlertChannelReply()
    assert (dwctl("alert", "channels", "remove", "chat").code, node.changed) == (4, [])
    assert (dwctl("alert", "channels", "remove", "chat", "--yes").code, node.changed) == (0, ["RemoveAlertChannel"])


def test_test_fails_when_a_channel_does_and_tries_all_only_when_told(dwctl: Dwctl, node: Node) -> None:
    results = [
        pb.AlertChannelTest(channel="a", outcome="delivered"),
        pb.AlertChannelTest(channel="b", outcome="refused", reason="it answered 401", hint="give it a key"),
    ]
    node.answers["TestAlertChannels"] = pb.TestAlertChannelsReply(results=results, node="n1")
    assert (dwctl("alert", "test").code, node.asked) == (2, [])
    ran = dwctl("alert", "test", "--all")
    assert (ran.code, "it answered 401" in ran.out, "b: give it a key" in ran.err) == (1, True, True)
