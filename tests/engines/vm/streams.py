"""Copies bytes between sockets, with one thread for each direction."""

import socket
import threading
from collections.abc import Callable
from contextlib import suppress


def spawn(function: Callable[..., None], *args: object) -> threading.Thread:
    thread = threading.Thread(target=function, args=args, daemon=True)
    thread.start()
    return thread


def copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def copy_both_ways(one: socket.socket, other: socket.socket) -> None:
    thread = spawn(copy, one, other)
    copy(other, one)
    thread.join()
