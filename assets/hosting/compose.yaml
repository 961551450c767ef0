# A class on one server: `docker compose up`. docs/reference/hosting.md explains the settings, which belong in a file `.env` here.
services:
  hub:
    image: ${IMAGE:-replab-class}
    build:
      context: ../..
      dockerfile: assets/hosting/Dockerfile
      target: class
    entrypoint: [tini, --, /opt/jupyterhub/bin/jupyterhub, -f, /usr/local/lib/replab/hub/jupyterhub_config.py]
    # The hub starts the seats through Docker's socket. No seat gets that.
    user: root
    # SELinux would block that socket.
    security_opt: ["label=disable"]
    working_dir: /
    environment:
      HOME: /root
      TEACHERS: ${TEACHERS:-}
      MAX_SEATS: ${MAX_SEATS:-30}
      SEAT_MEMORY_MB: ${SEAT_MEMORY_MB:-512}
      SEAT_CPUS: ${SEAT_CPUS:-1}
      SEAT_PROCESSES: ${SEAT_PROCESSES:-256}
      SEAT_OPTIONS: ${SEAT_OPTIONS:-}
      IDLE_MINUTES: ${IDLE_MINUTES:-30}
    ports:
      - ${ADDRESS:-127.0.0.1}:${PORT:-8000}:8000
    volumes:
      - ${DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock
      - ${CLASS:-./class}:/class
    networks: [default, seats]
    restart: unless-stopped
    # The hub stops all seats before it ends, one after another.
    stop_grace_period: 15m

  # `docker compose run --rm enrol`
  enrol:
    image: ${IMAGE:-replab-class}
    profiles: [enrol]
    entrypoint: [python3, /usr/local/lib/replab/hub/enrol.py]
    user: root
    network_mode: none
    security_opt: ["label=disable"]
    environment:
      TEACHERS: ${TEACHERS:-}
    volumes:
      - ${CLASS:-./class}:/class

  # `docker compose run --rm grade`
  grade:
    image: ${IMAGE:-replab-class}
    profiles: [grade]
    entrypoint: [sh, /usr/local/lib/replab/hub/grade.sh]
    network_mode: none
    cap_drop: [ALL]
    environment:
      TEACHERS: ${TEACHERS:-}
    volumes:
      - ${CLASS:-./class}/hand-ins:/hand-ins:ro,z
      - ${CLASS:-./class}/course:/course:ro,z
      - ${CLASS:-./class}/teacher:/teacher:ro,z
      - ${CLASS:-./class}/grades:/grades:z

networks:
  # Seats have no route out, and the server itself has no address in their network.
  seats:
    internal: true
    driver_opts:
      com.docker.network.bridge.inhibit_ipv4: "true"
