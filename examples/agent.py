"""Sets a tag, sends an event, runs a query and watches membership through a local agent.

    shoal agent --http 127.0.0.1:8080 --on query:load=uptime
    TOKEN=$(shoal key token) python3 examples/agent.py
"""
import json
import os
from urllib.request import ProxyHandler, Request, build_opener

server = os.environ.get("SHOAL_SERVER", "http://127.0.0.1:8080")
headers = {"Content-Type": "application/json", "Authorization": "Bearer " + os.environ["TOKEN"]}
opener = build_opener(ProxyHandler({}))


def call(path, body=None):
    data = None if body is None else json.dumps(body).encode()
    return opener.open(Request(f"{server}/system/{path}", data, headers))


call("tags", {"set": {"role": "web"}}).close()
call("events", {"name": "deploy", "payload": "v2"}).close()

for response in json.load(call("queries", {"name": "load", "tags": {"role": "web"}}))["responses"]:
    print(response["member"], response["value"])

for line in call("changes"):
    if line.strip():  # blank lines are heartbeats
        change = json.loads(line)
        print(change["event"], [member["id"] for member in change["members"]], flush=True)
