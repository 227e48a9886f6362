"""dwctl compliance crypto: shows the cryptography policy and the libraries that a node uses."""

from collections.abc import Iterator

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, table
lazy from dwd.pb.admin.v1 import classes_pb2

app = typer.Typer()


@app.command(epilog="Example: dwctl compliance crypto")
def crypto(client: Client, sink: Output) -> None:
    """Show allowed algorithms, key ages, and which libraries use a FIPS provider."""
    status = client.ask(client.classes.GetCrypto, client.classes_pb.GetCryptoRequest())
    libraries = table(
        "libraries",
        ("library", "FIPS provider", "version", Column(name="serves", rank=1)),
        [
            (library.name, _format_bool(library.in_fips_provider), library.version, library.serves)
            for library in status.libraries
        ],
    )
    algorithms = table(
        "algorithms",
        ("algorithm", "FIPS approves", "for security", "library", Column(name="use", rank=1)),
        [
            (
                algorithm.name,
                _format_bool(algorithm.fips_approved),
                _format_bool(algorithm.protects),
                ", ".join(algorithm.libraries),
                algorithm.use,
            )
            for algorithm in status.algorithms
        ],
    )
    ages = table(
        "keys",
        ("oldest", "name", "days", "allowed", "state"),
        [
            (age.kind, age.name, str(age.days), str(age.days_max), "TOO OLD" if age.days > age.days_max else "ok")
            for age in status.ages
        ],
    )
    sink.page(_describe_status(status), (libraries, algorithms, ages), as_document(status))
    sink.note("days is the age of a key, or the validity period of a certificate")


def _describe_status(status: classes_pb2.CryptoStanding) -> Iterator[str]:
    yield f"FIPS mode is {'on' if status.fips_mode else 'off'} on node {status.node}."
    if status.fips_provider:
        yield f"Python's OpenSSL has this provider: {status.fips_provider}."
        yield "Check with its vendor or NIST's CMVP whether that build is certified under FIPS 140-3 or 140-2."
    else:
        yield "Python's OpenSSL has no FIPS provider."
    yield "dwd is not certified under FIPS 140-3 or 140-2."
    if status.failed_answers:
        yield f"These algorithms FAILED their self-test: {', '.join(status.failed_answers)}."
    yield f"TLS is {status.tls_version_min} or later, with forward secrecy and authenticated encryption only."


def _format_bool(value: bool) -> str:
    return "yes" if value else "no"
