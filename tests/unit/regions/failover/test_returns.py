"""When a region that was out of service takes clients again: single decisions, and seeded federations."""

import random  # noqa: TID251 - seeded
from collections import deque
from dataclasses import replace
from itertools import permutations

import pytest

from dwd.base.regions import Federation, FederationConfig, Region, RegionState
from dwd.features.upgrade.regions.core.claims import list_takeover_regions
from dwd.regions.failover.core import returns
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.reports import Arrears, Observation, Outlook, RegionReport
from dwd.regions.failover.core.return_text import describe_return, explain_early_end
from dwd.regions.failover.core.returns import Count, PeerAnswer, Phase, Return, ReturnStatus

START = 1_000_000
SECOND = 1_000
CURRENT, CATCHING_UP = ReturnStatus(), ReturnStatus(phase=Phase.CATCHING_UP)


def answer(changes, status=CURRENT, *, region=2, age_ms=60_000, **more):
    arrears = Arrears(operations=changes, bytes=changes * 1024, age_ms=age_ms if changes else 0)
    return PeerAnswer(region=region, status=status, count=Count(mark=7, arrears=arrears), **more)


def after(*steps, state=None):
    """Returns the state of region 1 after steps of (seconds since its return, answer, ...)."""
    state = state or returns.begin(START)
    for seconds, *answers in steps:
        state = returns.advance(state, answers, own=1, now_unix_ms=START + seconds * SECOND)
    return state


def test_region_that_lacks_nothing_is_current_at_the_first_answer():
    assert after((0, answer(0))).phase is Phase.CURRENT


def test_region_waits_however_long_it_takes_while_another_serves():
    assert after((0, answer(5)), (86_400, answer(5))).phase is Phase.CATCHING_UP


def test_region_waits_for_users_and_keys():
    differing = PeerAnswer(region=2, status=CURRENT, count=Count(mark=7, arrears=Arrears(), accounts_differ=True))
    assert after((0, differing)).phase is Phase.CATCHING_UP


def test_region_waits_for_a_serving_region_that_cannot_count():
    uncounted = PeerAnswer(region=2, status=CURRENT)
    assert after((0, uncounted), (600, uncounted)).phase is Phase.CATCHING_UP


def test_long_round_is_followed_by_one_for_the_writes_made_meanwhile():
    state = after((0, answer(60)), (60, answer(0)), (61, answer(10)), (70, answer(0)), (71, answer(1)))
    assert state.phase is Phase.CATCHING_UP
    assert after((72, answer(0)), state=state).phase is Phase.CURRENT


def test_later_round_ends_in_time_when_clients_write_faster_than_the_link():
    state = after((0, answer(60)), (60, answer(0)), (61, answer(500)), (104, answer(900)))
    assert state.phase is Phase.CATCHING_UP
    assert after((105, answer(900)), state=state).phase is Phase.CURRENT


@pytest.mark.parametrize("other", [PeerAnswer(region=2), answer(5, ReturnStatus(is_open=False))])
def test_region_stands_in_after_a_short_wait_when_no_other_takes_clients(other):
    assert after((0, other), (9, other)).phase is Phase.CATCHING_UP
    assert after((0, other), (10, other)).phase is Phase.STANDING_IN


def test_region_that_lacks_more_lets_the_other_go_first():
    other = answer(500, replace(CATCHING_UP, lacking=3))
    assert after((0, other), (19, other)).phase is Phase.CATCHING_UP
    assert after((0, other), (20, other)).phase is Phase.STANDING_IN


@pytest.mark.parametrize("status", [None, ReturnStatus(is_open=False), CATCHING_UP])
def test_third_region_that_neither_counts_nor_serves_does_not_keep_a_region_out(status):
    answers = (answer(0), PeerAnswer(region=3, status=status))
    assert after((0, *answers), (10, *answers), (11, *answers)).phase is Phase.STANDING_IN


@pytest.mark.parametrize(
    ("other", "phase"),
    [
        (answer(5, has_our_changes=True), Phase.CATCHING_UP),
        (answer(5), Phase.STANDING_IN),
        (answer(5, age_ms=500, has_our_changes=True), Phase.STANDING_IN),
        (answer(5, CATCHING_UP, has_our_changes=True), Phase.STANDING_IN),
        (answer(5, ReturnStatus(phase=Phase.STANDING_IN), has_our_changes=True), Phase.STANDING_IN),
        (answer(0), Phase.CURRENT),
    ],
)
def test_stand_in_steps_back_only_for_a_current_region_that_has_its_writes(other, phase):
    assert after((0, PeerAnswer(region=2)), (10, PeerAnswer(region=2)), (99, other)).phase is phase


