# Changes to every_kind.yaml that together touch every field that can change. The test fills in the placeholders.
remotes:
  archive:
    endpoint: https://localhost:1
    region: eu-west-2
    virtual_host: true
    authority: $AUTHORITY
    access_key: OTHER
    secret_key: {from_env: ROTATED}
    session_token: {from_env: ROTATED}
  spare: {source: profile, profile: backup}
settings:
  blocks.auto_convert: "on"
named_keys:
  spare: {enabled: false}
  retired: {enabled: true}
policies:
  photos:
    document: &policy {Version: "2012-10-17", Statement: [{Effect: Allow, Action: "s3:*", Resource: "*"}]}
    path: /other/
    description: Allows everything
    tags: {team: b}
    default_version: v3
    versions: {v2: *policy}
providers:
  spare: {issuer: "https://127.0.0.1:1", audiences: [other], authority: $AUTHORITY, key_set: $KEY_SET}
sign_on:
  corp:
    client_id: other
    rules: ["admin:sub=bob"]
    scopes: [groups]
    client_secret: {from_env: ROTATED}
    second_factors: [acr=gold]
groups:
  staff: {policies: [], path: /other/, inline_policies: {all: *policy}}
ldap:
  default:
    servers: ["ldaps://127.0.0.1:$PORT"]
    bind_dn: cn=dwd,dc=other
    secret: {from_env: ROTATED}
    user_base: dc=other
    group_base: ou=groups,dc=other
    user_filter: (employeeType=staff)
    login_attribute: mail
    authority: $AUTHORITY
    plaintext: false
    sync_seconds: 1h
    policies: ["photos:cn=media,ou=groups,dc=other"]
    groups: ["staff:cn=staff,ou=groups,dc=other"]
ldap_sign_on:
  default: {rules: ["auditor:cn=storage,dc=corp"]}
roles:
  etl: {enabled: false, policies: [], claims: ["sub=*"], seconds_max: 1h}
  guest:
    path: /other/
    description: Allows everything
    tags: {}
    inline_policies: {list: *policy}
    any_user: false
users:
  ann:
    enabled: false
    no_new_buckets: false
    minio_compatible: true
    policies: []
    groups: []
    roles: []
    quota: {}
    quota_all_regions: {objects: 5}
  eva: {iam_api: false, path: /, tags: {site: b}, inline_policies: {}}
keys:
  ANNKEY: {secret: {from_env: ROTATED}, enabled: false, expires: 2098-01-01, policy: *policy}
buckets:
  photos:
    profile: none
    tier: individual
    criticality: low
    allow_fallback: true
    compression: zstd:7
    encryption: true
    named_key: payroll
    versioning: Enabled
    object_lock: governance:1d
    ownership: ObjectWriter
    block_public_access: false
    replication: {regions: [eu]}
    acl: [{grantee: bob, permission: READ}]
    policy: {Statement: [{Effect: Allow, Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/*"}]}
    lifecycle: {Rules: [{Status: Enabled, Filter: {}, Expiration: {Date: 2040-01-01}}]}
    cors: {CORSRules: [{AllowedOrigins: ["*"], AllowedMethods: [GET]}]}
    website: {IndexDocument: {Suffix: index.html}}
    tags: {team: a}
    logging: {bucket: photos, prefix: logs/}
    notifications: [{id: new, remote: archive, events: ["s3:ObjectCreated:*"]}]
    notification_paths: {from_env: PATHS}
    encryption_options: {bucket_key: true}
    quota: {objects: 5}
    quota_all_regions: {objects: 5}
    rules: {max_size: 1MiB}
bucket_settings:
  objects.minio_compatible@bucket/photos: "off"
alert_channels:
  pager:
    kind: opsgenie
    secret: {from_env: ROTATED}
    endpoint: https://127.0.0.1:1
    severities: [none]
    matchers: [rule=NodeDown]
    networks: [127.0.0.1/32]
    authority: $AUTHORITY
    opsgenie: {teams: [storage]}
  chat: {secret_url: {from_env: OTHER_URL}, reports: true}
  spare: {email: {sender: b@example.org, recipients: [b@example.org]}}
escalations:
  nights: {matchers: [], steps: [{channels: [chat]}], remind_seconds: 2h, group_by: [rule]}
alert_rules:
  NodeDown: {disabled: true, severity: warning, for_seconds: 10m, resolve_seconds: 10m}
  FollowerLagging: {threshold: 20000}
slos:
  fast: {indicator: availability, target: 0.9, bucket: "", request_class: null, bound_seconds: 0}
backup_repositories:
  main: {recipients: [$OTHER_RECIPIENT], escrows: [$ESCROW], upkeep: {content: {schedule: "off"}}}
backup_policies:
  canary:
    repo: spare
    bucket: photos
    prefix: a/
    schedule: "0 1 29 2 *"
    zone: Asia/Tokyo
    window_seconds: 1h
    continuous: true
    urgent: true
    bytes_per_second: 400Mbit/s
    hold_bytes: 1GiB
    rpo_objective_seconds: 1h
    archive_interval_seconds: 1m
    keep_last: 1
    keep_daily: 1
    keep_weekly: 1
    keep_monthly: 1
    keep_yearly: 1
    keep_point_in_time_days: 1w
  photos: {hold_bytes_fixed: true}
drills:
  full-restore: {schedule: "0 5 29 2 *", zone: Asia/Tokyo, window_seconds: 1h, arguments: {repo: spare}}
canaries:
  default: {every_seconds: 30m}
siem_sinks:
  splunk:
    kind: elastic
    endpoint: https://127.0.0.1:1
    secret: {from_env: ROTATED}
    user: dwd
    index: audit
    security_only: true
    networks: [127.0.0.1/32]
    authority: $AUTHORITY
  spare: {message_bytes_max: 4KiB}
runbooks:
  greet: {source: "{name: greet, steps: [{notify: goodbye}]}"}
