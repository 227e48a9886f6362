"""Reads and writes a bucket's website configuration.

Source: AWS PutBucketWebsite, "Configuring a webpage redirect".
"""

import re
from collections.abc import Collection, Mapping
from functools import lru_cache

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json
from dwd.base.work import Work
from dwd.objects.core.names import KEY
from dwd.objects.s3protocol.encoding import encode
from dwd.objects.s3protocol.xml_read import Element, children, find_child_text, malformed_xml_error, parse_document
from dwd.objects.s3protocol.xml_write import document, element

KIND = "website"
RULES_MAX = 50
HOST = re.compile(r"([A-Za-z0-9._-]{1,255}|\[[0-9A-Fa-f:.]{2,45}\])(:[0-9]{1,5})?")
_FORMS = {
    "HostName": HOST,
    "Protocol": re.compile("https?"),
    "HttpRedirectCode": re.compile("30[12378]"),
    "HttpErrorCodeReturnedEquals": re.compile("[45][0-9][0-9]"),
    "Suffix": re.compile("[^/]+"),
}
_REDIRECT = ("HostName", "HttpRedirectCode", "Protocol", "ReplaceKeyPrefixWith", "ReplaceKeyWith")
Fields = dict[str, str]
"""Maps the names of an XML element's children to their text."""


@frozen
class RoutingRule:
    condition: Fields
    redirect: Fields

    @property
    def prefix(self) -> str:
        return self.condition.get("KeyPrefixEquals", "")

    def applies(self, key: str, status: int = 0) -> bool:
        """Returns whether the rule matches. `status` is 0 before the object lookup, or the failed lookup's status."""
        return key.startswith(self.prefix) and int(self.condition.get("HttpErrorCodeReturnedEquals", 0)) == status

    def redirect_path(self, key: str) -> str:
        """Returns the part of the redirect URL that follows `scheme://host/`.

        The rule's replacement text keeps its URL syntax, such as "?" and "#". The requested key is percent-encoded.
        """
        if "ReplaceKeyWith" in self.redirect:
            return _escape_url(self.redirect["ReplaceKeyWith"])
        if "ReplaceKeyPrefixWith" in self.redirect:
            return _escape_url(self.redirect["ReplaceKeyPrefixWith"]) + encode(key.removeprefix(self.prefix), keep="/")
        return encode(key, keep="/")


@frozen
class Website:
    """A website configuration. It has either `redirect_all` or an `index`."""

    index: str = ""
    error: str = ""
    rules: tuple[RoutingRule, ...] = ()
    redirect_all: Fields | None = None


def read_website(data: bytes) -> Work[Website]:
    """Parses a WebsiteConfiguration. Raises InvalidArgument s3.malformed_xml, s3.invalid_argument."""
    tree = yield from parse_document(data, "WebsiteConfiguration")
    _require_known_children(tree, ("ErrorDocument", "IndexDocument", "RedirectAllRequestsTo", "RoutingRules"))
    rules = [rule for group in children(tree, "RoutingRules") for rule in children(group, "RoutingRule")]
    if len(rules) > RULES_MAX:
        raise _argument_error(
            f"{len(rules)} routing rules provided, the number of routing rules is limited to {RULES_MAX}."
        )
    site = Website(
        index=_read_fields(tree, "IndexDocument", ("Suffix",)).get("Suffix", ""),
        error=_read_fields(tree, "ErrorDocument", ("Key",)).get("Key", ""),
        rules=tuple(map(_parse_rule, rules)),
        redirect_all=_read_fields(tree, "RedirectAllRequestsTo", ("HostName", "Protocol")) or None,
    )
    if site.redirect_all is None and not site.index:
        raise _argument_error("A value for IndexDocument Suffix must be provided if RedirectAllRequestsTo is empty")
    if site.redirect_all and (site.index or site.error or site.rules or "HostName" not in site.redirect_all):
        raise _argument_error("RedirectAllRequestsTo requires a HostName, and cannot be combined with other elements.")
    return site


@lru_cache(maxsize=1_024)
def decode_website(stored: bytes) -> Website:
    """Decodes a stored website configuration. Raises Corrupt."""
    return from_json(Website, stored)


def website_document(site: Website) -> bytes:
    rules = (
        _render_group("Condition", rule.condition) + _render_group("Redirect", rule.redirect) for rule in site.rules
    )
    rules_xml = "".join(f"<RoutingRule>{rule}</RoutingRule>" for rule in rules)
    return document(
        "WebsiteConfiguration",
        _render_group("RedirectAllRequestsTo", site.redirect_all or {}),
        _render_group("IndexDocument", {"Suffix": site.index} if site.index else {}),
        _render_group("ErrorDocument", {"Key": site.error} if site.error else {}),
        rules_xml and f"<RoutingRules>{rules_xml}</RoutingRules>",
    )


def _escape_url(text: str) -> str:
    """Percent-encodes the characters that are not allowed in a URL. URL syntax and existing escapes are kept."""
    return encode(re.sub("%(?![0-9A-Fa-f]{2})", "%25", text), keep="/?#[]@:!$&'(),;=%+*")


def _parse_rule(tree: Element) -> RoutingRule:
    _require_known_children(tree, ("Condition", "Redirect"))
    condition = _read_fields(tree, "Condition", ("HttpErrorCodeReturnedEquals", "KeyPrefixEquals"))
    redirect = _read_fields(tree, "Redirect", _REDIRECT)
    if not redirect or redirect.keys() >= {"ReplaceKeyPrefixWith", "ReplaceKeyWith"}:
        raise _argument_error(
            "A Redirect must not be empty, and can have only one of ReplaceKeyPrefixWith and ReplaceKeyWith."
        )
    return RoutingRule(condition=condition, redirect=redirect)


def _read_fields(tree: Element, name: str, known: Collection[str]) -> Fields:
    fields: Fields = {}
    for group in children(tree, name):
        _require_known_children(group, known)
        fields |= {tag: text for tag in known if (text := find_child_text(group, tag)) is not None}
    for field, text in fields.items():
        if field in _FORMS and not _FORMS[field].fullmatch(text):
            raise _argument_error(f"The value of {field} is not valid: {text[:64]!r}")
        if text:
            KEY.check(text)
    return fields


def _require_known_children(tree: Element, known: Collection[str]) -> None:
    for child in tree.children:
        if child.name not in known:
            raise malformed_xml_error(f"{tree.name} has no element {child.name[:64]}")


def _render_group(name: str, fields: Mapping[str, str]) -> str:
    return f"<{name}>{''.join(element(*field) for field in fields.items())}</{name}>" if fields else ""


def _argument_error(message: str) -> InvalidArgument:
    return InvalidArgument("s3.invalid_argument", message)
