"""Gives a container's log the timestamps of a clock that keeps stepping back."""

import calendar
import socket
import time
from typing import BinaryIO

STEP_S = 20
STEP_EVERY_S = 2
STARTED_AT = int(time.time())
FORMAT = "%Y-%m-%dT%H:%M:%S"
STAMP_BYTES = len("2000-01-01T00:00:00")
FRAME_HEADER_BYTES = 8


def copy_log(response: BinaryIO, client: socket.socket, since: int) -> None:
    """Copies an unchunked response. Like the engine, it leaves out lines whose stamps are older than `since`."""
    for header in response:
        client.sendall(header)
        if header == b"\r\n":
            break

    while frame := response.read(FRAME_HEADER_BYTES):
        # Anything but the number of a stream begins an error message.
        if frame[0] not in (1, 2):
            client.sendall(frame + response.read())
            return

        line = response.read(int.from_bytes(frame[4:], "big"))
        real = calendar.timegm(time.strptime(line[:STAMP_BYTES].decode(), FORMAT))
        stamp = real - STEP_S * ((real - STARTED_AT) // STEP_EVERY_S)
        if stamp >= since:
            client.sendall(frame + time.strftime(FORMAT, time.gmtime(stamp)).encode() + line[STAMP_BYTES:])
