"""A bucket in memory on loopback, with the XML API that S3 and Google Cloud Storage share. It checks no signature."""

import re
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

HOST, NAME = "127.0.0.1", "backups"
PAGE_KEYS = 20
Response = tuple[int, bytes]


def error(status: int, code: str) -> Response:
    return status, f"<Error><Code>{code}</Code></Error>".encode()


class Bucket(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__((HOST, 0), Request)
        self.endpoint = f"http://{HOST}:{self.server_port}"
        self.objects: dict[str, bytes] = {}
        self.lock = threading.Lock()
        # Replaces the response to a request, unless it returns None.
        self.fault: Callable[[Request], Response | None] = lambda _: None
        self.extra_headers: dict[str, str] = {}
        # Every response is cut off after so many bytes of its body.
        self.body_bytes_max: int | None = None
        self.sent_bytes = 0

    def handle_error(self, *_: object) -> None:
        """Clients abandon stalled requests."""


class Request(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True
    server: Bucket

    def serve(self) -> None:
        url = urlsplit(self.path)
        self.key, self.query = unquote(url.path).removeprefix(f"/{NAME}").lstrip("/"), dict(parse_qsl(url.query, True))
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.sent = {"ETag": '"1"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT", **self.server.extra_headers}
        response = self.server.fault(self)
        with self.server.lock:
            status, body = response or self.respond()
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), **self.sent}.items():
            self.send_header(name, value)
        self.end_headers()
        sent = body[: self.server.body_bytes_max]
        self.wfile.write(sent)
        self.close_connection |= len(sent) < len(body)
        with self.server.lock:
            self.server.sent_bytes += len(sent)

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def log_message(self, *_: object) -> None:
        pass

    def respond(self) -> Response:
        objects = self.server.objects
        if "list-type" in self.query:
            return 200, self.page().encode()
        if "delete" in self.query:
            keys = re.findall("<Key>(.*?)</Key>", self.body.decode())
            for key in keys:
                objects.pop(key, None)
            return (
                200,
                f"<DeleteResult>{''.join(f'<Deleted><Key>{key}</Key></Deleted>' for key in keys)}</DeleteResult>".encode(),
            )
        if self.command == "PUT":
            return self.put()
        if self.key not in objects:
            return error(404, "NoSuchKey")
        if self.command == "DELETE":
            del objects[self.key]
            return 204, b""
        data = objects[self.key]
        if "Range" not in self.headers:
            return 200, data
        first, last = map(int, re.findall(r"\d+", self.headers["Range"]))
        part = data[first : last + 1]
        self.sent["Content-Range"] = f"bytes {first}-{first + len(part) - 1}/{len(data)}"
        return 206, part

    def put(self) -> Response:
        objects = self.server.objects
        if self.key in objects and (
            "If-None-Match" in self.headers or self.headers["x-goog-if-generation-match"] == "0"
        ):
            return error(412, "PreconditionFailed")
        source = self.headers["x-amz-copy-source"] or self.headers["x-goog-copy-source"]
        objects[self.key] = objects[unquote(source).split(f"{NAME}/", 1)[1]] if source else self.body
        return 200, b"<CopyObjectResult></CopyObjectResult>" if source else b""

    def page(self) -> str:
        objects, prefix = self.server.objects, self.query.get("prefix", "")
        after = self.query.get("continuation-token") or self.query.get("start-after", "")
        keys = sorted(key for key in objects if key.startswith(prefix) and key > after)
        nested = [key for key in keys if "delimiter" in self.query and "/" in key.removeprefix(prefix)]
        keys = [key for key in keys if key not in nested]
        names = sorted({key.removeprefix(prefix).split("/")[0] for key in nested})
        items = [f"<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>" for name in names]
        modified = "<LastModified>2026-01-01T00:00:00Z</LastModified>"
        items += [
            f"<Contents><Key>{key}</Key><Size>{len(objects[key])}</Size>{modified}</Contents>"
            for key in keys[:PAGE_KEYS]
        ]
        if len(keys) > PAGE_KEYS:
            items.append(f"<NextContinuationToken>{keys[PAGE_KEYS - 1]}</NextContinuationToken>")
        return f"<ListBucketResult>{''.join(items)}</ListBucketResult>"


@contextmanager
def running() -> Iterator[Bucket]:
    with Bucket() as bucket:
        threading.Thread(target=bucket.serve_forever, daemon=True).start()
        try:
            yield bucket
        finally:
            bucket.shutdown()
