"""Detects a content type from the first bytes, and checks it against the declared type.

Most file formats begin with a signature (magic bytes). If the declared or the detected type has a signature, the two
types must agree. Otherwise the check only distinguishes text from binary data.
Source: WHATWG "MIME Sniffing", sections 5 to 7; the format specifications for types that browsers do not know.
"""

import re

from dwd.base.decoding import choose_encoding

HEAD_BYTES = 512
"""The number of leading bytes that detection may need."""

TEXT, BINARY, EMPTY = "text/plain", "application/octet-stream", ""
"""The results of `sniff_content_type` for data without a signature."""
PACKED = frozenset({"application/gzip", "application/x-bzip2", "application/x-xz", "application/zstd"})
"""Compressed formats, which do not reveal the type of their content."""
_GENERIC_TYPES = frozenset({BINARY, "binary/octet-stream"})
"""The content types that clients declare when they do not know the type. binary/octet-stream is S3's default."""

_SIGNATURES = (
    (0, b"\x89PNG\r\n\x1a\n", "image/png"),
    (0, b"\xff\xd8\xff", "image/jpeg"),
    (0, b"GIF87a", "image/gif"),
    (0, b"GIF89a", "image/gif"),
    (0, b"\xff\xfb", "audio/mpeg"),
    (0, b"\xff\xf3", "audio/mpeg"),
    (0, b"OggS\0", "application/ogg"),
    (0, b"fLaC\0", "audio/flac"),
    (0, b"\x1aE\xdf\xa3", "video/webm"),
    (0, b"%PDF-", "application/pdf"),
    (0, b"%!PS-Adobe-", "application/postscript"),
    (0, b"{\\rtf", "application/rtf"),
    (0, b"PK\x03\x04", "application/zip"),
    (0, b"PK\x05\x06", "application/zip"),
    (0, b"\x1f\x8b", "application/gzip"),
    (4, b"1AY&SY", "application/x-bzip2"),
    (0, b"\xfd7zXZ\0", "application/x-xz"),
    (0, b"7z\xbc\xaf\x27\x1c", "application/x-7z-compressed"),
    (0, b"Rar!\x1a\x07", "application/vnd.rar"),
    (0, b"\x28\xb5\x2f\xfd", "application/zstd"),
    (0, b"Obj\x01", "application/avro"),
    (0, b"ARROW1\0", "application/vnd.apache.arrow.file"),
    (0, b"SQLite format 3\0", "application/vnd.sqlite3"),
    (0, b"\x7fELF", "application/x-executable"),
    (0, b"\xcf\xfa\xed\xfe", "application/x-mach-binary"),
    (0, b"\xca\xfe\xba\xbe", "application/java-vm"),
    (0, b"\0asm", "application/wasm"),
)
"""Each row is (offset, signature, content type)."""
_AMBIGUOUS_SIGNATURES = (
    (0, b"BM", "image/bmp"),
    (0, b"II*", "image/tiff"),
    (0, b"MM\0*", "image/tiff"),
    (8, b"WEBP", "image/webp"),
    (8, b"AVI ", "video/x-msvideo"),
    (8, b"WAVE", "audio/wav"),
    (4, b"ftypavif", "image/avif"),
    (4, b"ftypheic", "image/heic"),
    (4, b"ftyp", "video/mp4"),
    (0, b"ID3", "audio/mpeg"),
    (0, b"PAR1", "application/vnd.apache.parquet"),
    (0, b"wOFF", "font/woff"),
    (0, b"wOF2", "font/woff2"),
    (0, b"MZ", "application/x-msdownload"),
    (257, b"ustar", "application/x-tar"),
)
"""File signatures that can also occur in ordinary text. They are checked only for binary data."""
_ALIASES = {
    "image/jpeg": r"image/p?jpe?g",
    "image/bmp": r"image/x-(ms-)?bmp",
    "audio/mpeg": r"audio/mp3",
    "audio/wav": r"audio/(x-wav|wave|vnd\.wave)",
    "audio/flac": r"audio/x-flac",
    "application/ogg": r"(audio|video)/ogg|audio/opus",
    "video/webm": r"audio/webm|(audio|video)/(x-)?matroska",
    "video/mp4": r"(audio|video)/(mp4|x-m4[av]|quicktime|3gpp2?)|image/(heif|avif|heic)",
    "application/rtf": r"text/rtf",
    "application/zip": r"application/(x-zip(-compressed)?|java-archive|.*\+zip"
    r"|vnd\.(openxmlformats-|oasis\.opendocument\.|android\.package-archive|ms-).*)",
    "application/gzip": r"application/(x-(gzip|tgz|gtar|tar|compressed-tar)|.*\+gzip)",
    "application/x-bzip2": r"application/(x-)?(bzip2?|tar)",
    "application/x-xz": r"application/(xz|x-tar)",
    "application/zstd": r"application/(x-zstd|.*\+zstd)",
    "application/vnd.rar": r"application/x-rar(-compressed)?",
    "application/vnd.sqlite3": r"application/x-sqlite3",
    "application/vnd.apache.parquet": r"application/(x-)?parquet",
    "application/x-executable": r"application/x-(elf|sharedlib|object|pie-executable)",
    "application/x-msdownload": r"application/(x-dosexec|vnd\.microsoft\.portable-executable|x-msi)",
    "text/html": r"application/xhtml\+xml",
}
"""Maps each detected type to a pattern of the other types that may be declared for it."""
_ALIAS_PATTERNS = {name: re.compile(others) for name, others in _ALIASES.items()}
_WITH_SIGNATURE = frozenset(row[2] for row in (*_SIGNATURES, *_AMBIGUOUS_SIGNATURES))
_TEXTUAL = re.compile(
    r"text/.*|.*\+(xml|json|yaml)|application/(json|xml|yaml|x-yaml|toml|sql|javascript|ecmascript|x-sh|x-ndjson|jsonl)"
)
_MEDIA = re.compile(r"(image|audio|video|font)/(?!x-(xbitmap|xpixmap|portable-))(?!.*\+xml).*")
"""Types whose files are never text."""
_HTML = re.compile(rb"\s*<(!doctype html|html|head|body|script|iframe)[\s>]", re.IGNORECASE)
_NEVER_IN_TEXT = bytes({*range(0x20)} - set(b"\t\n\f\r\x1b"))


def sniff_content_type(head: bytes) -> str:
    """Detects the content type from the first HEAD_BYTES. Without a signature, returns TEXT, BINARY or EMPTY."""
    if not head:
        return EMPTY
    has_wide_mark = choose_encoding(head) in {"utf-16", "utf-32"}
    is_text = has_wide_mark or len(head.translate(None, _NEVER_IN_TEXT)) == len(head)
    for offset, signature, name in _SIGNATURES if is_text else (*_SIGNATURES, *_AMBIGUOUS_SIGNATURES):
        if head.startswith(signature, offset):
            return name
    if not is_text:
        return BINARY
    return "text/html" if _HTML.match(head) else TEXT


def is_compatible_type(declared: str, found: str) -> bool:
    """Returns whether the detected type `found` is compatible with `declared`, a lowercase `type/subtype`."""
    if found in {declared, EMPTY} or declared in _GENERIC_TYPES:
        return True
    aliases = _ALIAS_PATTERNS.get(found)
    if aliases is not None and aliases.fullmatch(declared):
        return True
    if declared in _WITH_SIGNATURE or found in _WITH_SIGNATURE:
        return False
    if found == BINARY:
        return _TEXTUAL.fullmatch(declared) is None
    return _MEDIA.fullmatch(declared) is None