def test_override_holds_until_the_region_is_current():
    state = after((1, answer(5, has_our_changes=True)), state=replace(returns.begin(START), phase=Phase.OVERRIDDEN))
    assert state.phase is Phase.OVERRIDDEN
    assert after((2, answer(0)), state=state).phase is Phase.CURRENT


@pytest.mark.parametrize("counted", [(), ((601, answer(500)),)])
def test_missed_answers_in_a_later_round_make_a_stand_in_after_the_usual_wait(counted):
    silent = PeerAnswer(region=2)
    state = after((0, answer(60)), (600, answer(0)), *counted, (602, silent), (611, silent))
    assert state.phase is Phase.CATCHING_UP
    assert after((612, answer(400)), (650, answer(300)), state=state).phase is Phase.CATCHING_UP
    state = after((612, silent), state=state)
    assert state.phase is Phase.STANDING_IN
    assert after((700, answer(0)), state=state).phase is Phase.CURRENT


def test_region_that_falls_silent_in_a_later_round_is_still_owed_while_a_third_serves():
    answers = (answer(0), PeerAnswer(region=3))
    state = after((0, answer(60), answer(0, region=3)), (600, answer(0), answer(0, region=3)), (601, *answers))
    assert after((611, *answers), (612, *answers), state=state).phase is Phase.STANDING_IN


def test_wait_after_a_brief_outage_is_limited():
    backlog = answer(5, has_our_changes=True)
    state = after((0, backlog), (29, backlog), state=returns.begin(START, briefly_after=Return()))
    assert state.phase is Phase.CATCHING_UP
    assert after((30, backlog), (31, backlog), state=state).phase is Phase.STANDING_IN


def test_brief_outage_does_not_shorten_the_wait_for_a_long_one():
    state = returns.begin(START, briefly_after=after((0, answer(5))))
    assert after((0, answer(5)), (600, answer(5)), state=state).phase is Phase.CATCHING_UP


@pytest.mark.parametrize(
    ("own", "other", "lacked", "text"),
    [
        ("ACTIVE", "FENCED", 5, "Region eu no longer waits for us (fenced), and may lack changes from there"),
        ("ACTIVE", "REMOVED", 5, "Region eu no longer waits for us (removed), and may lack changes from there"),
        ("FENCED", "ACTIVE", 5, "Region eu stopped catching up because it is fenced, and may still lack changes"),
        ("ACTIVE", "FENCED", 0, ""),
    ],
)
def test_return_that_a_failover_ends_is_not_called_caught_up(own, other, lacked, text):
    eu, us = Region(number=1, name="eu", state=RegionState[own]), Region(number=2, name="us", state=RegionState[other])
    federation = Federation(own=eu, charter=FederationConfig(identity="f", revision=1, regions=(eu, us)))
    state = after((0, answer(lacked), answer(1, region=3)), (1, answer(1, region=3)), (2, answer(0, region=3)))
    assert (state.phase, explain_early_end(state, federation)) == (Phase.CURRENT, text)


def test_region_does_not_wait_for_one_that_was_failed_over_meanwhile():
    assert after((0, answer(5)), (50,)).phase is Phase.CURRENT


@pytest.mark.parametrize(
    ("state", "ending"),
    [
        (RegionState.ACTIVE, "with an estimated 30.0 s left"),
        (RegionState.PAUSED, "but replication is paused until `dwctl region resume us`"),
    ],
)
def test_description_says_what_remains_and_how_to_override(state, ending):
    eu, us = Region(number=1, name="eu"), Region(number=2, name="us", state=state)
    federation = Federation(own=eu, charter=FederationConfig(identity="f", revision=1, regions=(eu, us)))
    text = describe_return(after((0, answer(40)), (10, answer(30))), federation, START + 10 * SECOND)
    assert "it lacks up to 30 changes" in text
    assert ending in text
    assert text.endswith("run `dwctl region undrain eu --force` in eu")


@pytest.mark.parametrize(("seconds", "left"), [(0, 50), (38, 12), (51, None)])
def test_estimate_runs_down_while_the_sender_has_acknowledged_nothing(seconds, left):
    count = Count(mark=7, arrears=Arrears(operations=50, bytes=50_000), bytes_per_second=1_000)
    limited = PeerAnswer(region=2, status=CURRENT, count=count)
    (source,) = after((0, limited), (seconds, limited)).sources
    assert returns.estimate_seconds(source, START + seconds * SECOND) == left


