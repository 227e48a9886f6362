"""PDFs show every script, and strict readers open them when they are signed."""

import shutil
import subprocess
from contextlib import suppress
from io import BytesIO
from pathlib import Path

import pytest
import reportlab
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from pypdf import PdfReader

from dwd.base.errors import Corrupt
from dwd.base.formats.signed_reports import extract_signature, sign_report_body
from dwd.base.reports.pdf.bidi import compute_bidi_levels, in_visual_order
from dwd.base.reports.pdf.fonts import SystemFonts
from dwd.base.reports.pdf.typesetting import CODE_POINT_FONT, typeset_lines, width_of
from dwd.base.reports.pdf_form import as_pdf
from dwd.base.reports.sheet import Section, Sheet
from dwd.base.signatures import is_valid_signature

KEY = Ed25519PrivateKey.from_private_bytes(bytes(32))
WORDS = ("Łódź", "Ελληνικά", "Отчёт", "東京ひらがな", "한국어", "क्षत्रिय", "தமிழ்", "น้ำที่", "تقرير", "שלום")
"""Right-to-left words come last, because pypdf carries their direction over to a syllable on the next line."""
NOTO = ("truetype/noto/NotoSansTamil-Regular.ttf", "opentype/noto/NotoSansCJK-Regular.ttc")
needs_noto = pytest.mark.skipif(
    not all(Path("/usr/share/fonts", name).exists() for name in NOTO),
    reason="needs fonts-noto-core and fonts-noto-cjk",
)


@pytest.fixture(autouse=True)
def _no_fonts_of_the_user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    monkeypatch.setenv("XDG_DATA_DIRS", "/usr/share")


def unsigned(*texts: str, summary: str = "") -> bytes:
    section = Section("Keys", (100,), ("key",), [(text,) for text in texts])
    return as_pdf(Sheet(title="Report", verdict="passed", summary=summary, sections=[section]))


def signed(*texts: str) -> bytes:
    return sign_report_body(unsigned(*texts), "pdf", KEY.sign)


def text_of(content: bytes) -> str:
    return "\n".join(page.extract_text() for page in PdfReader(BytesIO(content), strict=True).pages)


def verifies(content: bytes) -> bool:
    with suppress(Corrupt):
        return is_valid_signature(KEY.public_key().public_bytes_raw(), *extract_signature(content))
    return False


@needs_noto
def test_every_script_can_be_read_back() -> None:
    many = "".join(map(chr, range(0x4E00, 0x4E00 + 120)))  # more glyphs than one embedded font holds
    assert "".join((*WORDS, many)) in "".join(text_of(signed(*WORDS, many)).split())


@needs_noto
def test_arabic_letters_take_the_form_of_their_place() -> None:
    (line,) = typeset_lines("ععع", "Helvetica", SystemFonts(), 9_000)
    assert len({piece.cluster.outline for piece in line}) == 3


@needs_noto
def test_outline_is_kept_once_however_often_it_appears() -> None:
    lines = typeset_lines("東京東\n京東", "Helvetica", SystemFonts(), 9_000)
    assert len({id(piece.cluster.outline) for line in lines for piece in line}) == 2


def test_character_that_no_font_has_is_its_code_point(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (folder := tmp_path / "fonts").mkdir()
    (folder / "DamagedSans.ttf").write_bytes(b"no font")
    (folder / "MissingSans.ttf").symlink_to("nowhere")
    monkeypatch.setenv("XDG_DATA_DIRS", str(Path(reportlab.__file__).parent))  # it has one Latin font
    assert r"Łé\u6771 \u05d0\u05d1\x1b\u202e" in text_of(signed("Łé東 אב\x1b\u202e"))
    (line,) = typeset_lines("東\\u4eac", "Helvetica", SystemFonts(), 90_000)
    assert [piece.cluster.text for piece in line if piece.font == CODE_POINT_FONT] == [r"\u6771"]


@pytest.mark.parametrize(
    ("read", "seen"),
    [("a/AB CD.x", "a/DC BA.x"), ("AB 1.5% C", "C 1.5% BA"), ("A (BC) x", ")CB( A x"), ("x 12 (AB)", "x 12 (BA)")],
)
def test_hebrew_runs_from_right_to_left(read: str, seen: str) -> None:
    """Capitals stand for Hebrew letters. Brackets are mirrored later."""
    placed = list(zip(read, compute_bidi_levels(read.translate(str.maketrans("ABCD", "אבגד"))), strict=True))
    assert "".join(one for one, _ in in_visual_order(placed, lambda pair: pair[1])) == seen


def test_long_texts_stay_within_their_column_and_run_over_pages() -> None:
    lines = typeset_lines("x" * 50 + " a" * 20 + " " * 90 + "\x1b" * 9, "Helvetica", SystemFonts(), 5_000)
    assert max(map(width_of, lines)) <= 5_000
    for count in (65, 130):
        assert text_of(unsigned("line\n" * count, summary="line\n" * count)).count("line") == 2 * count


def test_signature_covers_the_bytes_on_both_sides_of_it() -> None:
    content = signed("a")
    assert verifies(content)
    assert content.splitlines()[-3::2] == [b"startxref", b"%%EOF"]
    for at in (0, *range(len(content) - 170, len(content))):
        assert not verifies(content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :])
    assert not verifies(content + b"startxref\n0\n%%EOF\n")


def test_signature_of_earlier_releases_verifies() -> None:
    """The code of release 1.1.0 made this file, and signed it with KEY."""
    content = (Path(__file__).parents[3] / "golden/report-1.1.0.pdf").read_bytes()
    assert verifies(content)
    assert not verifies(content.replace(b"(Report)", b"(Resort)"))


@pytest.mark.slow
@pytest.mark.parametrize("command", ["qpdf --check", "pdftoppm -r 30", "mutool draw -q -N -r 30 -o page.png"])
def test_other_readers_have_no_complaint(command: str, tmp_path: Path) -> None:
    if not shutil.which(program := command.split(maxsplit=1)[0]):
        pytest.skip(f"needs {program}")
    (tmp_path / "a.pdf").write_bytes(signed(*WORDS))
    ran = subprocess.run([*command.split(), "a.pdf"], cwd=tmp_path, capture_output=True, check=True, timeout=60)
    assert not [line for line in ran.stderr.splitlines() if b"ICC support" not in line]
