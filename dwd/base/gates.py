"""Lists the version gates: for each feature, the first active version at which a cluster may use it.

To add a gate, add one line with the version of the unreleased series (`dwd.base.releases`), and run `make docs`.
Code compares the gate with a group's active version. A setting names its gate in `Setting.since`.
Only the state machines use gates up to 22, to replay old logs. All other code may assume that version.

Invariant: the number of a gate never changes once it is released.
"""

DESCRIPTIONS: dict[int, list[str]] = {}
"""What each active version enables. docs/versions.md is generated from it."""


def _gate(version: int, description: str) -> int:
    DESCRIPTIONS.setdefault(version, []).append(description)
    return version


# Series 2.0
RESERVATIONS = _gate(23, "One region decides each conditional write.")
SHARED_AUDIT_LEVELS = _gate(23, "The audit level of a bucket replicates between regions.")
RESTORE_NOTICES = _gate(23, "A region tells the others which buckets it restores.")
LOSS_TRACKERS = _gate(23, "Deletions stay tracked after a restore that ended with a loss.")
OWNER_GRANTS = _gate(23, "Creating a bucket gives no rights to it beyond the creator's policies.")
KEPT_COPIES = _gate(23, "A region that an S3 request removes from a bucket keeps its copies.")
TRASH_ERASURE = _gate(23, "The bytes of purged objects leave the disks after a week.")
TRASH_WEIGHTS = _gate(23, "The space of an entry in the trash is judged by all of its blocks.")
UNCOUNTED_TRASH = _gate(23, "Deleted buckets do not count toward the control group's limit of records.")
THINNED_STATES = _gate(23, "The trash records where it has dropped states of an often rewritten key.")
USER_RESTORES = _gate(23, "A job can restore a folder with the rights of the user who started it.")
OLD_VERSION_COUNTS = _gate(23, "Shards count noncurrent versions and delete markers apart from current objects.")
REMOTE_OPTIONS = _gate(23, "Mirrors can leave out tags, and remotes can use a node's role.")
NODE_SETTINGS = _gate(23, "The cluster stores node settings and S3 certificates.")
ADDED_DEVICES = _gate(23, "dwctl can add disks to a running node, and restart nodes.")
OPENED_NODES = _gate(23, "dwctl can open a store of one node to other nodes.")
CLUSTER_NAMES = _gate(23, "A cluster can be renamed.")
REPLICATED_REVOCATIONS = _gate(23, "Every node reads the revoked links that replicate between regions.")
COMBINED_BUCKET_COMMANDS = _gate(23, "One command changes a bucket and stores the records of that change.")

# Series 1.5
BUCKET_OWNERS = _gate(22, "A bucket's owner can be changed.")
WEBHOOK_ADDRESSES = _gate(22, "A webhook can have a path in its address, any token, and the name `_`.")
REPLICATED_RECORDS = _gate(22, "Features store records that replicate between regions.")
CHANGED_SHARES = _gate(22, "Shards list their changed buckets, so replication between regions reads only those.")
TRASH = _gate(22, "Deleted and overwritten objects stay in a trash.")
LAYOUT_GAPS = _gate(22, "Any unused layout can retire, even if an older one is still in use.")

# Series 1.4
IAM_DETAILS = _gate(21, "IAM has inline policies, tags, paths and the IAM API.")
KEY_OPTIONS = _gate(21, "A new access key can be disabled, or replace another.")
REPLICATION_BATCHES = _gate(21, "Replication counts its backlog and reads versions in batches.")
RESHARDED_MIRRORS = _gate(21, "Split and merged shards start with their metadata mirrors.")
RESTORE_BUNDLES = _gate(21, "A restore stores small objects in bundles.")
REVERT_KEYS = _gate(21, "Objects can be reverted to earlier versions in batches.")
SHARD_MAP_REPAIR = _gate(21, "The shard map can be repaired, and closed shards reopened.")
WRITERS = _gate(21, "Object versions record who wrote them.")

# Series 1.3
PROPOSAL_BATCHES = _gate(20, "Nodes accept batches of proposals.")
RESTORE_BLOCKS = _gate(20, "Restoring an archived object also moves its blocks in other shards.")
RETURN_DEVICE = _gate(20, "A device can be returned to service.")
SHARED_BLOCK_MOVES = _gate(20, "Moving a large object to STANDARD also moves its shared blocks.")
SHARED_NAMED_KEYS = _gate(20, "Named encryption keys replicate between regions.")

# Series 1.2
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
DROP_COPIES = _gate(19, "A region can drop its copies of a bucket's objects.")
IAM = _gate(19, "IAM has policies, groups, roles and identity providers.")
INHERITED_CHANGELOG = _gate(19, "Split and merged shards inherit the changelog and its holds.")
MERGE_BUCKETS = _gate(19, "Two regions' buckets with the same name can be merged.")
NOTIFICATION_OUTBOX = _gate(19, "Shards record every notification event.")
RESTORE_REPAIRS = _gate(19, "A restore can replace the data of a damaged version.")
VERSION_IMPORT = _gate(19, "Imports can keep the versions and locks of their source.")

# Series 1.1
MIGRATIONS = _gate(18, "Groups keep a history of migrations, and can be rolled back.")
POSTGRES_SECTION = _gate(18, "The section `sql` of `dwd.toml` is named `postgres`.")

# Series 1.0
AUDIT_LOG = _gate(17, "The audit log has its own Raft group.")
RECORD_TRANSACTIONS = _gate(16, "One command can change several records.")
SLO_COUNTERS = _gate(16, "The control group stores the counters of SLOs.")
DELETE_VERSIONS = _gate(15, "One command can delete several versions.")
EVENTS = _gate(15, "Cluster events are recorded.")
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
