"""Lists the native libraries that the vulnerability scan knows, and the names that identify each one in a CVE record.

The National Vulnerability Database (NVD) tags many CVEs with a product identifier (CPE). The other CVEs are recognized
by keywords, or by the organization that published them.
"""

import re

from dwd.base.frozen import frozen

_NAME = re.compile(r"\w+(?:(?:-|::)[a-z]\w*)*")


@frozen
class Product:
    name: str
    cpe: str
    """The vendor and the product, as NVD calls them."""
    keywords: tuple[str, ...] = ()
    """The words that identify this product in a CVE's description."""
    cna: str = ""
    """NVD's identifier of the project's own CVE Numbering Authority (CNA).

    It helps to recognize the project's own CVEs, whose descriptions seldom name the product.
    """

    def has_name(self, name: str) -> bool:
        return name.strip().lower() in {self.name, *self.keywords}

    def is_named_in(self, text: str) -> bool:
        """Returns whether the text mentions the product. Part of a longer name, like "sqlite-vec", does not count."""
        return any(name in self.keywords for name in _NAME.findall(text.lower()))


KNOWN = (
    Product(name="expat", cpe="libexpat_project:libexpat", keywords=("expat", "libexpat")),
    Product(name="libxml2", cpe="xmlsoft:libxml2", keywords=("libxml2",)),
    Product(name="libxslt", cpe="xmlsoft:libxslt", keywords=("libxslt",)),
    Product(name="openssl", cpe="openssl:openssl", keywords=("openssl",), cna="openssl-security@openssl.org"),
    Product(name="python", cpe="python:python", keywords=("cpython",), cna="cna@python.org"),
    Product(name="sqlite", cpe="sqlite:sqlite", keywords=("sqlite",)),
    Product(name="zlib", cpe="zlib:zlib", keywords=("zlib",)),
    Product(name="zstd", cpe="facebook:zstandard", keywords=("zstd", "zstandard")),
)


def product_of(cpe: str) -> Product:
    """Returns the product with this CPE name.

    A later release may report a library that is not in KNOWN. Its name then serves as the only search keyword.
    """
    name = cpe.partition(":")[2]
    return next((product for product in KNOWN if product.cpe == cpe), Product(name=name, cpe=cpe, keywords=(name,)))
