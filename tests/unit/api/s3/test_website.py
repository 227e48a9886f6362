"""A bucket as a static website."""

from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest
from yarl import URL

from tests.support.fakes.iam import OK, World, iam_world, policy

HOST = "one.web.example"
SITE = {
    "IndexDocument": {"Suffix": "index.html"},
    "ErrorDocument": {"Key": "www/oops.html"},
    "RoutingRules": [
        {
            "Condition": {"KeyPrefixEquals": "old/"},
            "Redirect": {"ReplaceKeyPrefixWith": "www/", "HttpRedirectCode": "302"},
        },
        {
            "Condition": {"KeyPrefixEquals": "img/", "HttpErrorCodeReturnedEquals": "403"},
            "Redirect": {"HostName": "cdn.example", "Protocol": "https"},
        },
        {"Condition": {"KeyPrefixEquals": "app/"}, "Redirect": {"ReplaceKeyPrefixWith": "#!/"}},
        {"Condition": {"KeyPrefixEquals": "small/"}, "Redirect": {"ReplaceKeyPrefixWith": "resize?key="}},
        {"Condition": {"KeyPrefixEquals": "sale"}, "Redirect": {"ReplaceKeyWith": "ü 5%?a=%20#top"}},
    ],
}


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    """The keys below www/ of the bucket one are public."""
    async with iam_world(tmp_path, website_domain="web.example", domains=("example",)) as made:
        owner = await made.key("owner")
        await owner.call("delete_public_access_block", Bucket="one")
        await owner.call(
            "put_bucket_policy", Bucket="one", Policy=policy(("Allow", "GetObject", "one/www/*"), Principal="*")
        )
        await owner.call("put_bucket_website", Bucket="one", WebsiteConfiguration=SITE)
        for key in ("www/index.html", "www/oops.html"):
            await owner.call("put_object", Bucket="one", Key=key, Body=key.encode(), ContentType="text/html")
        await owner.call("put_object", Bucket="one", Key="www/moved", WebsiteRedirectLocation="/www/")
        yield made


async def visit(world: World, path: str, method: str = "GET", **headers: str) -> tuple[int, str]:
    """Returns the status, with the location or else the content."""
    url, sent = URL(world.url + path, encoded=True), {"Host": HOST, **headers}
    async with aiohttp.request(method, url, headers=sent, allow_redirects=False) as answer:
        return answer.status, answer.headers.get("Location") or await answer.text()


async def test_index_error_page_and_redirects(world: World) -> None:
    wanted = {
        "/www/": (200, "www/index.html"),
        "/www/?acl&versionId=1&response-content-type=x": (200, "www/index.html"),
        "/www": (302, "/www/"),
        "/www?x=1": (302, "/www/?x=1"),
        "/app/users/7?x=1": (301, f"http://{HOST}/?x=1#!/users/7"),
        "/small/a%26b%23%3F%2520?x=1": (301, f"http://{HOST}/resize?key=a%26b%23%3F%2520&x=1"),
        "/sale": (301, f"http://{HOST}/%C3%BC%205%25?a=%20#top"),
        "/www/moved": (301, "/www/"),
        "/www/absent": (403, "www/oops.html"),
        "/a/k": (403, "www/oops.html"),
        "/old/a%20b?x=1": (302, f"http://{HOST}/www/a%20b?x=1"),
        "/img/cat.png": (301, "https://cdn.example/img/cat.png"),
    }
    assert {path: await visit(world, path) for path in wanted} == wanted
    assert await visit(world, "/www/", "HEAD") == (200, "")
    assert await visit(world, "/www/", Range="bytes=4-8") == (206, "index")
    assert any(one.key == "www/index.html" and one.effect == "read" for one in world.seen)


async def test_website_neither_writes_nor_takes_credentials(world: World) -> None:
    link = URL(
        (await world.key("owner")).of("s3").generate_presigned_url("get_object", {"Bucket": "one", "Key": "a/k"})
    )
    assert (await visit(world, f"/a/k?{link.raw_query_string}"))[1] == "www/oops.html"
    assert [(await visit(world, "/www/index.html", method))[0] for method in ("PUT", "DELETE", "POST")] == [405] * 3


async def test_bucket_without_a_configuration_gets_a_page_that_escapes_names(world: World) -> None:
    status, page = await visit(world, "/", Host="two.web.example")
    assert (status, "NoSuchWebsiteConfiguration" in page) == (404, True)
    assert "<script>" not in (await visit(world, "/", Host="<script>.web.example"))[1]


async def test_all_requests_can_be_redirected_and_bad_configurations_change_nothing(world: World) -> None:
    owner = await world.key("owner")
    everything = {"RedirectAllRequestsTo": {"HostName": "new.example", "Protocol": "https"}}
    assert await owner.code("put_bucket_website", Bucket="one", WebsiteConfiguration=everything) == OK
    bad = (
        {},
        SITE | everything,
        {"IndexDocument": {"Suffix": "a/b"}},
        {"RedirectAllRequestsTo": {"HostName": "a\r\nb: c"}},
    )
    assert {await owner.code("put_bucket_website", Bucket="one", WebsiteConfiguration=one) for one in bad} == {
        "InvalidArgument"
    }
    assert await visit(world, "/a/k") == (301, "https://new.example/a/k")
    await owner.call("delete_bucket_website", Bucket="one")
    assert (await visit(world, "/a/k"))[0] == 404


async def test_redirects_are_ascii(world: World) -> None:
    await (await world.key("owner")).call("put_object", Bucket="one", Key="www/r", WebsiteRedirectLocation="/a b")
    assert await visit(world, "/www/r") == (301, "/a%20b")
    assert (await visit(world, "/old/x", Host=f"{HOST}:é"))[0] == 400
