"""A sign-in tells a refusal from an outage, which it outlasts."""

from unittest.mock import Mock

import pytest

from dwctl import console_client
from dwd.base.errors import Unauthenticated, Unavailable


@pytest.mark.parametrize(
    ("status", "kind"),
    [(401, Unauthenticated), (403, Unauthenticated), *((status, Unavailable) for status in (429, 500, 502, 503, 504))],
)
def test_only_a_refusal_counts_as_failed_authentication(monkeypatch, status, kind):
    response = Mock(status=status, read=lambda _size: b'{"message": "from a proxy"}')
    monkeypatch.setattr(console_client, "HTTPConnection", lambda *_, **__: Mock(getresponse=lambda: response))
    with pytest.raises(kind, match="from a proxy"):
        console_client.post_sign_in_form("http://127.0.0.1", Mock(), {})
