"""Makes the decisions of a regional rollout, without I/O."""
