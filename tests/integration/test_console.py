"""The console of a real node, over HTTP. tests/console/test_in_chromium.py has what needs a browser."""

import pytest

from dwd.api.console.pages.table import all_pages
from tests.console.visitor import Visitor
from tests.support.daemons.harness import Cluster, until


@pytest.mark.slow
def test_link_of_dwctl_opens_every_page_of_the_menu(cluster: Cluster) -> None:
    link = cluster.dwctl("console").good().json
    assert link["role"] == "admin"
    visitor = Visitor.by_link(link["url"])
    for page in (one for one in all_pages() if one.section is not None):

        def is_whole(address: str = page.path) -> bool:
            seen = visitor.get(address)
            assert (seen.status, seen.failures) == (200, []), seen.text
            return True

        until(f"{page.path} shows all its parts", is_whole)
    shown = until("the map is drawn", lambda: (text := visitor.get("/ui/topology").text).count("If lost") and text)
    assert all(name in shown for name in cluster.names)


@pytest.mark.slow
def test_link_is_valid_on_the_node_that_was_chosen(cluster: Cluster) -> None:
    origins = set()
    for name in cluster.names:
        link = cluster.dwctl("console", "--node", name).good().json["url"]
        assert Visitor.by_link(link).get("/ui/jobs").status == 200
        origins.add(link.partition("/ui/")[0])
    assert len(origins) == len(cluster.names)
    assert cluster.dwctl("console", "--node", "absent").json["error"]["code"] == "console.node"


def test_auditor_only_looks_and_is_out_once_the_token_is_revoked(cluster: Cluster) -> None:
    origin = cluster.dwctl("console").good().json["url"].partition("/ui/")[0]
    token = cluster.dwctl("token", "create", "console-audit", "--role", "auditor").good().json
    probe, bearer = Visitor(origin), {"Authorization": f"Bearer {token['secret']}"}
    until("the node knows the token", lambda: probe.send("GET", "/api/v1/node", None, bearer).status == 200)
    visitor = Visitor(origin).sign_in(user="console-audit", key=token["secret"])
    assert "New silence" not in visitor.get("/ui/alerts").text
    refused = visitor.post("/ui/alerts", action="silence", matchers="rule=NodeDown", duration="1h", comment="no")
    assert (refused.status, refused.json["code"]) == (403, "access.role")
    cluster.dwctl("token", "revoke", token["id"], "--yes").good()
    until("the session has ended", lambda: visitor.get("/ui/alerts/rules").status == 303)
    assert all(token["secret"] not in cluster.log(name) for name in cluster.names)
