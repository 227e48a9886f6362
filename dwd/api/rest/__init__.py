"""The REST API: objects, SQL, the admin API as JSON, health probes and metrics. A request enters in `server`."""
