"""Takes backups, and continuously copies later changes to the backup repository."""
