"""Finds the clients and operators that a change of a node's settings would lock out.

Nobody knows how all clients connect. So a change that must lock some out is refused, and one that may is confirmed.
"""

from collections.abc import Iterator
from urllib.parse import urlsplit

from cryptography import x509

from dwd.api.config import SignatureV2
from dwd.api.s3.core.head import bucket_of_host
from dwd.base.frozen import frozen
from dwd.net.pki.host_names import covers_host, list_host_names
from dwd.node.config.settings import Settings

CERTIFICATE_MINUTES_MIN = 24 * 60
_BY_LENIENCY = (SignatureV2.NEVER, SignatureV2.AUTO, SignatureV2.ALWAYS)


@frozen
class S3Offer:
    """What a node offers its clients, before or after a change."""

    settings: Settings
    certificate: x509.Certificate | None = None
    """The stored certificate that the node serves."""
    urls: tuple[str, ...] = ()
    """The URLs that clients have been given, besides `s3.public_url`."""
    is_in_use: bool = True
    """False for a store without buckets, which may have no clients yet."""

    @property
    def all_urls(self) -> set[str]:
        return {*self.urls, self.settings.s3.public_url} - {""}

    @property
    def hosts(self) -> set[str]:
        return {urlsplit(url).hostname or "" for url in self.all_urls}

    @property
    def virtual_hosts(self) -> set[str]:
        """The host names that are taken for buckets, although they name the store."""
        s3 = self.settings.s3
        return {host for host in self.hosts if bucket_of_host(host, filter(None, (*s3.domains, s3.website_domain)))}


@frozen(kw_only=False)
class Lockout:
    cause: str
    hint: str


def find_lockouts(before: S3Offer, after: S3Offer) -> Iterator[Lockout]:
    """Yields the reasons to refuse the change."""
    old, new = before.settings, after.settings
    yield from _find_tls_lockouts(before, after)
    for host in sorted(after.virtual_hosts - before.virtual_hosts):
        yield Lockout(f"clients are sent to {host}, which S3 would take for a bucket", f"use {host} as s3.domain")
    if before.is_in_use and old.s3.region != new.s3.region and not (old.s3.any_region or new.s3.any_region):
        hint = "also set s3.any_region=true, until the clients have moved"
        yield Lockout(f"all clients sign for {old.s3.region}, which S3 would refuse", hint)
    for name, minutes in new.identity:
        if minutes < min(CERTIFICATE_MINUTES_MIN, getattr(old.identity, name)):
            cause = f"identity.{name} is less than a day, so a certificate could expire overnight"
            yield Lockout(cause, f"use at least {CERTIFICATE_MINUTES_MIN}")


def find_risks(before: S3Offer, after: S3Offer) -> Iterator[str]:
    """Yields a sentence for each kind of client that works now, and would fail after the change."""
    old, new = before.settings, after.settings
    clients = [f"use {scheme}" for scheme in old.tls.s3_schemes if scheme not in new.tls.s3_schemes]
    clients += [f"address buckets under {domain}" for domain in old.s3.domains if domain not in new.s3.domains]
    if old.s3.website_domain not in {"", new.s3.website_domain}:
        clients.append(f"open websites under {old.s3.website_domain}")
    if not new.s3.any_region and (old.s3.any_region or old.s3.region != new.s3.region):
        clients.append(f"sign for another region than {new.s3.region}")
    if _BY_LENIENCY.index(new.s3.signature_v2) < _BY_LENIENCY.index(old.s3.signature_v2):
        clients.append("use Signature Version 2")
    if old.s3.proxy_protocol != new.s3.proxy_protocol:
        clients.append(f"come through a proxy that sends {'no' if new.s3.proxy_protocol else 'a'} PROXY header")
    if old.console.enabled and not new.console.enabled:
        clients.append("use the console")
    if before.certificate and after.certificate:
        names = list_host_names(before.certificate)
        clients += [f"connect to {name}" for name in names if not covers_host(after.certificate, name)]
    return (f"Clients that {what} may be locked out." for what in clients)


def _find_tls_lockouts(before: S3Offer, after: S3Offer) -> Iterator[Lockout]:
    old, new = before.settings, after.settings
    both = "first `dwctl settings set tls.s3_plain_too true`, and move the clients"
    if before.is_in_use and not set(old.tls.s3_schemes) & set(new.tls.s3_schemes):
        hint = both if old.tls.s3_has_certificate else "also set tls.s3_plain_too=true, until the clients have moved"
        yield Lockout(f"all clients use {old.tls.s3_schemes[0]}, which S3 would refuse", hint)
    closed = tuple(f"{scheme}://" for scheme in old.tls.s3_schemes if scheme not in new.tls.s3_schemes)
    for url in sorted(before.all_urls & after.all_urls):
        if url.startswith(closed) and not new.s3.trusted_proxies:
            yield Lockout(f"clients are sent to {url}, which S3 would refuse", "change that URL first")
    if before.certificate and after.certificate:
        for host in sorted({*after.hosts, *new.s3.domains, *(f"*.{domain}" for domain in new.s3.domains)}):
            if covers_host(before.certificate, host) and not covers_host(after.certificate, host):
                yield Lockout(f"the certificate is not valid for {host}", "use one that has this name too")
