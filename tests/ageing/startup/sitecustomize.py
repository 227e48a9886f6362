"""Python imports this at the start of every process of a run, including gateway workers and device processes."""

from tests.ageing.clock import follow_calendar

follow_calendar()
