"""SLO counters: the total count and the bad count of each SLO over time."""
