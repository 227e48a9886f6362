"""Makes a shard a Paxos acceptor for the keys of strong buckets. `dwd.strong` is the proposer."""
