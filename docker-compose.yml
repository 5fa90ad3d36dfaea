# A whole installation on one machine, to try it: docker compose up --build
# The service console prints the address of a page that shows the events.
# With an order every second: docker compose --profile writer up --build
# With an endpoint that prints those orders: docker compose --profile writer --profile deliver up --build
# With Prometheus and Grafana: docker compose --profile observe up --build
# With a standby: docker compose --profile standby up --build
# Passwords come from the environment or a file .env; the defaults are only for a machine that others cannot reach.
# The optional URLs for alerts come from there too, in single quotes: docs/deploy.md.
# docker compose run starts a container without a bridge, so tidegate status needs --bridge tidegate:9464 there.
# Images are pinned by digest. docker buildx imagetools inspect IMAGE:TAG prints the current one.
name: tidegate

x-bridge: &bridge
  image: tidegate:local
  command: [run, --config, /etc/tidegate/tidegate.yaml]
  environment:
    PGPASSWORD: ${BRIDGE_PASSWORD:-tidegate}
    TIDEGATE_CONFIG: /etc/tidegate/tidegate.yaml # for docker compose exec and run
    TIDEGATE_HTTP_LISTEN: ":9464"
  volumes:
    - ./deploy/compose/tidegate.yaml:/etc/tidegate/tidegate.yaml:ro
    - comparisons:/tmp # tidegate verify and recover compare there. A tmpfs would count against mem_limit
  healthcheck:
    test: [CMD, /usr/local/bin/tidegate, status, --ready, --config, /etc/tidegate/tidegate.yaml]
    interval: 10s
    start_period: 30s
  restart: on-failure
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 256m
  depends_on:
    role: {condition: service_completed_successfully}
    nats: {condition: service_healthy}

