"""The Slos service: service level objectives and their error budgets."""
