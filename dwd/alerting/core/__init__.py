"""Values and decisions of alerting. Nothing here does I/O."""
