"""The Sql service, which runs operators' queries and lists the queries of all users."""
