"""Temporary credentials renew themselves, and are fetched only where the operator asks. All servers are on loopback."""

import json
import os
from datetime import UTC, datetime, timedelta

import pytest
from aiohttp import web

from dwd.base.errors import Unavailable
from dwd.objects.s3client.credentials import LOOK_SECONDS, HostCredentials
from tests.support.fakes.manual_clock import ManualClock

ROLE = "arn:aws:iam::000000000000:role/any"


@pytest.fixture
async def issuer(monkeypatch, tmp_path):
    """Plays STS and the metadata services. Its keys last five minutes, so botocore renews them at each look."""
    asked = []

    async def answer(request):
        asked.append(request.path)
        if not request.path.endswith(("/any", "/pod")) and request.method != "POST":
            return web.Response(text="any")
        expiry = (datetime.now(UTC) + timedelta(minutes=5)).strftime("%Y-%m-%dT%H:%M:%SZ")  # noqa: TID251 - botocore's clock
        keys = {"AccessKeyId": f"KEY{len(asked)}", "SecretAccessKey": "secret", "Expiration": expiry}
        if request.method == "GET":
            return web.Response(text=json.dumps(keys | {"Token": "token"}))
        action = (await request.post())["Action"]
        fields = "".join(f"<{name}>{value}</{name}>" for name, value in (keys | {"SessionToken": "token"}).items())
        return web.Response(text=f"<R><{action}Result><Credentials>{fields}</Credentials></{action}Result></R>")

    application = web.Application()
    application.router.add_route("*", "/{path:.*}", answer)
    runner = web.AppRunner(application, access_log=None)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    files = {name: str(tmp_path / "config") for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE")}
    files["AWS_SHARED_CREDENTIALS_FILE"] += ".missing"
    for name, value in {"AWS_ENDPOINT_URL": url, "AWS_EC2_METADATA_SERVICE_ENDPOINT": url, **files}.items():
        monkeypatch.setenv(name, value)
    (tmp_path / "token").write_text("identity")
    (tmp_path / "config").write_text(
        f"[profile base]\naws_access_key_id = BASE\naws_secret_access_key = secret\n"
        f"[profile assumed]\nrole_arn = {ROLE}\nsource_profile = base\n"
        f"[profile broken]\nrole_arn = {ROLE}\n[profile unfinished]\nsso_start_url = {url}\n"
    )
    yield url, asked
    await runner.cleanup()


@pytest.mark.parametrize("origin", ["profile", "web identity", "pod", "instance"])
async def test_keys_are_kept_for_a_while_and_then_renewed(issuer, monkeypatch, tmp_path, origin) -> None:
    url, asked = issuer
    variables = {
        "web identity": {"AWS_ROLE_ARN": ROLE, "AWS_WEB_IDENTITY_TOKEN_FILE": str(tmp_path / "token")},
        "pod": {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{url}/pod"},
    }
    for name, value in variables.get(origin, {}).items():
        monkeypatch.setenv(name, value)
    clock = ManualClock()
    credentials = HostCredentials(clock, "assumed") if origin == "profile" else HostCredentials(clock, uses_role=True)
    first = await credentials.keys()
    assert (first.session_token, await credentials.keys()) == ("token", first)
    assert any("meta-data" in path for path in asked) == (origin == "instance")
    assert await credentials.renew(first)
    if origin != "instance":  # botocore extends the life of such keys, in case the service is down
        second = await credentials.keys()
        clock.advance(LOOK_SECONDS + 1)
        assert await credentials.keys() != second


@pytest.mark.parametrize("profile", ["broken", "unfinished"])
async def test_profile_never_falls_back_to_the_metadata_service(issuer, profile) -> None:
    with pytest.raises(Unavailable, match=profile):
        await HostCredentials(ManualClock(), profile).keys()
    assert issuer[1] == []
