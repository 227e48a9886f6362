"""The REST API: objects, SQL, the admin API as JSON, health probes and metrics. The entry point is `server`."""
