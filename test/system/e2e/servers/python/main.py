# The routes that every server in this directory implements, as a WSGI and an ASGI app.
import zlib

def route(method, path, query, header, read):
    if path == "/early":
        return 401, [("content-length", "7")], [b"refused"]
    body = read()
    if path == "/cookies":
        return 200, [("set-cookie", "a=1"), ("set-cookie", "b=2")], [b"ok"]
    if path == "/redirect":
        return 302, [("location", "/there")], []
    if path == "/empty":
        return 204, [], []
    if path == "/large":
        return 200, [("content-length", "3000000")], [b"x" * 3000000]
    if path == "/stream":
        return 200, [], [b"one", b"two", b"three"]
    if path == "/short":
        return 200, [("content-length", "100")], fail()
    if path == "/broken":
        return 200, [], fail()
    fields = [method, path, query, header("content-length"), header("x-test"), header("cookie"), len(body), zlib.crc32(body)]
    return 200, [], ["|".join(map(str, fields)).encode()]

def fail():
    yield b"part"
    raise RuntimeError("stopped on purpose")

def wsgi(environ, start_response):
    header = lambda name: environ.get("CONTENT_LENGTH" if name == "content-length" else "HTTP_" + name.upper().replace("-", "_"), "")
    # Like Django, read only as much as the request declares.
    read = lambda: environ["wsgi.input"].read(int(header("content-length") or 0))
    status, headers, chunks = route(environ["REQUEST_METHOD"], environ["PATH_INFO"], environ["QUERY_STRING"], header, read)
    start_response(f"{status} Status", headers)
    return chunks

async def asgi(scope, receive, send):
    body, more = b"", scope["path"] != "/early"
    while more:
        message = await receive()
        body, more = body + message.get("body", b""), message.get("more_body", False)
    header = lambda name: ",".join(value.decode("latin1") for key, value in scope["headers"] if key == name.encode())
    status, headers, chunks = route(scope["method"], scope["path"], scope["query_string"].decode(), header, lambda: body)
    await send({"type": "http.response.start", "status": status, "headers": [(k.encode(), v.encode()) for k, v in headers]})
    for chunk in chunks:
        await send({"type": "http.response.body", "body": chunk, "more_body": True})
    await send({"type": "http.response.body"})
