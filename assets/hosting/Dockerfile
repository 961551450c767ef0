# replab with everything that its lessons need (docs/teaching/hosting.md). Build it in the repository's top directory:
#   docker build -f assets/hosting/Dockerfile --target lab -t replab .
ARG RUST_IMAGE=rust:1.100
# Debian 14 is the first release that has PostgreSQL 18 and ttyd.
ARG DEBIAN_IMAGE=debian:forky-slim

FROM ${RUST_IMAGE} AS build
COPY . /src
# Git for Windows and zip files turn the crates' symbolic links into text files.
RUN for link in /src/src/*/assets /src/src/*/docs /src/src/*/scenarios; do \
      rm -r "$link" && ln -s "../../${link##*/}" "$link" || exit 1; \
    done
RUN cargo install --locked --path /src --root /out && rm -rf /src/target

# What both images have besides replab.
FROM ${DEBIAN_IMAGE} AS system
ENV LANG=C.UTF-8 COLORTERM=truecolor EDITOR=nano PAGER=less

# Once Debian has moved on to PostgreSQL 19, version 18 comes from the PostgreSQL project's own archive.
# libnss-unknown gives a name to any uid, because initdb refuses a user who has none.
RUN export DEBIAN_FRONTEND=noninteractive \
 && apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates postgresql-common \
 && echo 'create_main_cluster = false' >>/etc/postgresql-common/createcluster.conf \
 && { apt-cache show postgresql-18 | grep -q ^Version: || /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y; } \
 && apt-get install -y --no-install-recommends \
      postgresql-18 patroni python3-etcd python3-psycopg2 etcd-server etcd-client haproxy \
      curl less nano procps tini tzdata-legacy vim-tiny \
 && useradd --uid 1000 --create-home --shell /bin/bash student \
 && chmod 1777 /home/student \
 && apt-get install -y --no-install-recommends libnss-unknown \
 && rm -rf /var/lib/apt/lists/*

# With one machine id for all containers, replab knows that a lab from before the last reboot is dead.
RUN echo 7265706c61622d6c61622d696d616765 >/etc/machine-id

COPY assets/hosting/entrypoint.sh /usr/local/lib/replab/
RUN chmod a+r /usr/local/lib/replab/entrypoint.sh

# The default of 1 GB would refuse a small volume.
ENV HOME=/home/student REPLAB_DISK_FLOOR=128MB
USER 1000
WORKDIR /home/student
# Killed servers leave orphans, which only an init removes.
ENTRYPOINT ["tini", "--", "sh", "/usr/local/lib/replab/entrypoint.sh"]

# For a student's own machine.
FROM system AS lab
COPY --from=build /out/bin/replab /usr/local/bin/
CMD ["replab"]

# For a class in the browser. On one server, the hub and the seats both run this image.
FROM system AS class
USER root
COPY assets/hosting/requirements.txt /usr/local/lib/replab/
RUN export DEBIAN_FRONTEND=noninteractive \
 && apt-get update \
 && apt-get install -y --no-install-recommends libpam-pwdfile node-configurable-http-proxy python3-venv tmux ttyd \
 && rm -rf /var/lib/apt/lists/* \
 && python3 -m venv /opt/jupyterhub \
 && /opt/jupyterhub/bin/pip install --no-cache-dir --require-hashes -r /usr/local/lib/replab/requirements.txt

COPY assets/hosting/hub /usr/local/lib/replab/hub
COPY assets/hosting/seat /usr/local/lib/replab/seat
COPY docs/learning/cheat-sheet.md docs/learning/checklist.md assets/checks.sql /usr/local/lib/replab/seat/
RUN chmod -R a+rX /usr/local/lib/replab \
 && cp /usr/local/lib/replab/hub/pam.conf /etc/pam.d/jupyterhub \
 && sh /usr/local/lib/replab/seat/build-page.sh

COPY --from=build /out/bin/replab /usr/local/bin/
USER 1000
CMD ["bash", "/usr/local/lib/replab/seat/start.sh"]
