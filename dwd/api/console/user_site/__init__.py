"""The console for S3 users. It has its own sessions and routes, and none of them calls the admin API."""
