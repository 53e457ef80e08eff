# A demonstration on one machine: three nodes, PostgreSQL, the database proxy and the console. See docs/getting-started/containers.md.
#
#   browser --> 127.0.0.1:7405 --> console --> node1, node2, node3
#                                                  ^        ^
#                                     client ------+        |
#                                        |                  |
#   psql -----> 127.0.0.1:6432 ----------+--------------> proxy --(Unix socket)--> postgres
#
# Old releases of podman-compose ignore the conditions of depends_on. A service that starts too early exits and is restarted.
name: lapse

x-service: &service
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  tmpfs: [/tmp]
  restart: on-failure
  depends_on:
    setup: { condition: service_completed_successfully }

x-build: &build
  context: ../..
  dockerfile: dist/containers/Containerfile
  args:
    BASE_IMAGE: ${BASE_IMAGE:-docker.io/library/debian:12-slim}

# With yes, each connection has its own database role, which requires PostgreSQL 16 or later. With no, the users of an
# action share its role, and can see and terminate each other's sessions.
x-roles: &roles
  SESSION_ROLES: "${SESSION_ROLES:-yes}"

x-node: &node
  LAPSED_DATA_DIR: /var/lib/lapse/node
  LAPSED_LISTEN_CLIENT: 0.0.0.0:7400
  LAPSED_LISTEN_PEER: 0.0.0.0:7401
  LAPSED_LISTEN_HTTP: 0.0.0.0:7402
  LAPSED_TLS_CERTIFICATE: /etc/lapse/node.pem
  LAPSED_TLS_KEY: /etc/lapse/node.key
  LAPSED_TLS_CA_FILE: /etc/lapse/ca.pem

services:
  # Generates the keys and exits. This is the only service that can read the CA's key.
  setup:
    <<: *service
    image: localhost/lapse-demo
    build: { <<: *build, target: demo }
    command: [create-cluster]
    environment: { <<: *roles }
    restart: "no"
    depends_on: {}
    volumes:
      - ca:/volumes/ca
      - node1-keys:/volumes/node1
      - node2-keys:/volumes/node2
      - node3-keys:/volumes/node3
      - node1-data:/volumes/data1
      - node2-data:/volumes/data2
      - node3-data:/volumes/data3
      - proxy-keys:/volumes/proxy
      - console-keys:/volumes/console
      - user-keys:/volumes/users

  node1:
    <<: *service
    image: localhost/lapse-node
    build: { <<: *build, target: node }
    environment: { <<: *node, LAPSED_NODE_ID: "1" }
    volumes: ["node1-keys:/etc/lapse:ro", "node1-data:/var/lib/lapse"]

  node2:
    <<: *service
    image: localhost/lapse-node
    environment: { <<: *node, LAPSED_NODE_ID: "2" }
    volumes: ["node2-keys:/etc/lapse:ro", "node2-data:/var/lib/lapse"]

  node3:
    <<: *service
    image: localhost/lapse-node
    environment: { <<: *node, LAPSED_NODE_ID: "3" }
    volumes: ["node3-keys:/etc/lapse:ro", "node3-data:/var/lib/lapse"]

  # Has lapse, psql and a profile for each user.
  client:
    <<: *service
    image: localhost/lapse-demo
    command: [start-client]
    volumes: ["user-keys:/etc/lapse"]

  postgres:
    <<: *service
    image: localhost/lapse-demo-postgres
    build:
      context: postgres
      dockerfile: Containerfile
      args:
        POSTGRES_IMAGE: ${POSTGRES_IMAGE:-docker.io/library/postgres:17}
    environment: { <<: *roles }
    volumes: ["postgres-data:/var/lib/postgresql/data", "postgres-socket:/run/postgresql"]

  proxy:
    <<: *service
    image: localhost/lapse
    build: { <<: *build, target: enforcement }
    command: [proxy, --config, /etc/lapse/proxy.conf]
    depends_on:
      setup: { condition: service_completed_successfully }
      postgres: { condition: service_started }
    ports: ["127.0.0.1:6432:6432"]
    volumes: ["proxy-keys:/etc/lapse:ro", "proxy-state:/var/lib/lapse", "postgres-socket:/run/postgresql"]

  # Acts as the user operator.
  console:
    <<: *service
    image: localhost/lapse-demo
    command: [start-console]
    environment:
      LAPSE_ENDPOINTS: node1:7400,node2:7400,node3:7400
      LAPSE_CERTIFICATE: /etc/lapse/console.pem
      LAPSE_KEY: /etc/lapse/console.key
      LAPSE_CA_FILE: /etc/lapse/ca.pem
    ports: ["127.0.0.1:7405:7406"]
    volumes: ["console-keys:/etc/lapse:ro"]

volumes:
  ca:
  node1-keys:
  node2-keys:
  node3-keys:
  node1-data:
  node2-data:
  node3-data:
  proxy-keys:
  proxy-state:
  console-keys:
  user-keys:
  postgres-data:
  postgres-socket:
