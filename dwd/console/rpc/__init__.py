"""Where the console meets generated code: its calls of the admin API, and the service that makes links."""
