"""What dwctl backup prints."""

from collections.abc import Callable

from dwd.pb.admin.v1 import repositories_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran


def test_listed_time_is_not_before_the_backup(node: Node, dwctl: Callable[..., Ran]) -> None:
    node.answers["ListBackups"] = reply = pb.ListBackupsReply()
    reply.backups.add(backup="b1", cut_unix_ms=1_798_179_862_017)
    assert "2026-12-25T06:24:22.017Z" in dwctl("backup", "list", "vault").out
    assert "2026-12-25T06:24:22.017Z" in dwctl("backup", "show", "vault", "b1").out
