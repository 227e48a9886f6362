"""The door for clients of PostgreSQL: psql, drivers, DBeaver and Grafana. See docs/design/sql-postgres.md."""
