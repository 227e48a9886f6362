"""The Sql service: runs the queries of operators, and shows those of everybody."""
