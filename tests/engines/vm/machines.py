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
    # Whether its socket only appears after a line on standard input.
    is_stopped: bool = False
    # Whether it answers every request with an error until there is a line on standard input.
    is_paused: bool = False
    # How long after the first request it begins to answer.
    wake_delay_s: float = 0
    # Whether it has no image until a pull has succeeded. Nothing is really pulled.
    lacks_image: bool = False
    # How long a pull takes until its first line.
    pull_delay_s: float = 0
    pull_error: str | None = None


# WSL 2 scans for listeners every second. The delay is longer here, so that a slow machine can't hide it.
WSL = Machine(can_run_sidecar=True, listener_delay_s=3, holds_small_packets=True, clock_steps_back=True)

# Docker Desktop on a Mac.
MAC = Machine(can_run_sidecar=False)
NEW_MAC = replace(MAC, lacks_image=True)

MACHINES = {
    "mac": MAC,
    # Docker Desktop doesn't start at login, and takes a while until it answers.
    "mac-stopped": replace(MAC, is_stopped=True, wake_delay_s=1),
    # It stops its virtual machine after five idle minutes, and needs up to ten seconds to wake.
    "mac-asleep": replace(MAC, wake_delay_s=10),
    # Its menu can pause it.
    "mac-paused": replace(MAC, is_paused=True),
    "mac-new": NEW_MAC,
    "mac-slow-pull": replace(NEW_MAC, pull_delay_s=12),
    "mac-full-disk": replace(NEW_MAC, pull_error="failed to extract layer: write /usr/lib: no space left on device"),
    "mac-rate-limit": replace(NEW_MAC, pull_error="unexpected status from HEAD request: 429 Too Many Requests"),
    "mac-offline": replace(NEW_MAC, pull_error="dial tcp: lookup registry.example: no such host"),
    # Lima scans for published ports every three seconds.
    "colima": Machine(can_run_sidecar=False, port_delay_s=3),
    "wsl": WSL,
    "wsl-late-probe": replace(WSL, delays_probe=True),
}
