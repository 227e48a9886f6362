"""The built-in time-series database. Each node stores its own metrics, and a query merges those of all nodes."""
