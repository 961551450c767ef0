# Stand-ins for the base images of assets/hosting/Dockerfile, for machines that reach no registry. build.sh builds them.

# The tests' PostgreSQL image is Debian forky. Without PostgreSQL, it has what debian:forky-slim has.
ARG FORKY_IMAGE=replab/postgres:18
FROM ${FORKY_IMAGE} AS stripped
RUN { [ ! -d /usr/lib/postgresql ] || apt-get purge -y --autoremove 'postgresql*' libpq5 gosu libnss-wrapper ssl-cert; } \
 && rm -rf /usr/lib/postgresql /run/postgresql /docker-entrypoint-initdb.d /usr/local/bin/*
# This machine's settings for reaching its package mirrors.
COPY apt.conf /etc/apt/apt.conf.d/host
COPY ca.crt /etc/host-ca.crt

# A copy has none of the other image's labels, volumes and variables.
FROM scratch AS debian
COPY --from=stripped / /
ENV PIP_CERT=/etc/host-ca.crt CARGO_HTTP_CAINFO=/etc/host-ca.crt
LABEL replab.stand-in=1

FROM debian AS rust
RUN apt-get update && apt-get install -y --no-install-recommends cargo gcc libc6-dev && rm -rf /var/lib/apt/lists/*
