"""The listener for PostgreSQL clients: psql, drivers, DBeaver and Grafana. See docs/design/sql-postgres.md."""
