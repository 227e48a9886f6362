"""The console's calls to the admin API, and the service that creates sign-in links."""
