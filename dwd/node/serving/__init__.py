"""Opens the listeners, reports readiness, and drains requests at shutdown. The entry point is `listeners`."""
