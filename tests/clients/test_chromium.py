"""Chromium: a page of another origin stores and reads objects where the rules of their bucket let it, else not."""

import json
import queue
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from botocore.config import Config

from tests.clients.cluster import COMMAND_SECONDS, S3, program

OFFLINE = ("--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync")
MOOD = {"x-amz-meta-mood": "good"}
"""A header that no plain form sends: before it sends one, a browser asks whether it may."""
PAGE = """<!doctype html><script type="module">
const {put, get, closed, headers} = WISH
const ask = (url, options) => fetch(url, options).then(
  async answer => [answer.status, await answer.text(), answer.headers.get("x-amz-meta-mood")],
  error => error.name)
const said = [await ask(put, {method: "PUT", body: "hello", headers}), await ask(get), await ask(closed)]
await fetch("/", {method: "POST", body: JSON.stringify(said)})
</script>"""


class Site:
    """A web site of one page. `told` is what the page found."""

    def __init__(self) -> None:
        self.page = ""
        self.told: queue.Queue[Any] = queue.Queue()
        site = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self._answer(site.page.encode() if self.path == "/" else b"")

            def do_POST(self) -> None:
                site.told.put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
                self._answer(b"")

            def _answer(self, body: bytes) -> None:
                self.send_response(200)
                self.send_header("Content-Type", "text/html")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_: object) -> None:
                """Nobody reads it."""

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.origin = f"http://127.0.0.1:{self.server.server_port}"


@contextmanager
def site() -> Iterator[Site]:
    made = Site()
    serving = threading.Thread(target=made.server.serve_forever)
    serving.start()
    try:
        yield made
    finally:
        made.server.shutdown()
        serving.join()
        made.server.server_close()


def test_page_of_another_origin_may_do_what_the_rules_say(s3: S3, bucket: str, tmp_path: Path) -> None:
    chromium, client = program("chromium"), s3.boto3(config=Config(signature_version="s3v4"))
    client.create_bucket(Bucket=f"{bucket}-closed")
    client.put_object(Bucket=f"{bucket}-closed", Key="k", Body=b"secret")

    def link(method: str, **wanted: Any) -> str:
        return str(client.generate_presigned_url(method, Params={"Key": "k", **wanted}))

    with site() as page:
        rule = {
            "AllowedOrigins": [page.origin],
            "AllowedMethods": ["GET", "PUT"],
            "AllowedHeaders": ["x-amz-meta-*", "content-type"],
            "ExposeHeaders": ["x-amz-meta-mood"],
        }
        client.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
        wish = {
            "put": link("put_object", Bucket=bucket, Metadata={"mood": "good"}),
            "get": link("get_object", Bucket=bucket),
            "closed": link("get_object", Bucket=f"{bucket}-closed"),
            "headers": MOOD,
        }
        page.page = PAGE.replace("WISH", json.dumps(wish))
        options = ("--headless=new", "--no-sandbox", "--disable-gpu", f"--user-data-dir={tmp_path}", *OFFLINE)
        with subprocess.Popen([chromium, *options, page.origin], stderr=subprocess.DEVNULL) as browser:
            try:
                told = page.told.get(timeout=COMMAND_SECONDS)
            finally:
                browser.terminate()
    assert told == [[200, "", None], [200, "hello", "good"], "TypeError"]
