"""A small S3 server on loopback, for one bucket. It checks signatures, has short pages, and fails on demand."""
import hashlib
import hmac
import re
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote, urlsplit
from xml.sax.saxutils import escape

KEY, SECRET, REGION, BUCKET = "test-key", "test/secret+", "eu-test-1", "bucket"
PAGE = 2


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
        said = re.fullmatch(rf"AWS4-HMAC-SHA256 Credential={KEY}/(\d+/{REGION}/s3/aws4_request), ?"
                            r"SignedHeaders=(\S+), ?Signature=(\w+)", self.headers.get("Authorization", ""))
        if not said or self.headers.get("x-amz-security-token") != self.server.token:
            return False
        scope, names = said[1], said[2].split(";")
        if any(name.lower().startswith("x-amz-") and name.lower() not in names for name in self.headers):
            return False
        query = "&".join(f"{name}={quote(value, safe='')}" for name, value in sorted(self.query.items()))
        headers = "".join(f"{name}:{self.headers[name]}\n" for name in names)
        request = [self.command, self.place, query, headers, said[2], hashlib.sha256(self.body).hexdigest()]
        digest = hashlib.sha256("\n".join(request).encode()).hexdigest()
        signature = f"AWS4{SECRET}".encode()
        for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{self.headers['x-amz-date']}\n{scope}\n{digest}"]:
            signature = hmac.digest(signature, part.encode(), "sha256")
        return signature.hex() == said[3]

    def list(self):
        token = self.query.get("continuation-token")
        if token and "+" in token:  # as it is with libcurl 8.14, which signs that wrongly
            return self.refuse(403, "SignatureDoesNotMatch")
        after = bytes.fromhex(token[3:]).decode() if token else self.query.get("start-after", "")
        names = sorted(n for n in self.server.objects if n.startswith(self.query["prefix"]) and n > after)
        page = names[:PAGE] if token or len(names) % 2 == 0 else []  # delete markers can leave a page empty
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
    """`fault` gets each request first, and returns whether it has dealt with it."""

    def __init__(self, certificate=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.scheme = "https" if certificate else "http"
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.objects, self.requests, self.token, self.lock = {}, 0, None, threading.Lock()
        self.fault = lambda request: False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):  # clients hang up on purpose
        pass

    def variables(self):
        return {"AWS_ENDPOINT_URL": f"{self.scheme}://127.0.0.1:{self.server_port}", "AWS_ACCESS_KEY_ID": KEY,
                "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_REGION": REGION, "no_proxy": "*"}
