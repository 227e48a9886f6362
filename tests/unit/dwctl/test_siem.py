"""dwctl security siem, and dwctl bucket set --audit."""

from collections.abc import Callable
from pathlib import Path

from dwd.pb.admin.v1 import settings_pb2
from dwd.pb.admin.v1 import siem_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
SIEM = ("security", "siem")


def test_add_reads_a_token_or_a_whole_certificate_from_a_file(dwctl: Dwctl, node: Node, tmp_path: Path) -> None:
    (file := tmp_path / "secret").write_text("FIRST\nSECOND\n")
    node.answers["AddSink"] = pb.Sink(name="soc", next_sequence=7, security_only=True)
    for kind in ("splunk", "cef"):
        ran = dwctl(*SIEM, "add", "soc", kind, "tls://h", "--secret-file", str(file), "--security-only")
        assert "security records, starting at record 7\nnext: dwctl security siem test soc" in ran.out
        assert "fill gaps" in " ".join((ran.out + ran.err).split())
    assert [request.secret for _, request in node.asked] == ["FIRST", "FIRST\nSECOND"]


def test_add_tells_no_message_size_from_no_limit(dwctl: Dwctl, node: Node) -> None:
    node.answers["AddSink"] = pb.Sink(name="soc", message_bytes_max=8_000)
    ran = dwctl(*SIEM, "add", "soc", "cef", "tls://h")
    assert "truncated to 8,000 bytes" in ran.out + ran.err
    dwctl(*SIEM, "add", "soc", "cef", "tls://h", "--max-message-bytes", "0")
    assert [request.HasField("message_bytes_max") for _, request in node.asked] == [False, True]


def test_secret_in_the_wrong_place_is_not_repeated(dwctl: Dwctl, node: Node) -> None:
    for words in (("https://ann:HUSH@h",), ("https://h", "--secret-file", "HUSH")):
        ran = dwctl(*SIEM, "add", "soc", "splunk", *words)
        assert (ran.code != 0, node.asked, "HUSH" in ran.out + ran.err) == (True, [], False)


def test_list_and_test_say_why_a_sink_fails(dwctl: Dwctl, node: Node) -> None:
    sinks = [pb.Sink(name="soc", behind=1_200, failure="it is busy", failing_since_unix_ms=1), pb.Sink(name="new")]
    node.answers = {"ListSinks": pb.ListSinksReply(sinks=sinks), "TestSink": pb.TestSinkReply(failure="it is busy")}
    listed, tried = dwctl(*SIEM, "list"), dwctl(*SIEM, "test", "soc")
    assert all(word in listed.out + listed.err for word in ("1,200", "failing", "unknown", "it is busy"))
    assert (tried.code, tried.out) == (1, "sink soc failed: it is busy\n")


def test_remove_asks_first(dwctl: Dwctl, node: Node) -> None:
    node.answers["RemoveSink"] = pb.RemoveSinkReply()
    assert (dwctl(*SIEM, "remove", "soc").code != 0, node.changed) == (True, [])
    assert (dwctl(*SIEM, "remove", "soc", "--yes").code, node.changed) == (0, ["RemoveSink"])


def test_audit_of_a_bucket_is_a_setting_and_is_set_by_itself(dwctl: Dwctl, node: Node) -> None:
    node.answers["PlanSettings"] = node.answers["ChangeSettings"] = settings_pb2.SettingsChange(changes=True)
    assert dwctl("bucket", "set", "phi", "--audit", "all", "--encryption", "on").code != 0
    assert dwctl("bucket", "set", "phi", "--audit", "all").code == 0
    (_, (_, request)) = node.asked
    assert list(request.wishes) == [settings_pb2.SettingWish(name="audit.objects", value="all", bucket="phi")]
