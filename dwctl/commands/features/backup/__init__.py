"""dwctl backup and dwctl restore: create, verify, prune and restore backups."""
