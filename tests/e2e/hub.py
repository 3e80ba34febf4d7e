"""A small model hub on loopback, as `shoal pull` meets it: one server with the API, another (the CDN) with large files.

Repositories are dictionaries of files. What may go wrong is switched on by a test: connections that break, ranges that are
ignored, wrong bytes, refusals, mirrors without this or that. Every request is kept, with the host that got it.
"""

from __future__ import annotations

import functools
import hashlib
import json
import ssl
import threading
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

COMMIT = "c0ffee" + "0" * 34
LARGE = 10_000  # bytes from which on a file comes from the CDN, and has a SHA-256
PAGE = 3  # files of a page of the list


def git_digest(data: bytes) -> str:
    return hashlib.sha1(b"blob %d\0" % len(data) + data).hexdigest()


@functools.lru_cache(8)  # a benchmark asks for many ranges of a large file
def etag(data: bytes) -> str:
    return hashlib.md5(data).hexdigest()


@functools.lru_cache(8)
def digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest() if len(data) >= LARGE else git_digest(data)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Server

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def answer(self, code: int, headers: dict[str, Any], body: bytes = b"") -> None:
        self.send_response(code)
        for name, value in {"Content-Length": len(body), **headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def refuse(self, code: int, error: str = "", **headers: Any) -> None:
        self.answer(code, {**({"X-Error-Code": error} if error else {}), **headers})

    def do_GET(self) -> None:
        hub, path = self.server.hub, urllib.parse.urlsplit(self.path)
        with hub.lock:
            hub.asked.append((self.server.name, self.command, self.path, dict(self.headers)))
            refusal = hub.refusals.pop(0) if hub.refusals and self.server.name == "hub" else None
        if refusal:
            self.refuse(refusal[0], **refusal[1])
        elif self.headers.get("Authorization") == "Bearer expired":  # also for public files
            self.refuse(401, **{"X-Error-Message": "Invalid credentials in Authorization header"})
        elif path.path in hub.moved:
            self.refuse(302, Location=hub.moved[path.path])
        elif self.server.name == "cdn":
            data = hub.blobs.get(path.path.lstrip("/"))
            self.send_file(data) if data is not None else self.refuse(404)
        elif path.path.startswith("/api/resolve-cache/"):
            data = hub.blobs[path.path.rsplit("/", 1)[1]]
            commit = {"X-Repo-Commit": hub.commit} if hub.says_commit else {}
            self.answer(200, {**commit, "ETag": f'"{git_digest(data)}"'}, data)
        elif path.path.startswith("/api/models/"):
            self.send_list(path)
        else:
            self.resolve(path.path)

    do_HEAD = do_GET

    def send_list(self, path: urllib.parse.SplitResult) -> None:
        hub = self.server.hub
        owner, name, kind, revision = path.path.removeprefix("/api/models/").split("/", 3)
        files = hub.repos.get(f"{owner}/{name}")
        if kind not in hub.lists:
            self.refuse(404)
        elif files is None:
            self.refuse(401, "RepoNotFound")
        elif urllib.parse.unquote(revision) not in ("main", hub.commit):
            self.refuse(404, "RevisionNotFound")
        elif kind == "revision":
            answer = {"sha": hub.commit, "siblings": [{"rfilename": file} for file in files]}
            self.answer(200, {}, json.dumps(answer).encode())
        else:
            first = int(dict(urllib.parse.parse_qsl(path.query)).get("cursor", 0))
            page = list(files.items())[first : first + PAGE]
            entries = [{"type": "file", "path": file, "size": hub.sizes.get(file, len(data)), "oid": git_digest(data),
                        **({"lfs": {"oid": digest(data)}} if len(data) >= LARGE else {})} for file, data in page]
            link = f'<{hub.url}{path.path}?recursive=true&cursor={first + PAGE}>; rel="next"'
            more = {"Link": link} if first + PAGE < len(files) else {}
            self.answer(200, more, json.dumps([{"type": "directory", "path": "x", "oid": ""}, *entries]).encode())

    def resolve(self, path: str) -> None:
        hub = self.server.hub
        owner, name, _, revision, file = path.lstrip("/").split("/", 4)
        repo, file = f"{owner}/{name}", urllib.parse.unquote(file)
        if repo in hub.gated and self.headers.get("Authorization") != "Bearer secret":
            return self.refuse(401, "GatedRepo")
        if repo not in hub.repos:
            return self.refuse(401, "RepoNotFound")
        if file not in hub.repos[repo]:
            return self.refuse(404, "EntryNotFound")
        data = hub.repos[repo][file]
        size = hub.sizes.get(file, len(data))
        commit = {"X-Repo-Commit": hub.commit} if hub.says_commit else {}
        hub.blobs[digest(data)] = data
        if len(data) < LARGE:
            return self.answer(307, {**commit, "Location": f"/api/resolve-cache/{digest(data)}"})
        linked = {"X-Linked-Etag": f'"{digest(data)}"', "X-Linked-Size": size} if hub.links else {}
        return self.answer(302, {**commit, **linked, "Location": f"{hub.cdn}/{digest(data)}"})

    def send_file(self, data: bytes) -> None:
        """The CDN's answer, with all that may happen to it."""
        hub = self.server.hub
        asked = self.headers.get("Range", "")
        begin, _, last = asked.removeprefix("bytes=").partition("-") if hub.ranges else ("", "", "")
        first = int(begin or 0)
        data = hub.other_bytes or data
        if first >= len(data) > 0:
            return self.refuse(416)
        if hub.wants_bounds and not last and self.command == "GET":
            return self.refuse(400)
        body = data[first:int(last) + 1 if last else None]
        self.send_response(206 if first or last else 200)
        if first or last:
            self.send_header("Content-Range", f"bytes {first}-{first + len(body) - 1}/{len(data)}")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", f'"{etag(data)}"')
        self.end_headers()
        if self.command == "HEAD":
            return None
        with hub.lock:
            cut = hub.breaks.pop(0) if hub.breaks else None
        self.wfile.write(body[:cut])
        self.wfile.flush()
        if cut is not None:
            hub.broke.set()
            try:
                while hub.trickles and not hub.released.wait(0.1):
                    self.wfile.write(body[cut:cut + 20])
                    cut += 20
            except ConnectionError:
                pass  # the client has had enough
            if hub.holds:
                hub.released.wait(60)
            self.close_connection = True
        return None


class Server(ThreadingHTTPServer):
    daemon_threads = True
    request_queue_size = 64  # a download opens 32 connections at once

    def __init__(self, hub: Hub, name: str, tls: ssl.SSLContext | None = None) -> None:
        super().__init__((hub.address, 0), Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.hub, self.name = hub, name
        threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.02}, daemon=True).start()

    @property
    def url(self) -> str:
        return f"http://{self.hub.address}:{self.server_address[1]}"


