# The same long responses and tus core as in ../streams-node, from a server that spends a thread on each client.
import os
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

offsets = {}


class Handler(BaseHTTPRequestHandler):
    def answer(self, status, headers={}):
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()

    def tus(self, status, headers={}):
        self.answer(status, {"tus-resumable": "1.0.0", "upload-offset": offsets.get(self.path, 0), **headers})

    def do_GET(self):
        route, _, seconds = self.path[1:].partition("/")
        if route == "events":
            self.answer(200, {"content-type": "text/event-stream"})
            self.wfile.write(b"data: first\n\n")
            time.sleep(int(seconds))
            return self.wfile.write(b"data: last\n\n")
        time.sleep(int(seconds or 0))
        self.answer(200)
        self.wfile.write(b"nothing new" if route == "poll" else str(os.getpid()).encode() + started)

    def do_POST(self):
        path = f"/files/{uuid.uuid4()}"
        offsets[path] = 0
        self.tus(201, {"location": path})

    def do_HEAD(self):
        self.tus(200, {"upload-length": 5 << 20})

    def do_PATCH(self):
        if int(self.headers["upload-offset"]) != offsets[self.path]:
            return self.tus(409)
        left = int(self.headers["content-length"])
        while left > 0 and (part := self.rfile.read1(left)):
            offsets[self.path] += len(part)
            left -= len(part)
        if left == 0:
            self.tus(204)

    def log_message(self, *_):
        pass


started = f" {time.time()}".encode()
ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
