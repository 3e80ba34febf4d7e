"""A small S3 store on loopback. Each subfolder is a bucket; it checks signatures, and lists two objects a page."""

import hashlib
import hmac
import os
import re
import urllib.parse
from xml.sax.saxutils import escape

from tests.e2e import source

KEYS = {"AWS_ACCESS_KEY_ID": "shoal-test", "AWS_SECRET_ACCESS_KEY": "hidden/secret+" * 5}  # longer than HMAC's block
SESSION = "hidden-session"
PAGE = 2


def set_environment(monkeypatch, **variables):
    """Programs get these, and none of this machine's own keys, endpoints or proxies."""
    for name in [name for name in os.environ if re.match(r"(?i)AWS_|HF_(?!ENDPOINT)|HUGGING|XDG_CACHE|.*_proxy$", name)]:
        monkeypatch.delenv(name)
    for name, value in variables.items():
        monkeypatch.setenv(name, str(value))


class Handler(source.Handler):
    def answer(self, code, text):
        self.send_response(code)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())

    def is_signed(self, path, query):
        said = re.search(r"Credential=[^/]+/(\S+), SignedHeaders=(\S+), Signature=(\w+)", self.headers.get("Authorization", ""))
        if not said or self.headers["x-amz-security-token"] != SESSION:
            return False
        scope, names, signature = said.groups()
        request = ["GET", urllib.parse.quote(path), urllib.parse.urlencode(sorted(query.items()), quote_via=urllib.parse.quote),
                   *(f"{name}:{self.headers[name]}" for name in names.split(";")), "", names, hashlib.sha256().hexdigest()]
        text = ["AWS4-HMAC-SHA256", self.headers["x-amz-date"], scope, hashlib.sha256("\n".join(request).encode()).hexdigest()]
        key = f"AWS4{self.server.secret}".encode()
        for part in (*scope.split("/"), "\n".join(text)):
            key = hmac.digest(key, part.encode(), "sha256")
        return key.hex() == signature

    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        path, query = urllib.parse.unquote(url.path), dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        bucket = self.server.folder / path.split("/")[1]
        if not self.is_signed(path, query):
            self.answer(403, f"<Error><Code>SignatureDoesNotMatch</Code><Message>{SESSION}</Message></Error>")
        elif not bucket.is_dir():
            self.answer(404, "<Error><Code>NoSuchBucket</Code></Error>")
        elif query:
            self.send_page(bucket, query["prefix"], query.get("continuation-token", ""))
        else:
            super().do_GET()

    def send_page(self, bucket, prefix, after):
        files = {str(file.relative_to(bucket)): file.stat() for file in bucket.rglob("*") if file.is_file()}
        keys = sorted(key for key in files if key.startswith(prefix) and key > after)
        page = "".join(f"<Contents><Key>{escape(key)}</Key><Size>{files[key].st_size}</Size>"
                       f"<ETag>{files[key].st_mtime_ns}</ETag></Contents>" for key in keys[:PAGE])
        if len(keys) > PAGE:
            page += f"<IsTruncated>true</IsTruncated><NextContinuationToken>{escape(keys[PAGE - 1])}</NextContinuationToken>"
        self.answer(200, f"<ListBucketResult>{page}</ListBucketResult>")


class Store(source.Source):
    def __init__(self, folder):
        super().__init__(folder)
        self.RequestHandlerClass = Handler
        self.secret = KEYS["AWS_SECRET_ACCESS_KEY"]
