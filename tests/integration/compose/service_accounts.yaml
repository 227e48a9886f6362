# Fixed keys for the root user and for another, one of them with a narrower policy.
services:
  minio:
    image: minio/minio
    command: server /data
    environment:
      MINIO_ROOT_USER: root
      MINIO_ROOT_PASSWORD: root-secret
    volumes: ["data:/data"]
    healthcheck: { test: [CMD, curl, -f, "http://localhost:9000/minio/health/live"] }
  setup:
    image: minio/mc
    depends_on: { minio: { condition: service_healthy } }
    entrypoint:
      - bash
      - -c
      - |
        mc alias set s http://minio:9000 root root-secret
        mc mb -p s/app
        echo hello | mc pipe s/app/seed
        mc admin user add s app app-secret
        mc admin policy attach s readwrite --user app
        echo '{"Version": "2012-10-17", "Statement": [
          {"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::app/*"]}]}' >/tmp/read.json
        mc admin user svcacct info s narrow ||
          mc admin user svcacct add s app --access-key narrow --secret-key narrow-secret --policy /tmp/read.json
        mc admin accesskey create s --access-key backup --secret-key backup-secret
volumes: { data: {} }
# MinIO fails when an existing key is created again. In dwd, the repeat succeeds.
x-repeats-only-in-dwd: [mc admin accesskey create]
x-keys: ["app:app-secret", "narrow:narrow-secret", "backup:backup-secret"]
