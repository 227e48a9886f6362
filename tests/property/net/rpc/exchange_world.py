"""Both cores of an exchange, a wire that does anything to what passes, and a model of what must have come of it.

`World.step` takes one of `STEPS` and two numbers that choose its particulars, so that Hypothesis and the fuzzer drive
the same world.
"""

import random  # noqa: TID251 - stories from seeds
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

from dwd.base.errors import Busy, Corrupt, DeadlineExceeded, InvalidArgument, Unavailable
from dwd.base.limits import MESSAGE_BYTES_MAX
from dwd.net.rpc.exchange.core.client import ClientCore, ClientLimits, Pending
from dwd.net.rpc.exchange.core.client import State as AskState
from dwd.net.rpc.exchange.core.outbox import PASSED_OVER_MAX, PURPOSES
from dwd.net.rpc.exchange.core.server import Call, ServerCore, ServerLimits

ASK_WINDOW, SERVE_WINDOW = 200, 240
WAITING_MAX, QUEUED_MAX, REQUESTS_MAX = 12, 150, 4
BUNDLE, SLACK = 40, 5
SIZES = (1, 5, 20, 39, 41, 90, 250)
ANSWERS = (0, 3, 30, 70, 260)
LIMITS = ClientLimits(
    waiting_max=WAITING_MAX,
    queued_bytes_max=QUEUED_MAX,
    window_bytes=ASK_WINDOW,
    bundle_bytes=BUNDLE,
    answer_slack_bytes=SLACK,
)
SERVE_LIMITS = ServerLimits(requests_max=REQUESTS_MAX, window_bytes=SERVE_WINDOW, bundle_bytes=BUNDLE)


@dataclass(eq=False)
class Caller:
    """Who asked, and what is known of it."""

    number: int
    size: int
    answer_bytes: int
    purpose: int
    deadline: float
    correlation: int = 0
    sent: bool = False
    gone: bool = False
    outcome: str | None = None

    def done(self) -> bool:
        return self.gone or self.outcome is not None

    def settle(self, outcome: str) -> None:
        assert self.outcome is None, f"settled twice: {self.outcome}, then {outcome}"
        assert not self.gone, "told although it went away"
        self.outcome = outcome


@dataclass
class Answer:
    """What the server says: to whom it was meant."""

    number: int
    size: int


