# A cluster of three replicas, at ports 4327 to 4329 of the host's loopback address:
#
#   export POSTGRES_PASSWORD=...
#   docker compose -f deploy/compose.yaml up --build
#
# On three machines, give each its own file with one of the services.
name: cairn

x-instance: &instance
  # No `image`: each service gets a tag of its own, because BuildKit cannot export one tag three times at once.
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  # Until the first instance has created the secret, the others exit and are restarted.
  restart: unless-stopped
  # Time to transfer leadership and write a checkpoint.
  stop_grace_period: 2m

x-environment: &environment
  CAIRN_PG_AUTH: scram-sha-256
  CAIRN_PG_PASSWORD: ${POSTGRES_PASSWORD:?set POSTGRES_PASSWORD to the password of the user postgres}
  # The first peer bootstraps the cluster.
  CAIRN_PEER: one:3301,two:3301,three:3301
  CAIRN_INIT_REPLICATION_FACTOR: "3"
  CAIRN_CLUSTER_SECRET_FILE: /secret/cairn

services:
  one:
    <<: *instance
    environment:
      <<: *environment
      CAIRN_IPROTO_LISTEN: one:3301
      CAIRN_PG_ADVERTISE: localhost:4327
    ports: ["127.0.0.1:4327:4327"]
    volumes: ["one:/data", "secret:/secret"]
  two:
    <<: *instance
    environment:
      <<: *environment
      CAIRN_IPROTO_LISTEN: two:3301
      CAIRN_PG_ADVERTISE: localhost:4328
    ports: ["127.0.0.1:4328:4327"]
    volumes: ["two:/data", "secret:/secret"]
  three:
    <<: *instance
    environment:
      <<: *environment
      CAIRN_IPROTO_LISTEN: three:3301
      CAIRN_PG_ADVERTISE: localhost:4329
    ports: ["127.0.0.1:4329:4327"]
    volumes: ["three:/data", "secret:/secret"]

volumes:
  one:
  two:
  three:
  secret:
