"""dwctl sql: runs queries and shows the query activity of all users."""
