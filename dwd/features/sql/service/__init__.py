"""The layer between the APIs and the engine: limits, queueing, usage accounting and the record of every query."""
