"""Secrets to plant where they must not come out."""

from dwd.features.backup.repository.identities import Identity
from dwd.net.keys.access_keys import new_access_key
from dwd.net.keys.api_tokens import new_api_token
from dwd.net.pki.credentials import generate_key_and_csr
from dwd.net.pki.tokens import PREFIX


def planted_secrets() -> dict[str, tuple[str, str]]:
    """Returns, for each kind, a text and the part of it that is secret."""
    key, token, access = generate_key_and_csr().key.decode(), new_api_token().word, "aZ" + new_access_key().secret[2:]
    identity = Identity(secret=bytes(range(32)), pins=()).text()
    return {
        "private key": (key, key.splitlines()[1]),
        "API token": (token, token[-43:]),
        "join token": (PREFIX + "q-_7" * 40, "q-_7" * 4),
        "access key": (access, access),
        "backup identity": (identity, bytes(range(32)).hex()),
        "password in a URL": ("https://ann:hunter2@example.org/hook", "hunter2"),
        "signed URL": ("/photos/cat?X-Amz-Signature=5d672d79c15b&x=1", "5d672d79c15b"),
        "header": ("Authorization: Bearer eyJhbGciOiJIUzI1NiJ9.e30.abc", "eyJhbGciOiJIUzI1NiJ9"),
        "field of JSON": ('{"secret_key": "correct horse"}', "horse"),
        "repr": ("Remote(name='a', secret='correct horse')", "horse"),
        "dictionary": ("{'passphrase': 'correct horse'}", "horse"),
        "variable": ("AWS_SECRET_ACCESS_KEY=wJalr/K7MDENG+bPx and", "K7MDENG"),
    }
