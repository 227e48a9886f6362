"""Secrets of every kind that dwd makes or is given are taken out of text, and the rest stays."""

import json

import pytest

from dwd.base.redaction import redact_text
from tests.support.fakes.secrets import planted_secrets

PLANTED = planted_secrets()


@pytest.mark.parametrize("kind", PLANTED)
@pytest.mark.parametrize("depth", [0, 1], ids=["as text", "inside JSON"])
def test_secret_is_gone_when_text_is_redacted(kind: str, depth: int) -> None:
    text, secret = PLANTED[kind]
    text = f"before\n{text}, after"
    redacted, count = redact_text(json.dumps({"error": text}) if depth else text)
    assert secret not in redacted
    assert count >= 1
    assert (json.loads(redacted)["error"] if depth else redacted).startswith("before\n")
    assert "after" in redacted


@pytest.mark.parametrize(
    "text",
    [
        '{"token_id": "dwt_abcdefghijklmnop", "access_key": "DWAKABCDEFGHIJKLMNOP", "secret": ""}',
        '{"tokens": [], "hash": "0123456789abcdef0123456789abcdef01234567"}',
        "http://10.0.0.1:7480/photos/ann@example.org?versionId=7",
        'dwd_rpc_server_calls_total{method="/dwd.admin.v1.Tokens/CreateToken"} 1.0',
        '{"password":"[redacted]"}',
    ],
)
def test_text_stays_when_it_holds_no_secret(text: str) -> None:
    assert redact_text(text) == (text, 0)
