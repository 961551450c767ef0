"""Forwards ports between the host and the imitated machine."""

import os
import socket
import time
from contextlib import suppress
from dataclasses import dataclass, field

from streams import copy_both_ways, spawn

LISTEN_STATE = "0A"
ANY_ADDRESS = "00000000"


def wildcard_ports_of(pid: int) -> set[int]:
    """The ports on which this process listens at 0.0.0.0, as replab does for host.docker.internal."""
    files = set()
    for descriptor in os.scandir(f"/proc/{pid}/fd"):
        with suppress(OSError):
            files.add(os.readlink(descriptor))

    ports = set()
    with open("/proc/net/tcp") as table:
        next(table)
        for line in table:
            fields = line.split()
            # The listeners come first.
            if fields[3] != LISTEN_STATE:
                break
            address, port = fields[1].split(":")
            if address == ANY_ADDRESS and f"socket:[{fields[9]}]" in files:
                ports.add(int(port, 16))
    return ports


@dataclass
class Forwarder:
    """Passes connections to ports of `address` on to the same ports of `target`."""

    address: str
    target: str
    device: str = ""
    holds_small_packets: bool = False
    due: dict[int, float] = field(default_factory=dict)
    listeners: dict[int, socket.socket] = field(default_factory=dict)
    reservations: list[socket.socket] = field(default_factory=list)

    def reserve_port(self) -> int:
        """A port that stays free at both addresses. The engine only checks the target's address when it chooses one."""
        reservation = socket.socket()
        reservation.bind(("", 0))
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.reservations.append(reservation)
        return int(reservation.getsockname()[1])

    def update(self, ports: set[int], delay_s: float) -> None:
        """Opens those of the ports that have existed for `delay_s`, and closes all others."""
        now = time.monotonic()
        self.due = {port: min(self.due.get(port, now + delay_s), now + delay_s) for port in ports}

        for port in self.listeners.keys() - ports:
            with self.listeners.pop(port) as listener:
                listener.shutdown(socket.SHUT_RDWR)
        for port in ports - self.listeners.keys():
            if self.due[port] <= now:
                # One of the probe's listeners has the port at every address already.
                with suppress(OSError):
                    self.open(port)

    def open(self, port: int) -> None:
        listener = socket.socket()
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, self.device.encode())
        listener.bind((self.address, port))
        listener.listen()
        self.listeners[port] = listener
        spawn(self.accept_until_closed, listener, port)

    def accept_until_closed(self, listener: socket.socket, port: int) -> None:
        with suppress(OSError):
            while True:
                spawn(self.forward, listener.accept()[0], port)

    def forward(self, client: socket.socket, port: int) -> None:
        with client, suppress(OSError), socket.create_connection((self.target, port)) as server:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, not self.holds_small_packets)
            copy_both_ways(client, server)