services:
  postgres:
    image: postgis/postgis:17-3.5@sha256:01a6a70e41e6c4467c8f55f6063555ed72db2d6662cd0d571040d42eadaeb6f6
    platform: linux/amd64 # the only platform of the image
    command:
      - postgres
      - -c
      - wal_level=logical
      - -c
      - max_slot_wal_keep_size=2GB # an inactive slot is lost, instead of filling the disk
    environment:
      POSTGRES_DB: app
      POSTGRES_USER: app
      POSTGRES_PASSWORD: ${APP_PASSWORD:-app}
    volumes:
      - postgres:/var/lib/postgresql/data
    ports:
      - "127.0.0.1:5432:5432"
    healthcheck: # over TCP: while the database is being created, the server listens only on its Unix socket
      test: [CMD, pg_isready, --quiet, --host=127.0.0.1, --username=app, --dbname=app]
      interval: 2s
      timeout: 5s
      retries: 30

  nats:
    image: nats:2.15.3-alpine@sha256:558394a23dd3c36f2d3a64b51865fd09908010e80a542cea5e75c2af543ed62a
    command: [--config, /etc/nats/nats.conf]
    volumes:
      - ./deploy/compose/nats.conf:/etc/nats/nats.conf:ro
      - nats:/data
    ports:
      - "127.0.0.1:4222:4222"
    healthcheck:
      test: [CMD, wget, --quiet, --output-document=-, "http://127.0.0.1:8222/healthz"]
      interval: 2s
      timeout: 5s
      retries: 30

  # Creates the tables, as the role that will own them.
  migrate:
    image: tidegate:local # built by the service tidegate
    pull_policy: never
    command: [migrate, up, --url, "postgres://app@postgres:5432/app?sslmode=disable"]
    environment:
      PGPASSWORD: ${APP_PASSWORD:-app}
    depends_on:
      postgres: {condition: service_healthy}

  # The bridge's role, with the least privileges, and its publication.
  role:
    image: postgis/postgis:17-3.5@sha256:01a6a70e41e6c4467c8f55f6063555ed72db2d6662cd0d571040d42eadaeb6f6
    platform: linux/amd64 # the only platform of the image
    entrypoint: [psql, --no-psqlrc, --quiet, --set=ON_ERROR_STOP=1, "--file=/role.sql", "postgres://app@postgres:5432/app?sslmode=disable"]
    environment:
      PGPASSWORD: ${APP_PASSWORD:-app}
      BRIDGE_PASSWORD: ${BRIDGE_PASSWORD:-tidegate}
    volumes:
      - ./deploy/compose/role.sql:/role.sql:ro
    depends_on:
      migrate: {condition: service_completed_successfully}

  tidegate:
    <<: *bridge
    build:
      context: .
      dockerfile: deploy/Dockerfile
    ports:
      - "127.0.0.1:${BRIDGE_PORT:-9464}:9464"

  standby:
    <<: *bridge
    profiles: [standby]
    pull_policy: never
    ports:
      - "127.0.0.1:9465:9464"
    networks:
      default:
        aliases: [tidegate] # the others ask every instance of that name

  console:
    image: tidegate:local
    pull_policy: never
    command: [console, --config, /etc/tidegate/tidegate.yaml, "--listen=:9470", --host=localhost, "--bridge=tidegate:9464"]
    environment:
      PGPASSWORD: ${BRIDGE_PASSWORD:-tidegate}
    volumes:
      - ./deploy/compose/tidegate.yaml:/etc/tidegate/tidegate.yaml:ro
    ports:
      - "127.0.0.1:9470:9470"
    restart: on-failure
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 256m
    depends_on: [tidegate]

  writer:
    image: postgis/postgis:17-3.5@sha256:01a6a70e41e6c4467c8f55f6063555ed72db2d6662cd0d571040d42eadaeb6f6
    platform: linux/amd64 # the only platform of the image
    profiles: [writer]
    entrypoint: [psql, --no-psqlrc, --tuples-only, --no-align, --set=ON_ERROR_STOP=1, "--file=/writer.sql", "postgres://app@postgres:5432/app?sslmode=disable"]
    environment:
      PGPASSWORD: ${APP_PASSWORD:-app}
    volumes:
      - ./deploy/compose/writer.sql:/writer.sql:ro
    restart: on-failure
    depends_on:
      migrate: {condition: service_completed_successfully}

  # Posts the orders to the application. It keeps its position in the application's database, as the application's role.
  deliver:
    image: tidegate:local
    pull_policy: never
    profiles: [deliver]
    command: [deliver, shipping, "--to=http://endpoint:8080/events", "--subjects=outbox.order.*", --create-tables]
    environment:
      PGPASSWORD: ${APP_PASSWORD:-app}
      TIDEGATE_POSTGRES_URL: postgres://app@postgres:5432/app?sslmode=disable
      TIDEGATE_NATS_URL: nats://nats:4222
      INBOX_NOTIFY_URL: ${INBOX_NOTIFY_URL:-}
      INBOX_PING_URL: ${INBOX_PING_URL:-}
    restart: on-failure
    stop_grace_period: 45s # a stop completes the requests that are under way, which may take 30 s
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 256m
    depends_on: [tidegate, endpoint]

  # Stands in for that application, and prints each event. It compiles its program when it starts.
  endpoint:
    image: golang:1.27.4-trixie@sha256:b54b2639de8c1bfe538ec5ffc45f29b1932235ac5f6d63c059853646677112d9
    profiles: [deliver]
    command: [go, run, /endpoint/main.go, ":8080"]
    volumes:
      - ./deploy/compose/endpoint:/endpoint:ro
    init: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  # Reports how much WAL the slot retains, and sends alerts, also while the bridge is down.
  monitor:
    image: tidegate:local
    pull_policy: never
    command: [monitor, --config, /etc/tidegate/tidegate.yaml, "--monitor-listen=:9465"]
    environment:
      PGPASSWORD: ${BRIDGE_PASSWORD:-tidegate}
      TIDEGATE_HTTP_LISTEN: "tidegate:9464" # the bridge reports there what it waits for
      TIDEGATE_MONITOR_NOTIFY_URL: ${TIDEGATE_MONITOR_NOTIFY_URL:-}
      TIDEGATE_MONITOR_PING_URL: ${TIDEGATE_MONITOR_PING_URL:-}
    volumes:
      - ./deploy/compose/tidegate.yaml:/etc/tidegate/tidegate.yaml:ro
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 128m
    depends_on:
      role: {condition: service_completed_successfully}

  prometheus:
    image: prom/prometheus:v3.5.0@sha256:63805ebb8d2b3920190daf1cb14a60871b16fd38bed42b857a3182bc621f4996
    profiles: [observe]
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
    volumes:
      - ./deploy/compose/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./deploy/prometheus/tidegate.rules.yml:/etc/prometheus/tidegate.rules.yml:ro
      - prometheus:/prometheus
    ports:
      - "127.0.0.1:9090:9090"

  grafana:
    image: grafana/grafana:12.1.1@sha256:a1701c2180249361737a99a01bc770db39381640e4d631825d38ff4535efa47d
    profiles: [observe]
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:-tidegate}
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    volumes:
      - ./deploy/compose/grafana-datasource.yaml:/etc/grafana/provisioning/datasources/tidegate.yaml:ro
      - ./deploy/compose/grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/tidegate.yaml:ro
      - ./deploy/grafana:/var/lib/grafana/dashboards:ro
    ports:
      - "127.0.0.1:3000:3000"
    depends_on: [prometheus]

volumes:
  comparisons:
  postgres:
  nats:
  prometheus:
