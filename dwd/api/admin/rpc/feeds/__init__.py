"""Streams the finished requests and the log lines of all nodes, for `dwctl trace` and `dwctl logs`."""
