# Two webhook targets, which the script itself receives.
services:
  minio:
    image: minio/minio
    command: server /data
    environment:
      MINIO_ROOT_USER: root
      MINIO_ROOT_PASSWORD: root-secret
      MINIO_NOTIFY_WEBHOOK_ENABLE: "on"
      MINIO_NOTIFY_WEBHOOK_ENDPOINT: http://setup:8000/plain
      MINIO_NOTIFY_WEBHOOK_ENABLE_PRIMARY: "on"
      MINIO_NOTIFY_WEBHOOK_ENDPOINT_PRIMARY: http://setup:8000/hooks/s3
      MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN_PRIMARY: hook-secret
    volumes: ["data:/data"]
    healthcheck: { test: [CMD, mc, ready, local] }
  setup:
    image: minio/mc
    depends_on: { minio: { condition: service_healthy } }
    entrypoint:
      - bash
      - -c
      - |
        python -c 'from http.server import *
        class Hook(BaseHTTPRequestHandler):
            def do_POST(self):
                self.rfile.read(int(self.headers["Content-Length"]))
                print(self.path, self.headers["Authorization"], flush=True)
                self.send_response(200)
                self.end_headers()
        ThreadingHTTPServer(("127.0.0.1", 8000), Hook).serve_forever()' >/tmp/events &
        until curl -s http://setup:8000 >/dev/null; do sleep 0.2; done
        mc alias set s http://minio:9000 root root-secret
        mc mb -p s/app s/media
        mc event add -p s/app arn:minio:sqs::PRIMARY:webhook --event put
        mc event add -p s/media arn:minio:sqs::_:webhook --event put
        mc event add s/app arn:minio:sqs::UNKNOWN:webhook --event delete
        for bucket in app media; do echo hello | mc pipe s/$$bucket/seed; done
        timeout 30 sh -c 'until grep "/hooks/s3 Bearer hook-secret" /tmp/events; do sleep 0.2; done'
        timeout 30 sh -c 'until grep "/plain None" /tmp/events; do sleep 0.2; done'
volumes: { data: {} }
x-keys: ["root:root-secret"]
