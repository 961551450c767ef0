"""Makes a local Docker engine look like one in a virtual machine, until standard input is closed.

    python3 tests/engines/vm colima /var/run/docker.sock /tmp/colima.sock
    DOCKER_HOST=unix:///tmp/colima.sock replab up

The containers are real. Only the ports of labs that were started through the new socket are forwarded.
Press Enter to start a machine that is stopped, or to resume one that is paused.

The proxy hides the bridges, and forwards host.docker.internal to replab's loopback listeners.
machines.py says what else is different on each machine. It needs Python 3.10.
"""

import argparse
import socket
import sys
from pathlib import Path

from machines import MACHINES
from proxy import Proxy
from streams import spawn


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("machine", choices=MACHINES)
    parser.add_argument("engine", help="the real engine's socket")
    parser.add_argument("socket", help="the socket to create")
    args = parser.parse_args()

    machine = MACHINES[args.machine]
    if machine.is_stopped:
        print("ready", flush=True)
        if not sys.stdin.readline():
            return

    with socket.create_server(args.socket, family=socket.AF_UNIX) as listener:
        proxy = Proxy(machine, args.engine)
        spawn(proxy.accept_forever, listener)
        spawn(proxy.scan_forever)
        if not machine.is_stopped:
            print("ready", flush=True)
        try:
            while sys.stdin.readline():
                proxy.is_paused = False
        finally:
            Path(args.socket).unlink(missing_ok=True)


main()
