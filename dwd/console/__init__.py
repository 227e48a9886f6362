"""The web console at /ui of the admin listener: pages that the daemon renders from its own admin API."""
