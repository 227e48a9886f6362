"""Events: the one ordered history of what happened to the cluster, and why."""
