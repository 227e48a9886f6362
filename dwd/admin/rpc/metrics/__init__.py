"""The Metrics service, and the history of all nodes behind it."""
