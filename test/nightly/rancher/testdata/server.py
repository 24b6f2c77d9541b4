#!/usr/bin/env python3
"""Stands in for `k3s server` or `rke2 server`, depending on the name of this file.

It merges the configuration as the k3s documentation describes, independently of the installer, and
runs a real kube-apiserver with the distribution's paths. As k3s, it runs that and kine on SQLite as
its own processes. As RKE2, it runs that and etcd as transient units that outlive the service, like
static pods, and the API server sees only the files that RKE2 would mount.
"""

import base64
import hashlib
import http.client
import json
import os
import socket
import ssl
import subprocess
import sys
import time
from pathlib import Path

sys.path.append("/opt/ansible")
import yaml

PROGRAM = Path(sys.argv[0]).name
NODE = "cp-1"
ADDRESS = "10.88.0.1"


def as_list(value):
    return value if isinstance(value, list) else [value]


def read_settings():
    main = Path(f"/etc/rancher/{PROGRAM}/config.yaml")
    settings = {}
    for file in [main, *sorted(Path(f"{main}.d").glob("*.yaml"))]:
        content = yaml.safe_load(file.read_text()) if file.exists() else None
        for key, value in (content or {}).items():
            if key.endswith("+"):
                settings[key[:-1]] = as_list(settings.get(key[:-1], [])) + as_list(value)
            else:
                settings[key] = value
    for argument in sys.argv[2:]:
        key, _, value = argument.removeprefix("--").partition("=")
        settings[key] = value or True
    return settings


def run(*command, **options):
    return subprocess.run(command, **{"check": True, **options})


def issue(name, subject, ca=None, names=None):
    command = ["openssl", "req", "-x509", "-noenc", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
               "-subj", subject, "-keyout", f"{name}.key", "-out", f"{name}.crt"]
    if ca:
        command += ["-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", "-addext", "basicConstraints=CA:FALSE"]
    if names:
        command += ["-addext", f"subjectAltName={names}"]
    run(*command)


def write_kubeconfig(path, tls, client):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "default",
        "clusters": [{"name": "default", "cluster": {
            "server": "https://127.0.0.1:6443", "certificate-authority": f"{tls}/server-ca.crt"}}],
        "users": [{"name": "default", "user": {"client-certificate": f"{client}.crt", "client-key": f"{client}.key"}}],
        "contexts": [{"name": "default", "context": {"cluster": "default", "user": "default"}}],
    }))


def create_credentials(server):
    tls, agent = server / "tls", server.parent / "agent"
    if tls.exists():
        return
    for directory in tls / "etcd", server / "cred", server / "db", agent:
        directory.mkdir(parents=True, exist_ok=True)
    for ca in "server-ca", "client-ca", "etcd/server-ca":
        issue(tls / ca, "/CN=" + ca.replace("/", "-"))
    issue(tls / "serving-kube-apiserver", "/CN=kube-apiserver", tls / "server-ca", "DNS:kubernetes.default.svc,IP:127.0.0.1")
    issue(tls / "client-admin", "/O=system:masters/CN=system:admin", tls / "client-ca")
    issue(agent / "client-kubelet", f"/O=system:nodes/CN=system:node:{NODE}", tls / "client-ca")
    issue(tls / "etcd/server-client", "/CN=etcd-server", tls / "etcd/server-ca", "IP:127.0.0.1")
    issue(tls / "etcd/client", "/CN=etcd-client", tls / "etcd/server-ca")
    issue(tls / "service", "/CN=service")
    write_kubeconfig(server / "cred/admin.kubeconfig", tls, tls / "client-admin")
    write_kubeconfig(f"/etc/rancher/{PROGRAM}/{PROGRAM}.yaml", tls, tls / "client-admin")
    write_kubeconfig(agent / "kubelet.kubeconfig", tls, agent / "client-kubelet")


def create_encryption_config(path):
    if path.exists():
        return
    key = {"name": "aescbckey", "secret": base64.b64encode(os.urandom(32)).decode()}
    path.write_text(json.dumps({
        "kind": "EncryptionConfiguration", "apiVersion": "apiserver.config.k8s.io/v1",
        "resources": [{"resources": ["secrets"], "providers": [{"aescbc": {"keys": [key]}}, {"identity": {}}]}],
    }))


