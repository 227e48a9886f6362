"""How often the detectors and the scanner of card numbers are wrong, and how fast the scanner is.

    python -m perf.features.bench_detectors [DIRECTORY ...]

The default corpus is Python's standard library and dwd's installed dependencies: source, data, documents and binaries
that hold nobody's data. Every file that is flagged is named, so that one can look. Synthetic rows show the worst case.
"""

import argparse
import random
import sysconfig
import time
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path

from dwd.base.units import MIB, format_bytes
from dwd.features.compliance.classification.core.detectors import CARDS, DETECTORS, SAMPLE_BYTES, CardScanner, detect

WHOLE = "card number, whole file"
VALUES = 100_000
NAMED_MAX = 20
SYNTHETIC: dict[str, Callable[[random.Random], object]] = {
    "random ids of 16 digits": lambda rng: rng.randrange(10**15, 10**16),
    "random ids of 64 bits": lambda rng: rng.getrandbits(63),
    "microseconds since 1970": lambda rng: rng.randrange(16 * 10**14, 19 * 10**14),
    "floating-point numbers": lambda rng: rng.random() * 1_000,
    "UUIDs": lambda rng: uuid.UUID(int=rng.getrandbits(128)),
    "SHA-256 in hex": lambda rng: rng.randbytes(32).hex(),
}


def default_corpus() -> Iterator[Path]:
    library = Path(sysconfig.get_path("stdlib"))
    yield from (path for path in library.rglob("*") if "site-packages" not in path.parts)
    yield from Path(sysconfig.get_path("purelib")).rglob("*")


def has_card(data: bytes) -> bool:
    scanner = CardScanner()
    return bool(scanner.feed(data) or scanner.end())


def measure_corpus(paths: Iterator[Path]) -> None:
    flagged: dict[str, list[Path]] = defaultdict(list)
    files = size = 0
    for path in paths:
        if path.is_file() and path.suffix != ".pyc":
            data = path.read_bytes()
            files, size = files + 1, size + len(data)
            for name in (*detect(data[:SAMPLE_BYTES], whole=len(data) < SAMPLE_BYTES), *[WHOLE] * has_card(data)):
                flagged[name].append(path)
    print(f"{files:,} files, {format_bytes(size)}")
    for name in (*(one.name for one in DETECTORS), CARDS, WHOLE):
        print(f"{name:28}{len(flagged[name]):6} flagged  {len(flagged[name]) / max(1, files):8.4%}")
        for path in sorted(flagged[name])[:NAMED_MAX]:
            print(f"    {Path(*path.parts[-3:])}")


def measure_synthetic() -> None:
    rng = random.Random(1)
    print(f"\n{VALUES:,} values each: taken for a card number, and the scanner's speed on a list of them")
    for name, make in SYNTHETIC.items():
        values = [str(make(rng)).encode() for _ in range(VALUES)]
        clean = [value for value in values if not has_card(value)]
        print(f"{name:28}{1 - len(clean) / VALUES:8.3%}  {speed(b','.join(clean))}")
    print(f"{'random bytes':36}  {speed(rng.randbytes(64 * MIB))}")


def speed(data: bytes) -> str:
    began = time.process_time()
    has_card(data)
    return f"{len(data) / MIB / (time.process_time() - began):6.0f} MiB/s"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folders", nargs="*", help="folders to scan instead of the default corpus")
    options = parser.parse_args()
    given = [path for folder in options.folders for path in Path(folder).rglob("*")]
    measure_corpus(iter(given) if options.folders else default_corpus())
    measure_synthetic()


if __name__ == "__main__":
    main()
