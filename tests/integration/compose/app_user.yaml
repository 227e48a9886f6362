# An application's user with a policy of its own, and a user without any.
services:
  minio:
    image: minio/minio
    command: server /data --console-address :9001
    environment:
      MINIO_ROOT_USER: root
      MINIO_ROOT_PASSWORD: root-secret
    volumes: ["data:/data"]
    healthcheck: { test: [CMD, mc, ready, local] }
  setup:
    image: minio/mc
    depends_on: { minio: { condition: service_healthy } }
    entrypoint:
      - bash
      - -c
      - |
        mc alias set s http://minio:9000 root root-secret
        mc mb --ignore-existing s/app s/media
        echo hello | mc pipe s/app/seed
        echo '{"Version": "2012-10-17", "Statement": [
          {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::app/*"]}]}' >/tmp/app.json
        mc admin policy create s app /tmp/app.json
        mc admin user info s app
        mc admin user add s app app-secret
        mc admin policy attach s app --user app
        mc admin user add s idle idle-secret
volumes: { data: {} }
x-keys: ["root:root-secret", "app:app-secret", "idle:idle-secret"]
