"""A small S3 server on loopback, for one bucket. It checks signatures, demands checksums as Object Lock does, has short
pages, and fails on demand."""
import base64
import hashlib
import hmac
import re
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote, urlsplit
from xml.sax.saxutils import escape

KEY, SECRET, REGION, BUCKET = "test-key", "test/secret+", "eu-test-1", "bucket"


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def answer(self, status, body=b"", claimed_size=None):
        self.send_response(status)
        self.send_header("Content-Length", str(claimed_size or len(body)))
        self.end_headers()
        self.wfile.write(body)
        self.close_connection = claimed_size is not None

    def refuse(self, status, code, message="refused"):
        self.answer(status, f"<Error><Code>{code}</Code><Message>{escape(message)}</Message></Error>".encode())

    def is_signed(self):
        said = re.fullmatch(rf"AWS4-HMAC-SHA256 Credential=([\w-]+)/(\d+/{REGION}/s3/aws4_request), ?"
                            r"SignedHeaders=(\S+), ?Signature=(\w+)", self.headers.get("Authorization", ""))
        accounts = self.server.sessions | {KEY: (SECRET, self.server.token, float("inf"))}
        if not said or said[1] not in accounts:
            return False
        secret, token, self.expiry = accounts[said[1]]
        if self.headers.get("x-amz-security-token") != token:
            return False
        scope, names = said[2], said[3].split(";")
        if any(name.lower().startswith("x-amz-") and name.lower() not in names for name in self.headers):
            return False
        query = "&".join(f"{name}={quote(value, safe='')}" for name, value in sorted(self.query.items()))
        headers = "".join(f"{name}:{self.headers[name]}\n" for name in names)
        request = [self.command, self.place, query, headers, said[3], hashlib.sha256(self.body).hexdigest()]
        digest = hashlib.sha256("\n".join(request).encode()).hexdigest()
        signature = f"AWS4{secret}".encode()
        for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{self.headers['x-amz-date']}\n{scope}\n{digest}"]:
            signature = hmac.digest(signature, part.encode(), "sha256")
        return signature.hex() == said[4]

    def list(self):
        token = self.query.get("continuation-token")
        if token and "+" in token:  # as it is with libcurl 8.14, which signs that wrongly
            return self.refuse(403, "SignatureDoesNotMatch")
        after = bytes.fromhex(token[3:]).decode() if token else self.query.get("start-after", "")
        names = sorted(n for n in self.server.objects if n.startswith(self.query["prefix"]) and n > after)
        page = names[:self.server.page]
        if page != names and not token and len(names) % 2:  # delete markers can leave a page empty
            page = []
        text = "".join(f"<Contents><Key>{escape(n)}</Key><Size>{len(self.server.objects[n])}</Size></Contents>"
                       for n in page)
        text += f"<IsTruncated>{str(names != page).lower()}</IsTruncated>"
        if names != page:
            token = "+/&" + page[-1].encode().hex() if page else "=/&" + after.encode().hex()
            text += f"<NextContinuationToken>{escape(token)}</NextContinuationToken>"
        self.answer(200, f'<?xml version="1.0"?><ListBucketResult xmlns="urn:s3">{text}</ListBucketResult>'.encode())

    def get(self):
        body = self.server.objects.get(self.name)
        span = re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("Range", ""))
        if body is None:
            self.refuse(404, "NoSuchKey")
        elif not span:
            self.answer(200, body)
        elif int(span[1]) >= len(body):
            self.refuse(416, "InvalidRange")
        else:
            self.answer(206, body[int(span[1]):int(span[2]) + 1])

    def store(self):
        if self.headers.get("If-None-Match") == "*" and self.name in self.server.objects:
            return False
        self.server.objects[self.name] = self.body
        return True

    def serve(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        url = urlsplit(self.path)
        self.place, self.query = url.path, dict(parse_qsl(url.query, keep_blank_values=True))
        bucket, _, self.name = self.place[1:].partition("/")
        self.server.requests += 1
        if not self.is_signed():
            return self.refuse(403, "SignatureDoesNotMatch")
        if time.time() > self.expiry:
            self.server.expired += 1
            return self.refuse(400, "ExpiredToken")
        checksum = base64.b64decode(self.headers.get("Content-MD5", ""))
        if self.command == "PUT" and checksum != hashlib.md5(self.body).digest():
            return self.refuse(400, "InvalidRequest", "Content-MD5 is missing or wrong")
        if self.server.delay:
            began = time.monotonic()
            time.sleep(self.server.delay)
            self.server.times.append((began, time.monotonic()))
        if bucket != BUCKET:
            return self.refuse(404, "NoSuchBucket")
        if self.server.fault(self):
            return None
        with self.server.lock:
            if self.command == "GET":
                return self.get() if self.name else self.list()
            if self.command == "PUT":
                return self.answer(200) if self.store() else self.refuse(412, "PreconditionFailed")
            self.server.objects.pop(self.name, None)
            return self.answer(204)

    do_GET = do_PUT = do_DELETE = serve


class Store(ThreadingHTTPServer):
    """`fault` gets each request first, and returns whether it has dealt with it. `sessions` has the secret, token
    and expiry of each temporary key. With a `delay`, `times` has when each request began and ended."""
    request_queue_size = 64

    def __init__(self, certificate=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.scheme = "https" if certificate else "http"
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.objects, self.requests, self.token, self.lock = {}, 0, None, threading.Lock()
        self.page, self.delay, self.times, self.sessions, self.expired = 2, 0, [], {}, 0
        self.fault = lambda request: False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):  # clients hang up on purpose
        pass

    def variables(self):
        return {"AWS_ENDPOINT_URL": f"{self.scheme}://127.0.0.1:{self.server_port}", "AWS_ACCESS_KEY_ID": KEY,
                "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_REGION": REGION, "no_proxy": "*"}
