"""Rules and records of notifications, without I/O."""
