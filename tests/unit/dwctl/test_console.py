"""dwctl console: the link, as the browser will reach it."""

from collections.abc import Callable

from dwd.pb.admin.v1 import console_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
LINK = pb.SignInLink(origin="https://n1:7490", path="/ui/sign-in#code", seconds=120, role="auditor")


def test_link_stands_alone_on_the_first_line(dwctl: Dwctl, node: Node) -> None:
    node.answers["CreateLink"] = LINK
    assert dwctl("console").out.splitlines()[0] == "https://n1:7490/ui/sign-in#code"
    assert dwctl("console", "--via", "http://localhost:8490/").out.startswith("http://localhost:8490/ui/sign-in#code\n")
    assert "SSH tunnel" not in dwctl("console", "--via", "http://localhost:8490").out
    assert "SSH tunnel" in dwctl("console", "--via", "http://10.0.0.1:7490").out


def test_no_link_is_made_when_the_way_is_no_origin(dwctl: Dwctl, node: Node) -> None:
    assert dwctl("console", "--via", "localhost:8490/ui").code == 2
    assert node.asked == []
