"""Stores the event history: one ordered list of what happened to the cluster, with the cause of each event."""
