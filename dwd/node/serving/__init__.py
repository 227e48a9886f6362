"""Opens the listeners, reports readiness, and drains requests at a stop. `listeners` starts them all."""
