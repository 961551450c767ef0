"""The hub of a class on one server. compose.yaml starts it, and docs/reference/hosting.md explains its settings."""

import os
import runpy
import shutil
import socket
import sys
from pathlib import Path

import docker
from jupyterhub.spawner import Spawner
from tornado.web import HTTPError
from traitlets.config import Config

sys.path.insert(0, str(Path(__file__).parent))
import folders
import settings
from login import StudentsAuthenticator
from settings import CLASS, COURSE, STUDENTS, SettingError, warn
from students.watched_list import WatchedList

MIB = 1024 * 1024
# A seat's writer pauses below this much free space, so that progress and hand-ins can still be saved.
DISK_FLOOR_MIB = 1024
# What replab needs above that floor to start a lab.
LAB_MIB = 256
OWN_CONFIG = CLASS / "jupyterhub_config.py"


def configure_login(c: Config) -> None:
    StudentsAuthenticator.students = WatchedList(STUDENTS, warn)
    c.JupyterHub.authenticator_class = StudentsAuthenticator
    c.PAMAuthenticator.service = "jupyterhub"
    c.Authenticator.allow_existing_users = False

    for teacher in set(settings.teachers()) - set(StudentsAuthenticator.students.passwords):
        warn(f"TEACHERS names {teacher}, who has no account in students.csv.")


def configure_teachers(c: Config) -> None:
    # A student's seat can serve any page under the hub's address, and that page would have its visitor's rights.
    scopes = ["admin-ui", "list:users", "read:users:activity", "read:servers", "delete:servers"]
    c.JupyterHub.load_roles.append({"name": "class-teacher", "scopes": scopes, "users": settings.teachers()})


def configure_hub(c: Config) -> None:
    state = CLASS / "hub"
    state.mkdir(mode=0o700, exist_ok=True)
    c.JupyterHub.db_url = f"sqlite:///{state}/jupyterhub.sqlite"
    # Each start logs everybody out, because a password may have changed while the hub was down.
    c.JupyterHub.cookie_secret = os.urandom(32)
    c.JupyterHub.upgrade_db = True
    # A pid file that outlives the container would name some other process.
    c.ConfigurableHTTPProxy.pid_file = "/dev/shm/proxy.pid"

    c.Authenticator.username_pattern = settings.USERNAME_PATTERN
    # Otherwise a terminal in another tab would keep working.
    c.JupyterHub.shutdown_on_logout = True

    c.JupyterHub.hub_ip = "0.0.0.0"
    c.JupyterHub.hub_connect_ip = "hub"
    c.JupyterHub.active_server_limit = settings.number("MAX_SEATS", 1)
    # After a seat was stopped, a reload starts it again.
    c.JupyterHub.implicit_spawn_seconds = 1

    if files := settings.tls_files():
        c.JupyterHub.ssl_cert, c.JupyterHub.ssl_key = map(str, files)


