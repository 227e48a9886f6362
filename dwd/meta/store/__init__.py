"""The databases on disk: their generations, the writer that applies commands, and the readers that answer queries."""
