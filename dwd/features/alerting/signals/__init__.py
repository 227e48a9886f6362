"""Exports cluster state as gauges, so that alert rules can evaluate what `dwctl status` and `dwctl doctor` show."""
