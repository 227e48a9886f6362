"""dwctl compliance crypto: the policy on cryptography, and what a node's libraries really are."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, table

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import classes_pb2

app = typer.Typer()


@app.command(epilog="Example: dwctl compliance crypto")
def crypto(client: Client, sink: Output) -> None:
    """Show allowed algorithms, key ages, and which libraries use a FIPS provider."""
    found = client.ask(client.classes.GetCrypto, client.classes_pb.GetCryptoRequest())
    libraries = table(
        "libraries",
        ("library", "FIPS provider", "version", Column(name="serves", rank=1)),
        [(one.name, _yes(one.in_fips_provider), one.version, one.serves) for one in found.libraries],
    )
    algorithms = table(
        "algorithms",
        ("algorithm", "FIPS approves", "for security", "library", Column(name="use", rank=1)),
        [
            (one.name, _yes(one.fips_approved), _yes(one.protects), ", ".join(one.libraries), one.use)
            for one in found.algorithms
        ],
    )
    ages = table(
        "keys",
        ("oldest", "name", "days", "allowed", "state"),
        [
            (one.kind, one.name, str(one.days), str(one.days_max), "TOO OLD" if one.days > one.days_max else "ok")
            for one in found.ages
        ],
    )
    sink.page(_sentences(found), (libraries, algorithms, ages), as_document(found))
    sink.note("days is the age of a key, or the validity period of a certificate")


def _sentences(found: classes_pb2.CryptoStanding) -> Iterator[str]:
    yield f"FIPS mode is {'on' if found.fips_mode else 'off'} on node {found.node}."
    if found.fips_provider:
        yield f"Python's OpenSSL has this provider: {found.fips_provider}."
        yield "Check with its vendor or NIST's CMVP whether that build is certified under FIPS 140-3 or 140-2."
    else:
        yield "Python's OpenSSL has no FIPS provider."
    yield "dwd is not certified under FIPS 140-3 or 140-2."
    if found.failed_answers:
        yield f"These algorithms FAILED their self-test: {', '.join(found.failed_answers)}."
    yield f"TLS is {found.tls_version_min} or later, with forward secrecy and authenticated encryption only."


def _yes(value: bool) -> str:
    return "yes" if value else "no"