def configure_culler(c: Config, idle_seconds: int) -> None:
    interval = max(1, min(60, idle_seconds // 4))
    # The hub learns of a seat's traffic only when it asks its proxy.
    c.JupyterHub.last_activity_interval = interval

    command = [sys.executable, "-m", "jupyterhub_idle_culler", f"--timeout={idle_seconds}", f"--cull-every={interval}"]
    scopes = ["list:users", "read:users:activity", "read:servers", "delete:servers"]
    c.JupyterHub.services = [{"name": "culler", "command": command}]
    c.JupyterHub.load_roles = [{"name": "culler", "scopes": scopes, "services": ["culler"]}]


def configure_seats(c: Config, idle_seconds: int) -> None:
    # Seats get the hub's own image and network. Their folders need the paths that the Docker engine sees.
    engine = docker.from_env()
    hub = engine.containers.get(socket.gethostname()).attrs
    project = hub["Config"]["Labels"]["com.docker.compose.project"]
    class_on_host = next(mount["Source"] for mount in hub["Mounts"] if mount["Destination"] == str(CLASS))

    c.JupyterHub.spawner_class = "docker"
    # With containerd's image store, the image's ID doesn't survive a rebuild.
    c.DockerSpawner.image = hub["Config"]["Image"]
    c.DockerSpawner.pull_policy = "skip"
    c.DockerSpawner.prefix = f"{project}-seat"
    c.DockerSpawner.network_name = f"{project}_seats"
    c.DockerSpawner.use_internal_ip = True
    c.DockerSpawner.remove = True
    # Under SELinux, "z" lets containers use a folder.
    c.DockerSpawner.volumes = {
        class_on_host + "/homes/{raw_username}": {"bind": "/home/student", "mode": "rw,z"},
        class_on_host + "/hand-ins/{raw_username}.replab-seat": {"bind": "/hand-ins", "mode": "rw,z"},
        class_on_host + "/course": {"bind": "/course", "mode": "ro,z"},
    }

    # With no-new-privileges, AppArmor refuses to start the containers of Docker's snap (snapd bug 1908448).
    is_snap = engine.info().get("DockerRootDir", "").startswith("/var/snap/")

    memory_bytes = settings.number("SEAT_MEMORY_MB", 256) * MIB
    c.Spawner.mem_limit = memory_bytes
    c.Spawner.cpu_limit = settings.number("SEAT_CPUS", 0.5, float)
    c.DockerSpawner.extra_host_config = {
        "memswap_limit": memory_bytes,
        "pids_limit": settings.number("SEAT_PROCESSES", 128),
        "cap_drop": ["ALL"],
        "security_opt": [] if is_snap else ["no-new-privileges"],
        "read_only": True,
        "tmpfs": {"/tmp": "size=64m"},
    }
    # Without a timeout, Docker would kill a seat ten seconds after asking it to stop.
    c.DockerSpawner.extra_create_kwargs = {"stop_timeout": 45, "labels": {"replab.class": project}}

    c.Spawner.environment = {
        "REPLAB_DISK_FLOOR": f"{DISK_FLOOR_MIB}MB",
        "SEAT_IDLE_SECONDS": str(idle_seconds),
        "SEAT_OPTIONS": settings.seat_options(),
        "TEACHERS": ",".join(settings.teachers()),
    }
    # A seat that has crashed can start again only after the hub has noticed.
    c.Spawner.poll_interval = 10
    c.Spawner.pre_spawn_hook = prepare_seat
    # A whole class may log in at once.
    c.Spawner.start_timeout = 180
    c.Spawner.http_timeout = 180


def prepare_seat(spawner: Spawner) -> None:
    if shutil.disk_usage(folders.HOMES).free < (DISK_FLOOR_MIB + LAB_MIB) * MIB:
        message = "The server's disk is full, so your seat can't start. Your work is safe. Please tell your teacher."
        error = HTTPError(503, message)
        # Otherwise the student would see only a general message.
        error.jupyterhub_message = message
        raise error

    folders.prepare_student(spawner.user.name)


def load_own_config(c: Config) -> None:
    try:
        runpy.run_path(str(OWN_CONFIG), {"c": c, "get_config": lambda: c})
    except Exception as error:
        raise SettingError(f"{OWN_CONFIG.name} in the class folder has an error: {error!r}") from None


def configure(c: Config) -> None:
    teacher_uid = CLASS.stat().st_uid
    for folder in [COURSE, CLASS / "teacher"]:
        if not folder.exists():
            folders.create_folder(folder, teacher_uid, 0o755)
    folders.prepare_class()

    idle_seconds = round(settings.number("IDLE_MINUTES", 0.1, float) * 60)
    configure_hub(c)
    configure_culler(c, idle_seconds)
    configure_teachers(c)
    configure_seats(c, idle_seconds)

    # The teacher's own file may change anything, and may choose another authenticator.
    if OWN_CONFIG.exists():
        load_own_config(c)
    if "authenticator_class" not in c.JupyterHub:
        configure_login(c)


try:
    configure(get_config())  # type: ignore[name-defined]  # noqa: F821
except (SettingError, OSError, docker.errors.DockerException) as error:
    print(f"The hub can't start. {error}", file=sys.stderr, flush=True)
    # JupyterHub would follow any exception with a traceback.
    os._exit(1)
