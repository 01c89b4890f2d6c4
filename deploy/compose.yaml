# Three servers on one machine, for trying and for tests. It survives the loss of a process, not of the machine.
#
#   openssl rand -base64 32 > deploy/peer-secret
#   openssl rand -base64 32 > deploy/password
#   sudo chmod 400 deploy/peer-secret deploy/password && sudo chown 10001 deploy/peer-secret deploy/password
#   docker compose -f deploy/compose.yaml up --build
#   export REDISCLI_AUTH="$(sudo head -n 1 deploy/password | tr -d '\r')"  # as a flag, others on this machine could read it
#   redis-cli -p 7001 set greeting hello
#
# (10001 is the user in the image: compose mounts the files as they are, and a server takes a secret only from a
# file that only its user may read.)
#
# The three must come up together once; later a majority is enough. A node whose volume is deleted joins again
# under a new id.

name: balsadb

x-node: &node
  image: balsadb
  pull_policy: never  # the first service builds it; no registry has it
  # Also after status 3, by which a node says that it can't trust its data: compose can't tell them apart.
  # Such a node stops again with the same sentence and does no harm.
  restart: on-failure
  # A stop hands leadership over and answers what is under way: 2 s at most, and then the state is closed.
  stop_grace_period: 30s
  init: false
  read_only: true
  tmpfs:
    - /tmp
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  ulimits:
    nofile: 65536
  secrets:
    - peer-secret
    - password
  healthcheck:
    test:
      - CMD
      - python
      - -c
      - import os, urllib.request; os.environ['no_proxy'] = '*'; urllib.request.urlopen('http://127.0.0.1:9001/readyz', timeout=2)
    interval: 5s
    timeout: 3s
    retries: 3
    start_period: 30s

services:
  balsadb-1:
    <<: *node
    build:
      context: ..
      dockerfile: Dockerfile
    command:
      - serve
      - --name=balsadb-1
      - --peers=balsadb-1,balsadb-2,balsadb-3
      - --advertise=127.0.0.1:7001
      - --peer-secret-file=/run/secrets/peer-secret
      - --password-file=/run/secrets/password
    ports:
      - 127.0.0.1:7001:7001
      - 127.0.0.1:9001:9001
    volumes:
      - data-1:/var/lib/balsadb

  balsadb-2:
    <<: *node
    command:
      - serve
      - --name=balsadb-2
      - --peers=balsadb-1,balsadb-2,balsadb-3
      - --advertise=127.0.0.1:7002
      - --peer-secret-file=/run/secrets/peer-secret
      - --password-file=/run/secrets/password
    ports:
      - 127.0.0.1:7002:7001
      - 127.0.0.1:9002:9001
    volumes:
      - data-2:/var/lib/balsadb

  balsadb-3:
    <<: *node
    command:
      - serve
      - --name=balsadb-3
      - --peers=balsadb-1,balsadb-2,balsadb-3
      - --advertise=127.0.0.1:7003
      - --peer-secret-file=/run/secrets/peer-secret
      - --password-file=/run/secrets/password
    ports:
      - 127.0.0.1:7003:7001
      - 127.0.0.1:9003:9001
    volumes:
      - data-3:/var/lib/balsadb

volumes:
  data-1:
  data-2:
  data-3:

secrets:
  peer-secret:
    file: ./peer-secret
  password:
    file: ./password
