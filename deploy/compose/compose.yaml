# Three Seachange nodes on one machine, for development. See docs/guides/containers.md.
#
# The nodes use neither TLS nor authentication, so their ports are published only on the loopback address.
name: seachange

x-container: &container
  image: ${SEACHANGE_IMAGE:-seachange:0.5.0}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # The settings of the backup and of tiered storage, such as SEACHANGE_TIERING_URL.
  env_file: [{path: storage.env, required: false}]

# To use a directory of the host for one of these volumes, set its variable to the path.
x-volumes:
  # Temporary files. `restore --dry-run` needs space for all data.
  - &tmp ${SEACHANGE_TMP:-tmp}:/tmp
  # Credentials, keys and file:// destinations.
  - &shared ${SEACHANGE_SHARED:-shared}:/shared

x-node: &node
  <<: *container
  command: [serve]
  restart: unless-stopped
  stop_grace_period: 60s
  healthcheck:
    # The image contains no HTTP client. This command succeeds if the whole cluster is healthy.
    test: [CMD, /usr/bin/seachange, status, --check]
    interval: 10s
    timeout: 30s
    start_period: 60s

x-settings: &settings
  TMPDIR: /tmp
  SEACHANGE_DATA: /var/lib/seachange
  SEACHANGE_HTTP: 0.0.0.0:7070
  SEACHANGE_PEER: 0.0.0.0:7071
  SEACHANGE_JOIN: node1:7071,node2:7071,node3:7071
  SEACHANGE_BOOTSTRAP: "true"
  SEACHANGE_INSECURE_NETWORK: "true"

services:
  node1:
    <<: *node
    environment:
      <<: *settings
      SEACHANGE_NAME: node1
      SEACHANGE_ADVERTISE_HTTP: node1:7070
      SEACHANGE_ADVERTISE_PEER: node1:7071
    ports: ["127.0.0.1:7070:7070"]
    volumes: ["node1:/var/lib/seachange", *tmp, *shared]

  node2:
    <<: *node
    environment:
      <<: *settings
      SEACHANGE_NAME: node2
      SEACHANGE_ADVERTISE_HTTP: node2:7070
      SEACHANGE_ADVERTISE_PEER: node2:7071
    ports: ["127.0.0.1:7170:7070"]
    volumes: ["node2:/var/lib/seachange", *tmp, *shared]

  node3:
    <<: *node
    environment:
      <<: *settings
      SEACHANGE_NAME: node3
      SEACHANGE_ADVERTISE_HTTP: node3:7070
      SEACHANGE_ADVERTISE_PEER: node3:7071
    ports: ["127.0.0.1:7270:7070"]
    volumes: ["node3:/var/lib/seachange", *tmp, *shared]

  # Restores to the volume of node1: docker compose run --rm restore --from URL [OPTIONS]
  restore:
    <<: *container
    profiles: [restore]
    entrypoint: [/usr/bin/seachange, restore, --data=/var/lib/seachange]
    environment:
      TMPDIR: /tmp
    volumes: ["node1:/var/lib/seachange", *tmp, *shared]

volumes:
  node1:
  node2:
  node3:
  tmp:
  shared:
