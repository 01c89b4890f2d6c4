# An image of one BalsaDB server: a single node, or with a name and its peers a node of a cluster.
# docs/containers.md is the manual.
#
#   docker build -t balsadb .
#   docker run -e BALSADB_INSECURE=1 -p 127.0.0.1:6379:7001 balsadb

FROM python:3.14-slim-bookworm AS build
WORKDIR /src
RUN apt-get update && apt-get install --yes --no-install-recommends gcc libc6-dev
COPY pyproject.toml hatch_build.py README.md ./
COPY src ./src
# The versions of the libraries that CI has tested.
COPY .ci/constraints.txt ./
# Compiled (docs/architecture/native.md); the compiler stays behind in this stage. Releases are built with
# --build-arg BALSADB_NATIVE=pgo, which adds the profile-guided second pass.
ARG BALSADB_NATIVE=1
RUN python -m venv /opt/balsadb \
    && /opt/balsadb/bin/pip install --no-cache-dir --constraint constraints.txt '.[s3]'

FROM python:3.14-slim-bookworm
RUN groupadd --system --gid 10001 balsadb \
    && useradd --system --uid 10001 --gid balsadb --no-create-home --home-dir /var/lib/balsadb \
               --shell /usr/sbin/nologin balsadb \
    && install --directory --owner=balsadb --group=balsadb --mode=0700 /var/lib/balsadb
COPY --from=build /opt/balsadb /opt/balsadb
# Flags win over these. Clients and peers are sent to the host of --name. A single node keeps its peer
# port on loopback.
ENV PATH=/opt/balsadb/bin:$PATH \
    BALSADB_DATA_DIR=/var/lib/balsadb \
    BALSADB_LISTEN=0.0.0.0:7001 \
    BALSADB_PEER_LISTEN=0.0.0.0:8001 \
    BALSADB_HTTP_LISTEN=0.0.0.0:9001
USER 10001:10001
WORKDIR /var/lib/balsadb
VOLUME ["/var/lib/balsadb"]
EXPOSE 7001 8001 9001
# The server is the first process, so it gets the signal itself: it hands leadership over and ends with 0.
STOPSIGNAL SIGTERM
# Ready means: it can serve. A node that waits for a majority is unhealthy and must not be killed for it.
HEALTHCHECK --interval=5s --timeout=3s --start-period=30s --retries=3 \
    CMD ["python", "-c", "import os, urllib.request; os.environ['no_proxy'] = '*'; urllib.request.urlopen('http://localhost:9001/readyz', timeout=2)"]
ENTRYPOINT ["balsadb"]
CMD ["serve"]
