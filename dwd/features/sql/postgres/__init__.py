"""The listener for PostgreSQL clients: psql, drivers, DBeaver and Grafana. See docs/sql.md#the-postgresql-port."""
