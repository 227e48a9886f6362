"""SLO counters, which record over time how many events each SLO covered and how many of them were bad."""
