# Every section of a cluster file, spelled as `dwctl export` spells it. The test fills in the placeholders.
remotes:
  archive: {endpoint: "$SERVER", region: eu-west-1, access_key: ARCHIVE, secret_key: {from_env: SECRET}}
settings:
  blocks.auto_convert: "off"
named_keys:
  payroll: {}
  retired: {enabled: false}
policies:
  photos:
    document:
      Version: "2012-10-17"
      Statement: [{Effect: Allow, Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/*"}]
    path: /media/
    description: Reads photos
    tags: {team: a}
    default_version: v2
    versions:
      v1: &listing {Version: "2012-10-17", Statement: [{Effect: Allow, Action: "s3:ListBucket", Resource: "*"}]}
providers:
  corp: {issuer: "$SERVER", audiences: [dwd]}
sign_on:
  corp: {client_id: dwd, rules: ["admin:sub=ann"], client_secret: {from_env: SECRET}, second_factors: [amr=mfa]}
groups:
  staff: {policies: [photos], path: /media/, inline_policies: {list: *listing}}
ldap:
  default:
    servers: ["ldap://127.0.0.1:1"]
    bind_dn: cn=dwd,dc=corp
    secret: {from_env: SECRET}
    user_base: dc=corp
    plaintext: true
    groups: ["staff:cn=staff,dc=corp"]
ldap_sign_on:
  default: {rules: ["admin:cn=storage,dc=corp"]}
roles:
  etl: {policies: [readonly], provider: corp, claims: ["sub=app:*"], seconds_max: 7200}
  paused: {enabled: false, policies: [photos]}
  guest:
    path: /media/
    description: Lists buckets
    tags: {team: a}
    inline_policies: {list: *listing}
    any_user: true
users:
  ann: {groups: [staff], roles: [etl], policies: [writeonly], no_new_buckets: true, quota: {bytes: 1048576}}
  bob: {enabled: false, minio_compatible: true}
  eva: {iam_api: true, path: /media/, tags: {team: a}, inline_policies: {list: *listing}}
keys:
  ANNKEY: {user: ann, secret: {from_env: SECRET}}
  BOBKEY:
    user: bob
    secret: {from_env: SECRET}
    enabled: false
    expires: "2099-01-01T00:00:00Z"
    policy: {Version: "2012-10-17", Statement: [{Effect: Allow, Action: "s3:GetObject", Resource: "*"}]}
buckets:
  photos: {owner: ann}
bucket_settings:
  objects.minio_compatible@bucket/photos: "on"
alert_channels:
  pager:
    kind: pagerduty
    endpoint: "$SERVER"
    secret: {from_env: SECRET}
    networks: [127.0.0.0/8]
    severities: [critical]
  chat: {kind: slack, secret_url: {from_env: URL}, networks: [127.0.0.0/8], severities: [none]}
escalations:
  nights: {matchers: [severity=critical], steps: [{channels: [chat]}, {after_seconds: 600, channels: [pager]}]}
alert_rules:
  NodeDown: {severity: info, for_seconds: 300}
slos:
  canary: {indicator: availability, target: 0.9, bucket: dwd-canary}
  fast: {indicator: latency, target: 0.99, bucket: photos, request_class: small, bound_seconds: 0.25}
  safe: {indicator: exposure, target: 0.999}
backup_repositories:
  main:
    location: "$REPOSITORY"
    recipients: ["$RECIPIENT"]
    upkeep: {content: {schedule: "0 3 29 2 *", zone: Europe/Berlin}}
backup_policies:
  canary: {repo: main, bucket: dwd-canary}
  photos: {repo: main, bucket: photos, schedule: "0 2 29 2 *", window_seconds: 3600, keep_daily: 7}
drills:
  full-restore: {schedule: "0 4 29 2 *", arguments: {repo: main}}
canaries:
  default: {every_seconds: 3600}
siem_sinks:
  splunk: {kind: splunk, endpoint: "http://127.0.0.1:$PORT", secret: {from_env: SECRET}, networks: [127.0.0.0/8]}
runbooks:
  greet:
    source: |
      name: greet
      steps:
        - notify: hello
