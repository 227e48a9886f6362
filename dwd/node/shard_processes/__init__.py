"""Processes that apply the log entries of shards, so that applying takes no time from the daemon."""
