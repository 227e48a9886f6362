"""Shows and follows runbook runs, and executes their scripts on the operator's machine."""
