"""The system tables of one query: who may scan which, and those whose rows come as the admin API gets them."""
