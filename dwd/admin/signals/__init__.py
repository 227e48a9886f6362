"""The state of the cluster as gauges, so that rules can judge what `dwctl status` and `dwctl doctor` show."""
