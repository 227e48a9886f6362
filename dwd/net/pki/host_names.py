"""Tells whether TLS clients accept a server's certificate for a host name. Whether they trust its CA is not known."""

from cryptography import x509

from dwd.base.units import format_time
from dwd.net.pki.renewal import get_validity_period


def list_host_names(certificate: x509.Certificate) -> list[str]:
    """Returns the names and addresses that the certificate is for, in lower case."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound, ValueError:
        return []
    values = (*names.get_values_for_type(x509.DNSName), *names.get_values_for_type(x509.IPAddress))
    return [str(value).lower() for value in values]


def covers_host(certificate: x509.Certificate, host: str) -> bool:
    """Source: RFC 9525, section 6.3. A wildcard stands for exactly one label."""
    return not {host, f"*.{host.partition('.')[2]}"}.isdisjoint(list_host_names(certificate))


def explain_invalid_period(certificate: x509.Certificate, now_unix_ms: int) -> str:
    """Returns why the certificate is not valid now, or an empty string."""
    life = get_validity_period(certificate)
    if now_unix_ms > life.ends_unix_ms:
        return f"the certificate expired at {format_time(life.ends_unix_ms)}"
    if now_unix_ms < life.begins_unix_ms:
        return f"the certificate is not valid before {format_time(life.begins_unix_ms)}"
    return ""
