"""Service level objectives: counts requests and time, keeps error budgets, and reports on each month."""