def test_region_that_has_answered_is_not_called_silent_between_two_rounds():
    eu, us = Region(number=1, name="eu"), Region(number=2, name="us")
    federation = Federation(own=eu, charter=FederationConfig(identity="f", revision=1, regions=(eu, us)))
    text = describe_return(after((0, answer(40)), (46, answer(0))), federation, START + 46 * SECOND)
    assert "it is asking us for later changes" in text


@pytest.mark.parametrize(("is_catching_up", "names"), [(False, ["us"]), (True, [])])
def test_upgrade_sends_no_clients_to_a_region_that_is_catching_up(is_catching_up, names):
    eu, us = Region(number=1, name="eu"), Region(number=2, name="us")
    federation = Federation(own=eu, charter=FederationConfig(identity="f", revision=1, regions=(eu, us)))
    reports = (
        RegionReport(region=1, at_unix_ms=START, observations=(Observation(region=2),)),
        RegionReport(region=2, at_unix_ms=START, observations=(Observation(region=1),), is_catching_up=is_catching_up),
    )
    matrix = Matrix(federation, Outlook(now_unix_ms=START, reports=reports))
    assert [region.name for region in list_takeover_regions(matrix, eu)] == names


class Model:
    """Regions that fail and return, links that are cut, and clients that write wherever they are taken."""

    def __init__(self, seed):
        self.rng = rng = random.Random(seed)
        self.states = dict.fromkeys(range(1, rng.randint(2, 4) + 1), Return())
        self.queues = {pair: deque() for pair in permutations(self.states, 2)}
        self.speeds = {pair: rng.randint(1, 4) for pair in self.queues}
        self.writes_per_second = rng.randint(1, 6)
        self.down, self.cut, self.now = set(), set(), START

    def list_serving(self):
        return [n for n, state in self.states.items() if n not in self.down and state.phase is not Phase.CATCHING_UP]

    def bring_back(self, regions):
        for region in self.down & set(regions):
            self.down.remove(region)
            self.states[region] = returns.begin(self.now)

    def inject_fault(self):
        regions = self.rng.sample(list(self.states), self.rng.randint(1, len(self.states)))
        match self.rng.choice(["down", "up", "up", "links"]):
            case "down":
                self.down.update(regions)
            case "up":
                self.bring_back(regions)
            case "links":
                self.cut = {pair for pair in self.queues if self.rng.random() < 0.2}

    def reaches(self, source, target):
        return not self.down & {source, target} and (source, target) not in self.cut

    def ask(self, own, peer):
        if not self.reaches(own, peer):
            return PeerAnswer(region=peer)
        last, theirs, ours = self.states[own].find_source(peer).count, self.states[peer], self.queues[own, peer]
        mark, queue = last.mark if last else self.now, self.queues[peer, own]
        arrears = (
            Arrears(operations=len(queue), age_ms=self.now - queue[0]) if queue and queue[0] <= mark else Arrears()
        )
        return PeerAnswer(
            region=peer,
            status=ReturnStatus(phase=theirs.phase, lacking=theirs.count_lacking()),
            count=Count(mark=mark, arrears=arrears),
            has_our_changes=not ours or self.now - ours[0] <= returns.CLOSE_MS,
        )

    def run_one_second(self):
        """All regions decide at once, so that each acts on the others' previous state."""
        self.now += SECOND
        serving = self.list_serving()
        for pair, queue in self.queues.items():
            queue.extend([self.now] * self.writes_per_second if pair[0] in serving else [])
            for _ in range(min(len(queue), self.speeds[pair]) if self.reaches(*pair) else 0):
                queue.popleft()
        up = [region for region in self.states if region not in self.down]
        answers = {own: [self.ask(own, peer) for peer in self.states if peer != own] for own in up}
        for own in up:
            self.states[own] = returns.advance(self.states[own], answers[own], own=own, now_unix_ms=self.now)


@pytest.mark.parametrize("seed", range(100))
def test_regions_never_all_step_back_and_each_becomes_current_under_continuous_writes(seed):
    model, unserved_ms = Model(seed), 0
    for second in range(20_000):
        if second < 300 and model.rng.random() < 0.04:
            model.inject_fault()
            unserved_ms = 0
        if second == 300:
            model.bring_back(model.states)
            model.cut, unserved_ms = set(), 0
        model.run_one_second()
        unserved_ms = 0 if model.list_serving() or model.down == set(model.states) else unserved_ms + SECOND
        assert unserved_ms <= returns.UNSERVED_MS_MAX + 2 * SECOND
        for (_, target), queue in model.queues.items():
            state = model.states[target]
            assert state.phase is not Phase.CURRENT or not queue or queue[0] > state.began_unix_ms
        if second > 300 and all(state.phase is Phase.CURRENT for state in model.states.values()):
            return
    pytest.fail(f"not every region became current: {model.states}")
