"""How the imitated machines differ. All of them hide their bridges, and provide host.docker.internal."""

from dataclasses import dataclass, replace


@dataclass(frozen=True)
class Machine:
    # A Mac's replab can't run in a container. An engine that claims another architecture has the same effect.
    can_run_sidecar: bool
    # How late a container's published port appears on the host.
    port_delay_s: float = 0
    # How late containers can reach a new listener of replab.
    listener_delay_s: float = 0
    # Whether the delay also applies to replab's connectivity probe. On a real machine, that is a race.
    delays_probe: bool = False
    # Whether connections to the host lack TCP_NODELAY.
    holds_small_packets: bool = False
    clock_steps_back: bool = False


# WSL 2 scans for listeners every second. The delay is longer here, so that a slow machine can't hide it.
WSL = Machine(can_run_sidecar=True, listener_delay_s=3, holds_small_packets=True, clock_steps_back=True)

MACHINES = {
    # Docker Desktop on a Mac.
    "mac": Machine(can_run_sidecar=False),
    # Lima scans for published ports every three seconds.
    "colima": Machine(can_run_sidecar=False, port_delay_s=3),
    "wsl": WSL,
    "wsl-late-probe": replace(WSL, delays_probe=True),
}
