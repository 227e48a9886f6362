"""Takes calls of the admin API through the seam, whether they come by gRPC, by REST, from the console or a runbook."""
