"""The history of events, as operators ask for it."""
