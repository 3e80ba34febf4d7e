"""A small S3 store on loopback. Each subfolder is a bucket; it checks signatures, and lists two objects a page.
Slow tests start the real SeaweedFS instead."""

import hashlib
import hmac
import json
import os
import re
import socket
import subprocess
import urllib.parse
from xml.sax.saxutils import escape

from tests.e2e import source
from tests.e2e.cluster import wait_for
from tests.e2e.fleet import free_port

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
    etag = None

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
        is_signed, region = self.is_signed(path, query), self.server.region
        if in_host := re.match(r"(.+)\.localhost:", self.headers["Host"]):
            path, self.path = f"/{in_host[1]}{path}", f"/{in_host[1]}{self.path}"
        bucket = self.server.folder / path.split("/")[1]
        if self.server.is_virtual and not in_host:
            self.answer(400, "<Error><Code>PathStyleRequestNotAllowed</Code></Error>")
        elif region and f"/{region}/" not in self.headers.get("Authorization", ""):
            self.answer(400, f"<Error><Code>AuthorizationHeaderMalformed</Code><Region>{region}</Region></Error>")
        elif not is_signed:
            self.answer(403, f"<Error><Code>SignatureDoesNotMatch</Code><Message>{SESSION}</Message></Error>")
        elif not bucket.is_dir():
            self.answer(404, "<Error><Code>NoSuchBucket</Code></Error>")
        elif query:
            self.send_page(bucket, query["prefix"], query.get("continuation-token", ""))
        else:
            self.send_object(self.server.folder / path[1:])

    def send_object(self, file):
        self.etag = f'"{self.server.passing_version or file.stat().st_mtime_ns}"' if file.is_file() else None
        if self.etag and self.server.heeds_if_match and self.headers.get("If-Match", self.etag) != self.etag:
            self.answer(412, "<Error><Code>PreconditionFailed</Code></Error>")
        else:
            super().do_GET()
        self.etag = None

    def end_headers(self):
        if self.etag:
            self.send_header("ETag", self.etag)
        super().end_headers()

    def send_page(self, bucket, prefix, after):
        files = {str(file.relative_to(bucket)): file.stat() for file in bucket.rglob("*") if file.is_file()}
        keys = sorted(key for key in files if key.startswith(prefix) and key > after)
        page = "".join(f"<Contents><Key>{escape(key)}</Key><Size>{files[key].st_size}</Size>"
                       f"<ETag>&quot;{files[key].st_mtime_ns}&quot;</ETag></Contents>" for key in keys[:PAGE])
        if len(keys) > PAGE:
            page += f"<IsTruncated>true</IsTruncated><NextContinuationToken>{escape(keys[PAGE - 1])}</NextContinuationToken>"
        self.answer(200, f"<ListBucketResult>{page}</ListBucketResult>")


class Store(source.Source):
    def __init__(self, folder):
        super().__init__(folder)
        self.RequestHandlerClass = Handler
        self.secret = KEYS["AWS_SECRET_ACCESS_KEY"]
        self.passing_version = None  # an ETag that objects have whenever they are read, but never in a list
        self.heeds_if_match = True
        self.is_virtual, self.region = False, None  # it insists on BUCKET.localhost, and on signatures for that region


def start_server(stack, log, words, port, address="127.0.0.1"):
    process = stack.enter_context(subprocess.Popen(words, stdout=stack.enter_context(log.open("w")), stderr=subprocess.STDOUT,
                                                   cwd=log.parent))
    stack.callback(process.kill)

    def listens():
        assert process.poll() is None, log.read_text()
        with socket.socket() as probe:
            return probe.connect_ex((address, port)) == 0

    wait_for(f"port {port}", listens)


def start_store(stack, weed, folder, address="127.0.0.1", *others):
    """The real SeaweedFS. Returns the ports of its S3 API and of its filer, which takes uploads without a signature. Its certificate
    is valid for the other addresses, too."""
    names = ",".join(f"IP:{one}" for one in (address, *others))
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=store", "-addext",
                    f"subjectAltName={names}", "-keyout", "key.pem", "-out", "ca.pem"], cwd=folder, capture_output=True, check=True)
    keys = {"accessKey": KEYS["AWS_ACCESS_KEY_ID"], "secretKey": KEYS["AWS_SECRET_ACCESS_KEY"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [{"name": "shoal", "credentials": [keys], "actions": ["Read", "List"]}]}))
    (folder / "data").mkdir()
    ports = {f"{part}.port{kind}": free_port() for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")}
    start_server(stack, folder / "store.out",
                 [weed, "-logtostderr", "server", f"-ip={address}", f"-ip.bind={address}", "-dir=data", "-master.telemetry=false",
                  "-master.volumeSizeLimitMB=256", "-volume.max=32", "-s3", "-s3.config=s3.json", "-s3.cert.file=ca.pem",
                  "-s3.key.file=key.pem", "-s3.port.iceberg=0", *(f"-{name}={port}" for name, port in ports.items())], ports["s3.port"], address)
    return ports["s3.port"], ports["filer.port"]