@dataclass
class World:
    asking: ClientCore[int, str, Caller] = field(default_factory=lambda: ClientCore(LIMITS))
    serving: ServerCore[int, Answer] = field(default_factory=lambda: ServerCore(SERVE_LIMITS))
    now: float = 0.0
    callers: list[Caller] = field(default_factory=list)
    open: dict[int, Caller] = field(default_factory=dict)
    """Those the asking side has not settled, by correlation."""
    there: list[list[tuple[int, int]]] = field(default_factory=list)
    back: list[list[tuple[int, Answer]]] = field(default_factory=list)
    calls: list[Call[int]] = field(default_factory=list)
    """Being carried out."""
    started: list[int] = field(default_factory=list)
    received: list[int] = field(default_factory=list)
    unsent: list[int] = field(default_factory=list)
    """Sizes of the answers that the server has handed to its carrier."""
    answers: int = 0
    hostile: bool = False
    """A peer broke the rules by now: what it says may be anything, and yet nothing is settled twice."""
    over: bool = False
    last_sent: list[int] = field(default_factory=lambda: [-1] * PURPOSES)
    passed_over: list[int] = field(default_factory=lambda: [0] * PURPOSES)

    def step(self, name: str, first: int, second: int) -> None:
        STEPS[name](self, first, second)
        self.check()

    def ask(self, first: int, second: int) -> None:
        caller = Caller(
            len(self.callers),
            SIZES[first % len(SIZES)],
            ANSWERS[second % len(ANSWERS)],
            (first * 7 + second) % PURPOSES,
            self.now + (first + second) % 40 - 1,
        )
        queued = [c for c in self.open.values() if not c.sent]
        try:
            asked = self.asking.ask(
                caller.number,
                size=caller.size,
                answer_bytes=caller.answer_bytes,
                deadline=caller.deadline,
                now=self.now,
                tag=f"t{caller.number}",
                waiter=caller,
                purpose=caller.purpose,
            )
        except Unavailable:
            assert self.asking.state is not AskState.OPEN
        except DeadlineExceeded:
            assert caller.deadline <= self.now
        except Busy:
            assert (
                len(self.open) >= WAITING_MAX
                or sum(c.size for c in queued) + caller.size > QUEUED_MAX
                or (self.asking.queued > len(queued))
            ), "room for it was there"
        else:
            assert not queued or sum(c.size for c in queued) + caller.size <= QUEUED_MAX
            caller.correlation = asked.correlation
            self.callers.append(caller)
            self.open[asked.correlation] = caller

    def ask_too_much(self, first: int, second: int) -> None:
        del first, second
        before = self.asking.queued, self.asking.waiting_count
        caller = Caller(-1, 0, 0, 0, self.now + 1)
        try:
            _ = self.asking.ask(
                -1, size=MESSAGE_BYTES_MAX, answer_bytes=0, deadline=self.now + 1, now=self.now, tag="", waiter=caller
            )
        except InvalidArgument, Busy, Unavailable:
            assert (self.asking.queued, self.asking.waiting_count) == before
        else:
            raise AssertionError("a request that fits no message was taken")

    def send(self, first: int, second: int) -> None:
        del first, second
        taken = self.asking.pop_batch(self.now)
        if not taken:
            return
        purposes = set()
        total = 0
        for correlation, number in taken:
            assert total < BUNDLE, "a message is closed once it holds that much"
            caller = self.open[correlation]
            assert caller.number == number
            assert not caller.sent, "sent twice"
            assert not caller.done(), "its caller is gone"
            assert caller.number > self.last_sent[caller.purpose], "order inside a purpose"
            self.last_sent[caller.purpose] = caller.number
            caller.sent = True
            total += caller.size
            purposes.add(caller.purpose)
        assert len(purposes) == 1
        self.nobody_is_passed_over(purposes.pop())
        self.there.append(taken)

    def nobody_is_passed_over(self, chosen: int) -> None:
        waiting = {c.purpose for c in self.open.values() if not c.sent and not c.done()}
        for purpose in range(PURPOSES):
            self.passed_over[purpose] = self.passed_over[purpose] + 1 if purpose in waiting else 0
        self.passed_over[chosen] = 0
        assert max(self.passed_over) <= PASSED_OVER_MAX + PURPOSES

    def arrive(self, first: int, second: int) -> None:
        """A message reaches the server: in order, or not; once, or twice."""
        if not self.there or self.over:
            return
        if not self.serving.can_read:
            return
        at = first % len(self.there) if second % 17 == 0 else 0
        message = self.there[at] if second % 19 == 0 else self.there.pop(at)
        self.hostile |= second % 17 == 0 or second % 19 == 0
        self.take_in(message)

    def invent(self, first: int, second: int) -> None:
        """A request comes that nobody asked."""
        if self.serving.can_read and not self.over and second % 8 == 0:
            self.hostile = True
            self.take_in([(first, second % 4)] * (1 + first % 2))

    def take_in(self, message: list[tuple[int, int]]) -> None:
        weighed = []
        for correlation, number in message:
            caller = self.callers[number] if number < len(self.callers) else Caller(number, 7, 11, 0, 0.0)
            weighed.append((correlation, number, caller.size, caller.answer_bytes))
        before = self.serving.unanswered_count
        try:
            refused = self.serving.add_requests(weighed)
        except Corrupt:
            assert self.hostile
            self.break_off(0, 0)
            return
        assert len(refused) == max(0, before + len(weighed) - REQUESTS_MAX)
        for call in refused:
            self.give_answer(call, 2)
        self.received.extend(number for _, number, _, _ in weighed[: len(weighed) - len(refused)])

    def start(self, first: int, second: int) -> None:
        del first, second
        calls = self.serving.start()
        self.calls.extend(calls)
        self.started.extend(call.request for call in calls)
        assert self.started == self.received[: len(self.started)], "carried out in the order they came"
        alone = len(self.calls) == 1 and not self.answers and not self.unsent
        assert not calls or alone or self.serving.held_bytes <= SERVE_WINDOW

    def answer(self, first: int, second: int) -> None:
        if not self.calls:
            return
        call = self.calls.pop(first % len(self.calls))
        size = min(call.answer_bytes + SLACK, ANSWERS[second % len(ANSWERS)])
        if second % 11 == 0:
            size, self.hostile = call.answer_bytes + SLACK + 1, True
        self.give_answer(call, size)
        assert not self.serving.answer(call, Answer(call.request, 1), 1), "answered twice"

    def give_answer(self, call: Call[int], size: int) -> None:
        taken = self.serving.answer(call, Answer(call.request, size), size)
        assert taken is not self.over
        if taken:
            self.answers += 1

    def send_answers(self, first: int, second: int) -> None:
        """The server hands a message to its carrier, which may not be rid of it yet."""
        del first, second
        if self.unsent:
            return
        taken = self.serving.pop_batch()
        if taken:
            self.unsent = [answer.size for _, answer in taken]
            self.answers -= len(taken)
            assert sum(self.unsent[:-1]) < BUNDLE
            self.back.append(taken)

    def sent(self, first: int, second: int) -> None:
        del first, second
        self.serving.sent()
        self.unsent = []

    def answers_arrive(self, first: int, second: int) -> None:
        if not self.back or self.over:
            return
        at = first % len(self.back) if second % 17 == 0 else 0
        self.hear(self.back[at] if second % 19 == 0 else self.back.pop(at))

    def invent_answer(self, first: int, second: int) -> None:
        if self.over or second % 8:
            return
        self.hostile = True
        self.hear([(first % (len(self.callers) + 3), Answer(-1, second % 100))])

    def hear(self, message: list[tuple[int, Answer]]) -> None:
        for correlation, answer in message:
            waiting = self.open.get(correlation)
            try:
                asked = self.asking.match_response(correlation, answer.size)
            except Corrupt:
                assert self.hostile, "an honest peer is cut off"
                self.break_off(0, 0)
                return
            if waiting is None:
                assert asked is None
                continue
            assert asked is not None
            assert asked.waiter is waiting
            assert waiting.sent, "answered before it was sent"
            assert answer.size <= waiting.answer_bytes + SLACK
            assert answer.number == waiting.number or self.hostile, "another's answer"
            del self.open[correlation]
            if not waiting.gone:
                waiting.settle("answer")

    def go_away(self, first: int, second: int) -> None:
        """A caller is cancelled."""
        del second
        waiting = [c for c in self.open.values() if not c.done()]
        if waiting:
            waiting[first % len(waiting)].gone = True

    def wait(self, first: int, second: int) -> None:
        """Time passes, and deadlines are swept when one may be due."""
        self.now += first % 4
        del second
        if self.now < self.asking.next_deadline:
            assert all(c.deadline > self.now for c in self.open.values()), "a deadline that nobody sees"
            return
        late = self.asking.expire(self.now)
        due = {c for c in self.open.values() if c.deadline <= self.now or (c.gone and not c.sent)}
        self.dropped(late, due, "deadline")

    def give_up(self, first: int, second: int) -> None:
        del second
        given = self.asking.abandon_matching(lambda asked: asked.waiter.number % 3 == first % 3)
        self.dropped(given, {c for c in self.open.values() if not c.gone and c.number % 3 == first % 3}, "given up")

    def dropped(self, told: list[Pending[int, str, Caller]], expected: set[Caller], outcome: str) -> None:
        assert {asked.waiter for asked in told} == {c for c in expected if not c.gone}
        for asked in told:
            assert asked.sent == asked.waiter.sent
            asked.waiter.settle(outcome)
        for caller in expected:
            del self.open[caller.correlation]

    def retire(self, first: int, second: int) -> None:
        if first % 5 == 0 and second % 3 == 0:
            self.asking.retire()

    def finish(self, first: int, second: int) -> None:
        if first % 5 == 0 and second % 3 == 0 and not self.there:
            self.serving.finish()

    def break_off(self, first: int, second: int) -> None:
        if (first * 31 + second) % 40:
            return
        left = self.asking.mark_broken()
        self.dropped(left, set(self.open.values()), "broke")
        self.serving.end()
        self.over = True
        self.calls, self.unsent, self.answers = [], [], 0
        self.there.clear()
        self.back.clear()
        assert self.asking.mark_broken() == []
        assert self.asking.pop_batch(self.now) == []

    def check(self) -> None:
        """What always holds."""
        assert self.asking.waiting_count <= WAITING_MAX
        unsent = [c for c in self.open.values() if not c.sent and not c.gone]
        assert self.asking.queued >= len(unsent)
        under_way = [c.size + c.answer_bytes for c in self.open.values() if c.sent]
        assert self.asking.in_flight_bytes == sum(under_way)
        assert sum(under_way) <= ASK_WINDOW or len(under_way) == 1
        present = {asked.waiter for asked in self.asking.waiting}
        assert {c for c in self.open.values() if not c.gone} <= present <= set(self.open.values())
        for caller in set(self.open.values()) - present:  # found to be gone when its turn to be sent came
            assert not caller.sent
            del self.open[caller.correlation]
        held = self.serving.held_bytes
        assert held >= 0
        waits = self.started != self.received
        assert not self.serving.can_read or (not waits and held < SERVE_WINDOW), "more is read than there is room for"
        if not (self.calls or self.answers or self.unsent or self.started != self.received):
            assert held == 0
            assert self.serving.unanswered_count == 0
        if self.asking.is_finished:
            assert not self.open
        if self.serving.is_finished and not self.over:
            assert (self.calls, self.answers, self.unsent) == ([], 0, [])


STEPS: dict[str, Callable[[World, int, int], Any]] = {
    step.__name__: step
    for step in (
        World.ask,
        World.ask_too_much,
        World.send,
        World.arrive,
        World.invent,
        World.start,
        World.answer,
        World.send_answers,
        World.sent,
        World.answers_arrive,
        World.invent_answer,
        World.go_away,
        World.wait,
        World.give_up,
        World.retire,
        World.finish,
        World.break_off,
    )
}

OFTEN = ("ask", "send", "arrive", "start", "answer", "send_answers", "sent", "answers_arrive")
"""What an undisturbed exchange does."""
Story = Iterable[tuple[str, int, int]]


def live(story: Story) -> None:
    """Tell the story to a new world, and end it: everybody was told something."""
    world = World()
    for name, first, second in story:
        world.step(name, first, second)
    world.break_off(0, 0)
    world.check()
    assert all(caller.done() for caller in world.callers)


def story_of(seed: int) -> Story:
    """A story of up to 300 steps that the seed tells again."""
    dice = random.Random(seed)
    names = OFTEN * 4 + tuple(STEPS)
    return [(dice.choice(names), dice.randrange(1_000), dice.randrange(1_000)) for _ in range(dice.randrange(300))]
