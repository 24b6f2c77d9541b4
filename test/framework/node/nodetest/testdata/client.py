"""Usage: client.py run|verify CANARY SERVER...

run writes Secrets through each API server in turn and reads them through all others, until the file
"stop" exists. verify checks that every server returns every acknowledged write.
"""

import base64
import http.client
import itertools
import json
import os
import re
import ssl
import sys
import time
import uuid

SECRETS = "/api/v1/namespaces/default/secrets"
# Errors of an API server that is shutting down or waiting for etcd.
TRANSIENT = re.compile("etcdserver:|context canceled|connection is closing")

mode, canary, *servers = sys.argv[1:]
tls = ssl.create_default_context(cafile="ca.crt")
tls.load_cert_chain("client.pem")


def request(server, method, path, body=None):
    """Returns the status and the response body. The status is 503 if the connection fails."""
    connection = http.client.HTTPSConnection(server, 6443, context=tls, timeout=30)
    try:
        connection.request(method, path, body, {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        return 503, str(error)
    finally:
        connection.close()


def call(server, method, path, body=None):
    """Returns the response object, or None if the server is unavailable. Other errors are fatal."""
    if request(server, "GET", "/readyz")[0] != 200:
        return None
    status, text = request(server, method, path, body)
    if status < 300:
        return json.loads(text)
    if status in (429, 503, 504) or TRANSIENT.search(text):
        return None
    sys.exit(f"{method} {path} on {server}: {status} {text}")


def data_for(name):
    return {"value": base64.b64encode((canary + name).encode()).decode()}


def write(name, candidates):
    """Creates a Secret on the first available server and returns its name, or None."""
    for server in candidates:
        unique = f"{name}-{server}"
        if call(server, "POST", SECRETS, json.dumps({"metadata": {"name": unique}, "data": data_for(unique)})):
            with open("acknowledged", "a") as log:
                print(unique, file=log)
            return unique
    return None


def run():
    counts = {"writes": 0, "reads": 0, "outages": 0}
    for first in itertools.cycle(range(len(servers))):
        if os.path.exists("stop") and counts["reads"] > 0:
            break
        time.sleep(1)
        name = write(uuid.uuid4().hex, servers[first:] + servers[:first])
        if not name:
            counts["outages"] += 1
            continue
        counts["writes"] += 1
        for server in servers:
            call(server, "GET", f"{SECRETS}/before")
            if secret := call(server, "GET", f"{SECRETS}/{name}"):
                assert secret["data"] == data_for(name), f"{server} returned {secret}"
                counts["reads"] += 1
    print(json.dumps(counts))


def verify():
    with open("acknowledged") as log:
        names = log.read().split()
    for server in servers:
        while not (secrets := call(server, "GET", SECRETS)):
            time.sleep(1)
        stored = {secret["metadata"]["name"]: secret["data"] for secret in secrets["items"]}
        lost = [name for name in names if stored.get(name) != data_for(name)]
        assert not lost, f"{server} lost {lost}"


{"run": run, "verify": verify}[mode]()
