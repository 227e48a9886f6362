"""What the cluster survives: the cost of one more loss, the goals of buckets, maintenance, and autopilot."""