class Hub:
    def __init__(self, address: str = "127.0.0.1") -> None:
        self.address = address
        self.lock = threading.Lock()
        self.repos: dict[str, dict[str, bytes]] = {}
        self.blobs: dict[str, bytes] = {}
        self.asked: list[tuple[str, str, str, dict[str, str]]] = []
        self.gated: set[str] = set()
        self.moved: dict[str, str] = {}  # paths, and where they are sent on to
        self.lists = {"tree", "revision"}  # the lists that there are
        self.commit = COMMIT  # the only one, which is main
        self.sizes: dict[str, int] = {}  # files that say another size than theirs
        self.says_commit = self.links = self.ranges = True
        self.wants_bounds = False  # as the CDN does for very large files
        self.refusals: list[tuple[int, dict[str, Any]]] = []  # the next answers of the hub: code, headers
        self.breaks: list[int] = []  # the CDN's next connections end after so many bytes
        self.trickles = False  # …or go on at 200 bytes/s,
        self.holds = False  # …or fall silent there, until `released`
        self.broke, self.released = threading.Event(), threading.Event()
        self.other_bytes = b""  # what the CDN sends instead of any file
        self.servers = [Server(self, "hub"), Server(self, "cdn")]
        self.url, self.cdn = (server.url for server in self.servers)

    def add(self, repo: str, folder: Path) -> None:
        self.repos[repo] = {str(path.relative_to(folder)): path.read_bytes()
                            for path in sorted(folder.rglob("*")) if path.is_file()}

    def fetched(self) -> list[str]:
        """The digests of files whose bytes were asked of the CDN."""
        return [path.lstrip("/") for name, method, path, _ in self.asked if (name, method) == ("cdn", "GET")]

    def close(self) -> None:
        self.released.set()
        for server in self.servers:
            server.shutdown()
            server.server_close()