def build_flags(settings, server):
    tls = server / "tls"
    flags = {
        "advertise-address": ADDRESS, "anonymous-auth": "false", "authorization-mode": "Node,RBAC",
        "service-cluster-ip-range": "10.43.0.0/16", "client-ca-file": tls / "client-ca.crt",
        "tls-cert-file": tls / "serving-kube-apiserver.crt", "tls-private-key-file": tls / "serving-kube-apiserver.key",
        "service-account-issuer": "https://kubernetes.default.svc.cluster.local",
        "service-account-key-file": tls / "service.crt", "service-account-signing-key-file": tls / "service.key",
        "etcd-servers": "http://127.0.0.1:2399",  # instead of kine.sock, because the test build of kine has only TCP
    }
    if PROGRAM == "rke2":
        flags |= {"etcd-servers": "https://127.0.0.1:2379", "etcd-cafile": tls / "etcd/server-ca.crt",
                  "etcd-certfile": tls / "etcd/client.crt", "etcd-keyfile": tls / "etcd/client.key"}
    if PROGRAM == "rke2" or settings.get("secrets-encryption"):
        create_encryption_config(server / "cred/encryption-config.json")
        flags |= {"encryption-provider-config": server / "cred/encryption-config.json",
                  "encryption-provider-config-automatic-reload": "true"}
    extra = [argument.removeprefix("--") for argument in as_list(settings.get("kube-apiserver-arg", []))]
    for argument in extra:
        flags.pop(argument.partition("=")[0], None)
    return [f"--{name}={value}" for name, value in flags.items()] + [f"--{argument}" for argument in extra]


def start_pod(command, mounts=(), files=()):
    """Starts a unit, or replaces it if its definition or one of its files has changed."""
    unit = "pod-" + Path(command[0]).name
    definition = repr((command, mounts, [Path(file).read_bytes() for file in files]))
    checksum, record = hashlib.sha256(definition.encode()).hexdigest(), Path("/run", unit)
    if record.exists() and record.read_text() == checksum:
        return
    run("systemctl", "stop", unit, check=False)
    properties = ["Restart=always", "RestartSec=2", "KillSignal=SIGKILL", "TemporaryFileSystem=/etc/kubernetes /etc/rancher /run"]
    properties += [f"BindReadOnlyPaths={mount}" for mount in [*mounts, *files]]
    run("systemd-run", "--collect", "--unit", unit, *[f"--property={p}" for p in properties], *command)
    record.write_text(checksum)


def start_rke2(settings, server, flags):
    tls = server / "tls/etcd"
    start_pod(["/opt/servers/etcd", f"--data-dir={server}/db/etcd", "--unsafe-no-fsync", "--client-cert-auth",
               "--listen-client-urls=https://127.0.0.1:2379", "--advertise-client-urls=https://127.0.0.1:2379",
               f"--cert-file={tls}/server-client.crt", f"--key-file={tls}/server-client.key",
               f"--trusted-ca-file={tls}/server-ca.crt"])
    mounts = [mount.removesuffix(":ro") for mount in as_list(settings.get("kube-apiserver-extra-mount", []))]
    values = [flag.partition("=")[2] for flag in flags]
    files = [value for value in values if value.startswith("/etc/") and Path(value).is_file()]
    start_pod(["/opt/servers/kube-apiserver", *flags], mounts, files)
    return []


def start_k3s(_, server, flags):
    database = f"sqlite://{server}/db/state.db?_journal_mode=WAL&_busy_timeout=30000&_synchronous=OFF&_txlock=immediate"
    return [subprocess.Popen(["/opt/servers/kine", "--listen-address=127.0.0.1:2399", f"--endpoint={database}"]),
            subprocess.Popen(["/opt/servers/kube-apiserver", *flags])]


def request(server, method, path, body=None):
    """Reports whether a request to the API server succeeded."""
    context = ssl.create_default_context(cafile=server / "tls/server-ca.crt")
    context.load_cert_chain(server / "tls/client-admin.crt", server / "tls/client-admin.key")
    connection = http.client.HTTPSConnection("127.0.0.1", 6443, context=context)
    try:
        connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
        return connection.getresponse().status < 300
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


def register_node(server):
    return request(server, "GET", f"/api/v1/nodes/{NODE}") or request(server, "POST", "/api/v1/nodes", {
        "metadata": {"name": NODE, "labels": {"node-role.kubernetes.io/control-plane": "true"}},
        "status": {"addresses": [{"type": "InternalIP", "address": ADDRESS}]},
    })


def main():
    settings = read_settings()
    server = Path(settings.get("data-dir", f"/var/lib/rancher/{PROGRAM}"), "server")
    create_credentials(server)
    start = start_rke2 if PROGRAM == "rke2" else start_k3s
    processes = start(settings, server, build_flags(settings, server))
    is_ready = False
    while all(process.poll() is None for process in processes):
        if not is_ready and request(server, "GET", "/readyz") and register_node(server):
            socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"READY=1", os.environ["NOTIFY_SOCKET"].replace("@", "\0", 1))
            is_ready = True
        time.sleep(1)
    sys.exit("a component has exited")


main()
