# A node with a complete observability stack, to try Blixard with Docker Compose (2.20 or later).
#
#   docker compose --file deploy/compose.yaml up --detach --build
#   docker compose --file deploy/compose.yaml exec blixard blixard node list
#
#   http://localhost:16686   Jaeger: traces             http://localhost:9428/select/vmui   VictoriaLogs: logs
#   http://localhost:9091    Prometheus: metrics        http://localhost:9090/metrics       the node
#
# Everything that starts by default has a permissive licence. Grafana, Loki and Tempo are under the AGPL and start only
# with their profile.
#
# All services use the configurations in this folder. Ports are published on loopback only. The API is not published:
# run the CLI in the container.
#
#   KVM       docker compose --file deploy/compose.yaml --file deploy/compose/kvm.yaml up --detach
#   Grafana   docker compose --file deploy/compose.yaml --profile grafana up --detach
#             (http://localhost:3000, with the dashboards)
#   Tempo     BLIXARD_COLLECTOR=tempo docker compose --file deploy/compose.yaml --profile tempo up --detach
#             (Grafana too; traces go to Tempo instead of Jaeger, logs to Loki)

name: blixard

x-node: &node
  image: blixard:local
  build:
    context: ..
    dockerfile: deploy/Containerfile
  restart: unless-stopped
  # The image's user is unprivileged.
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  volumes:
    - ./compose/blixard.toml:/etc/blixard/blixard.toml:ro
    - blixard-data:/var/lib/blixard
    - blixard-run:/run/blixard

services:
  # The parent of all guests. `restart blixard` keeps guests running; `restart blixard-guardian` ends them.
  blixard-guardian:
    <<: *node
    command: [guardian, run, --config, /etc/blixard/blixard.toml]
    init: true
    stop_grace_period: 135s
    networks:
      default:
        # Node and guardian share one network, so other services see one host.
        aliases: [blixard]
    ports:
      - 127.0.0.1:9090:9090
    healthcheck:
      test: [CMD, test, -S, /run/blixard/guardian.sock]
      interval: 5s
      timeout: 5s
      start_period: 30s
      retries: 3

  blixard:
    <<: *node
    command: [node, run, --config, /etc/blixard/blixard.toml]
    environment:
      BLIXARD_RUNTIME__GUARDIAN: service
    # Node and guardian identify each other by process, and guests publish their ports in the guardian's container.
    pid: service:blixard-guardian
    network_mode: service:blixard-guardian
    stop_grace_period: 60s
    depends_on:
      blixard-guardian: { condition: service_healthy, restart: true }
    # The health check is in the image: /readyz.

  otel-collector:
    image: otel/opentelemetry-collector-contrib:0.159.0
    restart: unless-stopped
    command: [--config=/etc/otelcol/config.yaml]
    mem_limit: 640m # must fit memory_limiter in collector.yaml
    volumes:
      - ./otel-collector/${BLIXARD_COLLECTOR:-collector}.yaml:/etc/otelcol/config.yaml:ro
    # No health check: the image contains only the Collector. Nodes wait for it and buffer their data.

  jaeger:
    image: jaegertracing/jaeger:2.13.0
    restart: unless-stopped
    # By default, Jaeger keeps the last 100,000 traces in memory.
    ports:
      - 127.0.0.1:16686:16686
    healthcheck:
      test: [CMD, wget, --quiet, --output-document=/dev/null, "http://localhost:13133/status"]
      interval: 10s
      timeout: 5s
      start_period: 30s
      retries: 3

  prometheus:
    image: prom/prometheus:v3.10.0
    restart: unless-stopped
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=35d
      - --enable-feature=exemplar-storage
      # The Collector writes the metrics of guests, and those of nodes that push.
      - --web.enable-remote-write-receiver
    ports:
      # Port 9090 of this machine is the node's metrics port.
      - 127.0.0.1:9091:9090
    volumes:
      - ./prometheus:/etc/prometheus:ro
      - prometheus-data:/prometheus
    healthcheck:
      test: [CMD, wget, --quiet, --output-document=/dev/null, "http://localhost:9090/-/ready"]
      interval: 10s
      timeout: 5s
      start_period: 30s
      retries: 3

  victorialogs:
    image: victoriametrics/victoria-logs:v1.52.2
    restart: unless-stopped
    command:
      - -storageDataPath=/victoria-logs-data
      - -retentionPeriod=2d
    ports:
      - 127.0.0.1:9428:9428
    volumes:
      - victorialogs-data:/victoria-logs-data
    # No health check: the image contains only VictoriaLogs.

  loki:
    image: grafana/loki:3.7.7
    profiles: [tempo]
    restart: unless-stopped
    command: [-config.file=/etc/loki/loki.yaml]
    volumes:
      - ./loki/loki.yaml:/etc/loki/loki.yaml:ro
      - loki-data:/loki
    healthcheck:
      test: [CMD, /usr/bin/loki, -health]
      interval: 10s
      timeout: 10s
      start_period: 60s
      retries: 3

  tempo:
    image: grafana/tempo:2.9.0
    profiles: [tempo]
    restart: unless-stopped
    command: [-config.file=/etc/tempo/tempo.yaml]
    ports:
      - 127.0.0.1:3200:3200
    volumes:
      - ./tempo/tempo.yaml:/etc/tempo/tempo.yaml:ro
      - tempo-data:/var/tempo
    # No health check: the image contains only Tempo.

  grafana:
    image: grafana/grafana:12.4.1
    profiles: [grafana, tempo]
    restart: unless-stopped
    environment:
      # Users need no password and cannot change anything.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Editor # Viewers cannot follow links to traces; shipped dashboards are read-only
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    ports:
      - 127.0.0.1:3000:3000
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/var/lib/grafana/dashboards:ro
      - grafana-data:/var/lib/grafana
    healthcheck:
      test: [CMD, wget, --quiet, --output-document=/dev/null, "http://localhost:3000/api/health"]
      interval: 10s
      timeout: 5s
      start_period: 60s
      retries: 3
    depends_on:
      prometheus: { condition: service_healthy }

volumes:
  blixard-data:
  blixard-run:
  prometheus-data:
  victorialogs-data:
  loki-data:
  tempo-data:
  grafana-data:
