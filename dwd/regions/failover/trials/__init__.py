"""Tries whether this region serves its replicated buckets alone. The entry point is `runner.TrialRunner`."""
