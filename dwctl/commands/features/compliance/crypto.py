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
    """Show the allowed algorithms, the ages of keys, and which library runs in a FIPS provider."""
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
    sink.note("the days of a key are its age; those of a certificate are how long it is valid")


def _sentences(found: classes_pb2.CryptoStanding) -> Iterator[str]:
    yield f"FIPS mode is {'on' if found.fips_mode else 'off'} at node {found.node}."
    if found.fips_provider:
        yield f"Python's OpenSSL has this provider: {found.fips_provider}."
        yield "Whether that build has a certificate under FIPS 140-3 or 140-2, only its vendor and NIST's CMVP can say."
    else:
        yield "Python's OpenSSL has no FIPS provider."
    yield "dwd has no certificate under FIPS 140-3 or 140-2."
    if found.failed_answers:
        yield f"These algorithms FAIL their self-test: {', '.join(found.failed_answers)}."
    yield f"TLS is {found.tls_version_min} or later, with forward secrecy and authenticated encryption only."


def _yes(value: bool) -> str:
    return "yes" if value else "no"
