"""Passes requests on to the engine, and changes what would be different in a virtual machine."""

import json
import re
import socket
import struct
import threading
import time
from contextlib import suppress
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qs, urlsplit

from clock import copy_log
from forwarder import Forwarder, wildcard_ports_of
from machines import Machine
from streams import copy_both_ways, spawn

Json = Any
LAB_LABEL = "replab.lab"
SCAN_INTERVAL_S = 0.1
# Ports that are to appear late are really published here, where replab doesn't look.
HIDDEN_ADDRESS = "127.0.0.2"


@dataclass
class Lab:
    pid: int
    to_host: Forwarder
    to_containers: Forwarder


def peer_pid(client: socket.socket) -> int:
    credentials = client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    return int(struct.unpack("3i", credentials)[0])


def receive(client: socket.socket) -> bytes:
    if data := client.recv(65536):
        return data
    raise ConnectionResetError


def respond(client: socket.socket, status: int, answer: Json) -> None:
    client.sendall(f"HTTP/1.1 {status} Proxied\r\nConnection: close\r\n\r\n{json.dumps(answer)}".encode())


class Proxy:
    def __init__(self, machine: Machine, engine: str) -> None:
        self.machine = machine
        self.engine = engine
        self.labs: dict[str, Lab] = {}
        self.lock = threading.Lock()
        self.awake_at: float | None = None
        self.lacks_image = machine.lacks_image
        self.is_paused = machine.is_paused

    def connect(self) -> socket.socket:
        server = socket.socket(socket.AF_UNIX)
        server.connect(self.engine)
        return server

    def get(self, url: str) -> tuple[int, Json]:
        with self.connect() as server:
            server.sendall(f"GET {url} HTTP/1.0\r\n\r\n".encode())
            head, body = server.makefile("rb").read().split(b"\r\n\r\n", 1)
        return int(head.split()[1]), json.loads(body)

    def scan_forever(self) -> None:
        while True:
            self.scan(self.machine.listener_delay_s)
            time.sleep(SCAN_INTERVAL_S)

    def scan(self, listener_delay_s: float) -> None:
        with self.lock:
            for lab_id, lab in list(self.labs.items()):
                try:
                    lab.to_host.update(wildcard_ports_of(lab.pid), listener_delay_s)
                    if self.machine.port_delay_s:
                        lab.to_containers.update(self.published_ports(lab_id), self.machine.port_delay_s)
                except OSError:
                    # Its replab has exited.
                    lab.to_host.update(set(), 0)
                    lab.to_containers.update(set(), 0)
                    del self.labs[lab_id]

    def published_ports(self, lab_id: str) -> set[int]:
        _, containers = self.get(f'/containers/json?filters={{"label":["{LAB_LABEL}={lab_id}"]}}')
        return {port["PublicPort"] for one in containers for port in one["Ports"] or [] if "PublicPort" in port}

    def accept_forever(self, listener: socket.socket) -> None:
        while True:
            spawn(self.serve, listener.accept()[0])

    def serve(self, client: socket.socket) -> None:
        """Handles one request."""
        with client, suppress(ConnectionError):
            data = b""
            while b"\r\n\r\n" not in data:
                data += receive(client)
            head, body = data.split(b"\r\n\r\n", 1)
            method, url = head.decode().split()[:2]
            path = urlsplit(url).path
            # The same endpoint imports the sidecar's image.
            is_pull = path.endswith("/images/create") and "fromImage" in parse_qs(urlsplit(url).query)

            self.wake()
            if self.is_paused:
                respond(client, 503, {"message": "Docker Desktop is manually paused."})
            elif is_pull:
                self.pull(client)
            elif self.lacks_image and re.search("/images/.+/json$", path):
                respond(client, 404, {"message": "No such image"})
            elif method == "GET" and ("/networks/" in path or path.endswith(("/version", "/info"))):
                self.describe(client, url)
            elif self.machine.clock_steps_back and "timestamps=true" in url:
                self.follow_log(client, url)
            elif path.endswith("/containers/create"):
                self.create_container(client, head, body)
            else:
                self.pass_on(client, head, body)

    def wake(self) -> None:
        self.awake_at = self.awake_at or time.monotonic() + self.machine.wake_delay_s
        time.sleep(max(0, self.awake_at - time.monotonic()))

    def pull(self, client: socket.socket) -> None:
        time.sleep(self.machine.pull_delay_s)
        if self.machine.pull_error:
            respond(client, 500, {"message": self.machine.pull_error})
            return

        # This fails if the client has stopped waiting, and that ends a real pull too.
        client.sendall(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
        self.lacks_image = False
        client.sendall(b'{"status": "Pull complete", "id": "layer"}\r\n')

    def pass_on(self, client: socket.socket, head: bytes, body: bytes) -> None:
        if b"upgrade" not in head.lower():
            head += b"\r\nConnection: close"
        with self.connect() as server:
            server.sendall(head + b"\r\n\r\n" + body)
            copy_both_ways(client, server)

    def describe(self, client: socket.socket, url: str) -> None:
        """Describes the engine or a network, without what would reveal that it is on this host."""
        status, answer = self.get(url)
        answer.pop("DockerRootDir", None)
        if "Arch" in answer and not self.machine.can_run_sidecar:
            answer["Arch"] = "arm64" if answer["Arch"] == "amd64" else "amd64"

        if "IPAM" in answer:
            gateway = answer["IPAM"]["Config"][0].pop("Gateway", None)
            if lab_id := answer["Labels"].get(LAB_LABEL):
                to_host = Forwarder(gateway, "127.0.0.1", f"br-{answer['Id'][:12]}", self.machine.holds_small_packets)
                self.labs.setdefault(lab_id, Lab(peer_pid(client), to_host, Forwarder("127.0.0.1", HIDDEN_ADDRESS)))
        respond(client, status, answer)

    def follow_log(self, client: socket.socket, url: str) -> None:
        [since] = parse_qs(urlsplit(url).query).get("since", ["0"])
        with self.connect() as server:
            server.sendall(f"GET {url} HTTP/1.0\r\n\r\n".encode())
            copy_log(server.makefile("rb"), client, int(since))

    def create_container(self, client: socket.socket, head: bytes, body: bytes) -> None:
        length = re.search(rb"content-length: (\d+)", head, re.IGNORECASE)
        assert length
        while len(body) < int(length[1]):
            body += receive(client)

        config = json.loads(body)
        if lab := self.labs.get(config["Labels"].get(LAB_LABEL)):
            config["HostConfig"]["ExtraHosts"] = [f"host.docker.internal:{lab.to_host.address}"]
            if self.machine.port_delay_s:
                for [binding] in config["HostConfig"].get("PortBindings", {}).values():
                    binding["HostIp"] = HIDDEN_ADDRESS
                    binding["HostPort"] = binding["HostPort"] or str(lab.to_containers.reserve_port())

        is_probe = b"pg_isready" in body
        if is_probe and not self.machine.delays_probe:
            self.scan(listener_delay_s=0)

        body = json.dumps(config).encode()
        self.pass_on(client, head.replace(length[0], b"content-length: %d" % len(body)), body)
