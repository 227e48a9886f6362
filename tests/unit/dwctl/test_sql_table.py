"""dwctl sql table."""

from collections.abc import Callable

from dwd.pb.admin.v1 import sql_views_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
TABLE = ("sql", "table")
SALES = pb.SqlView(name="sales", pattern="lake/[ab]/*", format="csv", created_by="operator/ann", created_unix_ms=1)


def test_create_sends_its_options_and_names_the_next_step(dwctl: Dwctl, node: Node) -> None:
    node.answers["CreateView"] = SALES
    ran = dwctl(*TABLE, "create", "sales", SALES.pattern, "--format", "csv", "--comment", "c", "--replace")
    assert ran.out == 'created view sales of lake/[ab]/*\nnext: dwctl sql "select * from sales limit 10"\n'
    ((_, request),) = node.asked
    assert request == pb.CreateViewRequest(name="sales", pattern=SALES.pattern, format="csv", comment="c", replace=True)


def test_list_and_show_say_what_to_do_when_there_is_nothing_to_show(dwctl: Dwctl, node: Node) -> None:
    node.answers = {"ListViews": pb.ListViewsReply(), "GetView": SALES}
    assert "dwctl sql table create" in dwctl(*TABLE, "list").err
    assert 'dwctl sql "describe sales"' in dwctl(*TABLE, "show", "sales").err


def test_drop_asks_first(dwctl: Dwctl, node: Node) -> None:
    node.answers["DropView"] = pb.DropViewReply()
    assert (dwctl(*TABLE, "drop", "sales").code != 0, node.changed) == (True, [])
    assert (dwctl(*TABLE, "drop", "sales", "--yes").code, node.changed) == (0, ["DropView"])


def test_create_sends_options_in_both_spellings(dwctl: Dwctl, node: Node) -> None:
    node.answers["CreateView"] = SALES
    dwctl(*TABLE, "create", "sales", SALES.pattern, "--option", "delim=>", "--option", "nullstr => 'a=b'")
    assert dict(node.asked[0][1].options) == {"delim": ">", "nullstr": "'a=b'"}
