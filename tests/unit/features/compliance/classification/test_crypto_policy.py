"""dwd uses no primitive outside its policy on cryptography, and FIPS mode takes nothing on trust."""

import re
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any, cast

import pytest

from dwd.base.crypto_policy import ALGORITHMS
from dwd.net.http.tls import client_context, new_server_context
from dwd.net.keys import fips
from dwd.node.config.settings import Settings
from dwd.node.interpreter import build_process_options, prepare_process
from tests.support.features.classification import refused

ROOT = Path(__file__).parents[5]
MAKE_CONTEXTS = {"dwd.net.http.tls", "dwctl.probe", "dwd.net.http.egress_config"}
"""The probe only diagnoses a handshake that has failed, and `egress_config` only parses a CA file."""
PRIMITIVES = (
    r"\bhashlib\.([a-z]\w+)",
    r"^\s*from hashlib import (.+)",
    r"\bhmac\.(?:digest|new)\(.*[\"'](\w+)[\"']\)",
    r"\bhashes\.([A-Z]\w+)\(",
    r"\bec\.([A-Z]{3,}\w+)",
    r"\bhpke\.\w+\.(\w+)",
    r"^\s*from cryptography\.hazmat\.(?:primitives|decrepit)(?!\.serialization)[\w.]* import (.+)",
    r"^\s*(?:from|import) (Crypto|Cryptodome|nacl|OpenSSL|crypt)\b",
)
NO_ALGORITHMS = {"hashes", "serialization", "file_digest", "hash", "new", "ecdsa"}
"""`hashlib.new` makes the checksums of S3, and is held to `usedforsecurity=False` as MD5 is."""
WEAK = r"\bhashlib\.(?:md5|sha1|new)\b(?!.*usedforsecurity=False)|\bhmac\..*[\"'](?:md5|sha1)[\"']"


def breaches(module: str, source: str) -> Iterator[str]:
    allowed = NO_ALGORITHMS.union(*(one.spelled for one in ALGORITHMS))
    if re.search("hash|hmac|rypt|nacl|OpenSSL", source):
        for pattern in PRIMITIVES:
            for found in re.findall(pattern, source, re.MULTILINE):
                names = (name.split()[0].lower() for name in found.partition("#")[0].split(","))
                yield from (f"{module}: {name}" for name in names if name not in allowed)
        if re.search(WEAK, source) and not any(module in one.only_in for one in ALGORITHMS):
            yield f"{module}: a weak hash for security"
    if module not in MAKE_CONTEXTS and ("SSLContext(" in source or "create_default_context" in source):
        yield f"{module}: a TLS context of its own"


@pytest.mark.slow
def test_no_module_uses_a_primitive_outside_the_policy() -> None:
    paths = [path for top in ("dwd", "dwctl") for path in (ROOT / top).rglob("*.py") if "pb" not in path.parts[-4:]]
    modules = {".".join(path.relative_to(ROOT).with_suffix("").parts): path.read_text() for path in paths}
    assert [one for module, source in modules.items() for one in breaches(module, source)] == []


@pytest.mark.parametrize(
    "source",
    [
        "hashlib.sha224(b'')",
        "hashlib.md5(password)",
        "hmac.digest(key, text, 'sha1')",
        "from cryptography.hazmat.primitives.ciphers import Cipher, modes",
        "from cryptography.hazmat.primitives.asymmetric import ec\nec.SECP192R1()",
        "ssl.create_default_context()",
    ],
)
def test_breach_is_found(source: str) -> None:
    assert list(breaches("dwd.new", source))


def test_contexts_offer_only_forward_secrecy_and_authenticated_encryption() -> None:
    for context in (new_server_context(), client_context()):
        assert context.minimum_version is ssl.TLSVersion.TLSv1_2
        assert all(one["aead"] and one["kea"] in {"kx-ecdhe", "kx-any"} for one in context.get_ciphers())
    assert client_context().check_hostname


class Library:
    def __init__(self, *passed_by: str, passes: bool = True) -> None:
        self._passed_by, self._passes = passed_by, passes

    def provider(self) -> fips.Provider:
        return fips.Provider(name="a provider", version="3", passed_by=self._passed_by)

    def self_test(self) -> bool:
        return self._passes


def test_fips_mode_is_refused_unless_every_test_passes(monkeypatch: pytest.MonkeyPatch) -> None:
    assert fips.require_fips(cast("Any", Library())).version == "3"
    with refused("fips.bypassed"):
        fips.require_fips(cast("Any", Library("HMAC")))
    with refused("fips.self_test"):
        fips.require_fips(cast("Any", Library(passes=False)))
    monkeypatch.setattr(fips, "_AES_GCM_OF_ZEROS", "00")
    with refused("fips.known_answers"):
        fips.require_fips(cast("Any", Library()))


@pytest.mark.skipif(fips.OpenSsl().provider() is not None, reason="this machine has the provider")
def test_node_refuses_to_start_in_fips_mode_when_there_is_no_provider() -> None:
    with refused("fips.no_provider"):
        prepare_process(build_process_options(Settings.model_validate({"crypto": {"fips": True}})))
