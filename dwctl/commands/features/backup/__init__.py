"""dwctl backup and dwctl restore."""
