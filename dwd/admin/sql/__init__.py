"""What SQL needs of the admin API: roles, scopes and other nodes."""
