"""Lists the version gates: for each feature, the first active version at which a cluster may use it.

To add a gate, add one line with the version of the unreleased series (`dwd.base.releases`), and run `make docs`.
Code compares the gate with a group's active version. A setting names its gate in `Setting.since`.

Invariant: the number of a gate never changes once it is released.
"""

from __future__ import annotations

DESCRIPTIONS: dict[int, list[str]] = {}
"""What each active version enables. docs/versions.md is generated from it."""


def _gate(version: int, description: str) -> int:
    DESCRIPTIONS.setdefault(version, []).append(description)
    return version


# Series 1.5
BUCKET_OWNERS = _gate(22, "A bucket's owner can be changed.")
LDAP_USERNAME = _gate(22, "Policies can use `ldap:username`.")
LDAP_IDENTITIES = _gate(22, "LDAP mappings follow their groups, and directories need no entryUUID.")
ACCOUNT_DENIALS = _gate(22, "A bucket policy can deny the whole account.")
REPLICATED_RECORDS = _gate(22, "Features store records that replicate between regions.")

# Series 1.4
APPROVAL_DELAY = _gate(21, "Operations that remove protection can wait for an approval.")
ARRAY_REBUILD_DRILL = _gate(21, "A drill can rehearse the rebuild of an array.")
BACKUP_CHECKPOINTS = _gate(21, "Backups keep checkpoints, scan on several nodes and adapt their holds.")
BACKUP_FORMAT_2 = _gate(21, "Backups are written in repository format 2.")
CONVERSION_TIME_LEFT = _gate(21, "A profile conversion records the time left.")
FAILOVER_LAG_LIMIT = _gate(21, "Automatic failover can have a limit on replication lag.")
IAM_DETAILS = _gate(21, "IAM has inline policies, tags, paths and the IAM API.")
KEY_OPTIONS = _gate(21, "A new access key can be disabled, or replace another.")
KEY_REUSE = _gate(21, "The later of two access keys with one ID wins in every region.")
LDAP = _gate(21, "Users can come from an LDAP directory.")
LEAVE_GRACE = _gate(21, "How long a region keeps its copies after leaving a bucket can be set.")
MINIO_WEBHOOKS = _gate(21, "Webhooks can receive MinIO's event format.")
REBUILD_DEADLINE = _gate(21, "Rebuilds can be given a deadline.")
REPLICATION_BATCHES = _gate(21, "Replication counts its backlog and reads versions in batches.")
RESHARDED_MIRRORS = _gate(21, "Split and merged shards start with their metadata mirrors.")
RESTORE_BUNDLES = _gate(21, "A restore stores small objects in bundles.")
RESTORE_SAMPLES = _gate(21, "A sample of a backup can be restored.")
REVERT_KEYS = _gate(21, "Objects can be reverted to earlier versions in batches.")
SCRUB_LIMITS = _gate(21, "Scrubbing obeys a yearly budget and a time window.")
SESSION_REVOCATION = _gate(21, "Temporary credentials can be revoked.")
SHARD_MAP_REPAIR = _gate(21, "The shard map can be repaired, and closed shards reopened.")
SHORT_LOCKOUTS = _gate(21, "Lockouts can be short, because nodes renew them.")
SIGN_ON_SECOND_FACTOR = _gate(21, "Single sign-on can require a second factor.")
SLO_OUTAGES = _gate(21, "SLOs infer outages from gaps in the nodes' history.")
SPLIT_BY_DATABASE_SIZE = _gate(21, "The database size at which a shard is split can be set.")
TIMED_DROP_CURSOR = _gate(21, "A region that drops copies records until when it missed no deletion.")
TOTP = _gate(21, "Operators can enroll for one-time passwords.")
WRITERS = _gate(21, "Object versions record who wrote them.")

# Series 1.3
AUTO_CONVERSION = _gate(20, "Profile auto also converts blocks whose scheme still fits the cluster.")
DIALECT_CHOICE = _gate(20, "The SQL dialect of the PostgreSQL port can be chosen.")
DISK_SHORTAGES = _gate(20, "Nodes report a shortage of space for metadata.")
EXTENDED_POLICIES = _gate(20, "Policies can name other services and `s3:LocationConstraint`.")
MINIO_COMPATIBILITY = _gate(20, "Buckets and users can behave as in MinIO.")
PIPELINED_BLOCKS = _gate(20, "Replication sends blocks in a pipeline.")
PROPOSAL_BATCHES = _gate(20, "Nodes accept batches of proposals.")
REDUNDANCY_MEANING = _gate(20, "The meaning of `fully_redundant` can be chosen.")
RESTORE_BLOCKS = _gate(20, "Restoring an archived object also moves its blocks in other shards.")
RETURN_DEVICE = _gate(20, "A device can be returned to service.")
SESSION_GROUPS = _gate(20, "A session token can hold a shortened list of OIDC groups.")
SHARED_BLOCK_MOVES = _gate(20, "Moving a large object to STANDARD also moves its shared blocks.")
SHARED_NAMED_KEYS = _gate(20, "Named encryption keys replicate between regions.")
SIGN_ON_SECRET = _gate(20, "Single sign-on can use a client secret.")
STORED_RUNBOOKS = _gate(20, "Operators can store their own runbooks.")
VAULT_AUTH_MOUNT = _gate(20, "The login to Vault can use any AppRole mount.")

