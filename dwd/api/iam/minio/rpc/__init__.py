"""The admin calls of MinIO that translate messages of the admin API."""
