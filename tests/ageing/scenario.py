"""Takes one store through its days and accidents, and compares its old age with its first month."""

import re
from collections.abc import Sequence

from tests.ageing.accidents import ACCIDENTS
from tests.ageing.clock import today
from tests.ageing.footprint import IDLE_DAYS, SETTLE_DAYS, Footprint, settle_and_measure
from tests.ageing.store import Store

BASELINE_DAY = 30
MEASURING_DAYS = SETTLE_DAYS + IDLE_DAYS
CALM_SHARE = 0.3
"""This last share of the days has no accidents, because a restart would hide a memory leak."""
SPACE_AIM, GROWTH_AIM = 1.25, 1.2
BUG = re.compile(r'Traceback|unexpected error|InvariantViolation|"level":"critical".*diverged')


def age_store(store: Store, *, nodes: int, days: int, accidents: Sequence[str]) -> bool:
    """Prints the figures, and returns whether they meet their aims. Without days, it only runs the accidents.

    Raises WrongAnswer, or AssertionError if the store does not serve or heal.
    """
    _build(store, nodes)
    young = _measure_on(store, BASELINE_DAY) if days else None
    remaining = list(accidents)
    while remaining:
        store.pass_days(max(1, (int(days * (1 - CALM_SHARE)) - today()) // len(remaining)))
        remaining.remove(name := store.draw(remaining))
        host = store.draw(store.hosts)
        store.report(f"{name} on {host.name}")
        ACCIDENTS[name](store, host)
        store.wait_healed()
    old = _measure_on(store, days) if days else None
    store.wait_healed()
    store.dwctl("cluster", "verify", "--pages")
    client = store.client
    store.report(
        f"{client.ledger.acknowledged} acknowledged changes, {client.checked_reads} checked reads, "
        f"{client.failed_attempts} failed attempts"
    )
    print(f"\n{f'{nodes} node(s)':60}result   aim\n{'acknowledged objects lost or wrong':60}     0     0")
    meets_aims = young is None or print_figures(young, old, days)
    bugs = [line for log in store.root.glob("*/dwd.log") for line in log.read_text().splitlines() if BUG.search(line)]
    assert not bugs, f"the daemons logged {len(bugs)} bugs, such as: {bugs[0]}"
    return meets_aims


def print_figures(young: Footprint, old: Footprint, days: int) -> bool:
    """Returns whether all figures meet their aims."""
    span = f"day {days} over day {BASELINE_DAY}"
    verdicts = [_print_row("disk used over live bytes x overhead", old.device_bytes, old.ideal_bytes, SPACE_AIM)]
    for name, before, after in (
        ("memory", young.memory, old.memory),
        ("metadata size", young.metadata_files, old.metadata_files),
        ("metadata rows alone", young.tables, old.tables),
        ("idle I/O", young.idle_calls, old.idle_calls),
    ):
        verdicts.append(_print_row(f"{name}, {span}", after.total(), before.total(), GROWTH_AIM))
        for part, _ in (after - before).most_common(6) if not verdicts[-1] else ():
            print(f"    {part} grew from {before[part]:,} to {after[part]:,}")
    return all(verdicts)


def _print_row(name: str, measured: float, baseline: float, aim: float) -> bool:
    is_met = measured <= aim * baseline
    print(
        f"{name:60}{measured / baseline:6.2f}{aim:6}  {measured:,.0f} / {baseline:,.0f}{'' if is_met else '  MISSED'}"
    )
    return is_met


def _build(store: Store, nodes: int) -> None:
    """A cluster begins as one host that has all objects. Once it has grown, it must serve them without that host."""
    disks = 4 if nodes == 1 else 2
    first = store.add_host([store.create_disk() for _ in range(disks)])
    store.dwctl("wait", "layout=ready")
    store.client.fill()
    if nodes > 1:
        store.report(f"one node grows to {nodes}")
        for _ in range(nodes - 1):
            store.add_host([store.create_disk() for _ in range(disks)])
        store.dwctl("wait", "layout=ready")
        store.wait_healed()
        first.stop()
        store.client.check_all()
        first.start()
    store.wait_healed()


def _measure_on(store: Store, day: int) -> Footprint:
    store.pass_days(day - MEASURING_DAYS - today())
    store.report("settling")
    return settle_and_measure(store)
