"""Takes backups and archives changes."""
