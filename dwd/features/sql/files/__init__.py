"""The objects that queries read as files, and the views that name them. See docs/sql.md#files-in-sql."""