# Series 1.2
AUDIT_QUOTA = _gate(19, "The audit log's quota can be set.")
AUDIT_RENEWAL = _gate(19, "The audit log can change its signing key, or start again.")
BUCKET_EVENT_WINDOW = _gate(19, "Events about buckets have their own retention limit.")
BUNDLE_ERASURE = _gate(19, "Deleted objects can be erased from their bundles on request.")
CLASSIFICATION_RECORDS = _gate(19, "A deleted bucket's classification and frameworks are kept.")
CONDITIONAL_LOCKS = _gate(19, "A change of an object lock detects concurrent changes.")
CONDITIONAL_QUOTAS = _gate(19, "A change of a quota detects concurrent changes.")
CONFLICT_DELETIONS = _gate(19, "A conflict records that a client deleted the losing version.")
CONFLICT_EDITS = _gate(19, "Edits of tags and ACLs survive the automatic resolution of a conflict.")
CONFLICT_REPLACEMENTS = _gate(19, "A closed conflict names the write that preserves its content.")
COUNT_VOTES = _gate(19, "Shards count the votes on strongly consistent writes.")
DEFERRED_MOVES = _gate(19, "A change of storage class that skipped blocks is retried.")
DELETED_BUCKET_KEYS = _gate(19, "The encryption keys of deleted buckets are kept for backups.")
DROP_COPIES = _gate(19, "A region can drop its copies of a bucket's objects.")
ENCRYPTION_OPTIONS = _gate(19, "Buckets and objects store the options of their encryption.")
IAM = _gate(19, "IAM has policies, groups, roles and identity providers.")
INHERITED_CHANGELOG = _gate(19, "Split and merged shards inherit the changelog and its holds.")
LINK_REVOCATION = _gate(19, "Shared links can be revoked.")
MERGE_BUCKETS = _gate(19, "Two regions' buckets with the same name can be merged.")
NEWER_CHECKSUMS = _gate(19, "Objects can use more checksum algorithms.")
NOTIFICATION_OUTBOX = _gate(19, "Shards record every notification event.")
POSTGRES_DIALECT = _gate(19, "New clusters use PostgreSQL's SQL dialect by default.")
REGION_LEASES = _gate(19, "Every node enforces its region's lease.")
REMOTE_FEATURES = _gate(19, "The features of a remote are detected and stored.")
RESTORE_ATTEMPTS = _gate(19, "Unfinished restores are recorded for their retries.")
RESTORE_REPAIRS = _gate(19, "A restore can replace the data of a damaged version.")
RUNBOOK_FENCING = _gate(19, "The calls of a runbook carry a fencing token.")
RUNBOOK_SPELLINGS = _gate(19, "Runbooks accept more spellings of durations and booleans.")
SAVED_STALLS = _gate(19, "Alerting stores when a long stall began.")
SIEM_MESSAGE_SIZE = _gate(19, "A SIEM sink can limit the size of messages.")
SQL_VIEW_OPTIONS = _gate(19, "SQL views of files can have options.")
VAULT_KEYS = _gate(19, "Vault can protect named encryption keys.")
VERSION_IMPORT = _gate(19, "Imports can keep the versions and locks of their source.")
WEBSITES = _gate(19, "Buckets can be served as websites.")

# Series 1.1
MIGRATIONS = _gate(18, "Groups keep a history of migrations, and can be rolled back.")
POSTGRES_SECTION = _gate(18, "The section `sql` of `dwd.toml` is named `postgres`.")

# Series 1.0
AUDIT_LOG = _gate(17, "The audit log has its own Raft group.")
CLASSIFICATION = _gate(17, "Every node enforces the classification of buckets.")
CONDITIONAL_DOCUMENTS = _gate(17, "A change of a bucket document detects concurrent changes.")
SCOPES = _gate(17, "Every node enforces the scopes of credentials.")
RECORD_TRANSACTIONS = _gate(16, "One command can change several records.")
SLO_COUNTERS = _gate(16, "The control group stores the counters of SLOs.")
DELETE_VERSIONS = _gate(15, "One command can delete several versions.")
EVENTS = _gate(15, "Cluster events are recorded.")
RAFT_RELAYS = _gate(15, "Members of a Raft group forward the log to learners.")
RESHARDING = _gate(15, "Shards are split, merged and balanced.")
SETTINGS_HISTORY = _gate(15, "Settings change atomically and have a history.")
SURVIVAL_GOALS = _gate(15, "Every node honors absences and survival goals.")
BUNDLES = _gate(14, "Small objects share blocks.")
UPDATE_BLOCKS = _gate(14, "One command can update several blocks.")
CHANGELOG = _gate(13, "Shards keep a changelog for backups.")
RECORDS = _gate(13, "Features store records in the control group.")
RESTORE_TRACKERS = _gate(13, "Shards track changes during a restore.")
PARTIAL_EXTENTS = _gate(12, "An extent can cover a part of a block.")
REGIONS = _gate(12, "Buckets and objects replicate between regions.")
REMOTE_TIERS = _gate(11, "Blocks can be stored in remote tiers.")
CONTENT_RULES = _gate(10, "Every node enforces content rules.")
DELETE_SEEN = _gate(9, "A deletion can depend on the object being unchanged.")
PART_CHECKSUMS = _gate(9, "The checksums of parts are stored.")
QUOTAS = _gate(8, "Quotas can be set.")
SCAN_CURSORS = _gate(8, "Shards store the positions of background scans.")
STORAGE_CLASSES = _gate(8, "Objects have storage classes.")
REMOTES = _gate(7, "Other servers can be registered as remotes.")
API_TOKENS = _gate(6, "API tokens can be issued.")
IDEMPOTENCY_KEYS = _gate(6, "Groups store the outcomes of requests with idempotency keys.")
BUCKET_DOCUMENTS = _gate(5, "Buckets have configuration documents.")
OBJECT_VERSIONING = _gate(5, "Objects can have versions.")
OPERATORS = _gate(4, "Operators can be added, renewed and revoked.")
BLOCK_HOLDINGS = _gate(3, "Shards count each bucket's blocks by scheme and health.")
CA_ROTATION = _gate(2, "The certificate authority can be rotated.")
