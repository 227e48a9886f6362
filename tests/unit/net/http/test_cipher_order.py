"""The order of the cipher suites of TLS 1.3."""

import ssl

import pytest

from dwd.net.http.tls import new_server_context, prefer_aes_128
from dwd.runtime.tls_transport import lacks_shared_openssl


def list_suites(context: ssl.SSLContext) -> list[str]:
    return [suite["name"] for suite in ssl.SSLContext.get_ciphers(context) if suite["protocol"] == "TLSv1.3"]


def test_server_prefers_aes_128_and_offers_the_same_suites():
    context, usual = new_server_context(), list_suites(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))
    if lacks_shared_openssl() or len(usual) != 3:
        pytest.skip("this OpenSSL keeps its own order")
    assert list_suites(context)[0] == "TLS_AES_128_GCM_SHA256"
    assert sorted(list_suites(context)) == sorted(usual)
    assert context.options & ssl.OP_CIPHER_SERVER_PREFERENCE


def test_suites_stay_when_the_system_has_chosen_them():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    before = list_suites(context)
    context.get_ciphers = lambda: [{"name": "TLS_AES_256_GCM_SHA384", "protocol": "TLSv1.3"}]
    prefer_aes_128(context)
    assert list_suites(context) == before
