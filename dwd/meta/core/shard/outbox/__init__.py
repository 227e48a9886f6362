"""The transactional outbox of bucket notifications: events wait here until their webhook has taken them."""
