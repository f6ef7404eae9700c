/** After two applies, a project is what the second one makes of a new project. So every removed key has its default again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf, targetOf } from "#kinds/declared/group/versions.ts";
import { jobKind, settingsOf } from "#kinds/declared/job/job.ts";
import { type ApplyScene, applied, createApplyScene, groupTable, vmTable } from "#test/support/apply-scene.ts";
import { createStackScene } from "#test/support/stack-scene.ts";

/** An export has the settings that were asked for. Members and runs get those that the cluster has derived from them. */
async function settingsIn(scene: ApplyScene) {
  const view = scene.api.cache.snapshot();
  const exported = (await scene.succeed("export")).split(/^(?=\[\[)/m);
  return {
    tables: exported.filter((table) => !/^\[\[(image|secret)\]\]/.test(table)).map((table) => table.trim()),
    groups: Array.from(view.objects(groupKind), (group) => [assignedOf(group).count, targetOf(group)?.vm]),
    jobs: Array.from(view.objects(jobKind), (job) => settingsOf(job).vm),
  };
}

const SERVICE_KEYS = `
    command: [serve]
    entrypoint: [/init]
    environment: { MODE: fast }
    configs: [settings]
    secrets: [{ source: token, mode: 0400 }]
    tmpfs: [/scratch]
    hostname: host
    extra_hosts: ["old:192.0.2.1"]
    user: "1000"
    working_dir: /srv
    init: true
    read_only: true
    stop_signal: SIGINT
    stop_grace_period: 1m
    sysctls: { net.core.somaxconn: 1024 }
    ulimits: { nofile: 2048 }
    mem_limit: 256m
    cpus: 2
    shm_size: 128m`;
const CHECK = "healthcheck: { test: [CMD, check], retries: 100, start_period: 5m }";

const FULL_STACK = `services:
  web:
    image: $IMAGE${SERVICE_KEYS}
    ${CHECK}
    ports: ["8080:80", "9090"]
    networks: { front: { aliases: [www] } }
    container_name: site
    depends_on: [db]
    deploy: { replicas: 0, update_config: { order: stop-first } }
    x-blixard: { route: { host: shop.test, port: 80 }, canary: 1m, deadline: 2m, disk_iops: 100 }
  scaled: { image: $IMAGE, x-blixard: { min: 3, max: 5, cpu_target: 50 } }
  db:
    image: $IMAGE${SERVICE_KEYS}
    ${CHECK}
    volumes: [data:/data]
    ports: ["5432:5432", "443:443"]
    links: ["scaled:cache"]
    restart: always
    scale: 0
    x-blixard: { disk_size: 2GiB, protect: true }
  report:
    image: $IMAGE${SERVICE_KEYS}
    x-blixard: { schedule: "0 3 * * *", retries: 2, time_limit: 5m, paused: true }
  was-job: { image: $IMAGE, x-blixard: { job: true } }
  was-group: { image: $IMAGE, restart: always }
  was-program: { image: $IMAGE, network_mode: "service:scaled" }
networks: { front: }
configs: { settings: { content: x } }
secrets: { token: { environment: IMAGE } }
volumes: { data: { x-blixard: { size: 20GiB, protect: true } } }
`;

/** The volume keeps its size, because it cannot shrink. */
const BARE_STACK = `services:
  web: { image: $IMAGE }
  scaled: { image: $IMAGE }
  db: { image: $IMAGE, volumes: [data:/data] }
  report: { image: $IMAGE, x-blixard: { schedule: "0 3 * * *" } }
  was-job: { image: $IMAGE }
  was-group: { image: $IMAGE, restart: on-failure }
  was-program: { image: $IMAGE }
volumes: { data: { x-blixard: { size: 20GiB } } }
`;

test("the services of a Compose file do not depend on the keys and kinds that they had before", async (t) => {
  const [changed, fresh] = [await createStackScene(t), await createStackScene(t)];
  await changed.up("shop", FULL_STACK);
  for (const scene of [changed, fresh]) await scene.up("shop", BARE_STACK);
  assert.deepEqual(await settingsIn(changed), await settingsIn(fresh));
});

const VM_KEYS = [
  'labels = { tier = "front" }\nvcpus = 2\nmemory = "256MiB"\ncpu_limit = 1\ndisk_iops = 100\ndisk_bandwidth = "10MiB"',
  'environment = ["A=1"]\ncommand = ["run"]\nnetwork = "shop"\nconstraints = ["zone=a"]\nanti_affinity = ["tier=front"]',
  'boot_timeout = "5m"\nstop_timeout = "1m"\nready_port = 80\nlive_port = 80\nlive_path = "/up"\nlive_timeout = "1m"',
];

function fileOf(isFull: boolean): string {
  const keys = (...lines: readonly string[]): string => (isFull ? lines.join("\n") : "");
  const table = (kind: string, needed: string, ...optional: readonly string[]): string =>
    `[[${kind}]]\nname = "shop"\n${needed}\n${keys('labels = { team = "a" }', ...optional)}\n`;
  return [
    table("project", "", "max_vms = 5", 'max_memory = "4GiB"', "max_objects = 50"),
    table("network", "", "egress = true", 'egress_ranges = ["10.0.0.0/8"]'),
    table("rule", 'network = "shop"\nfrom = "a=b"\nto = "c=d"', 'ports = ["80"]'),
    table(
      "service",
      'network = "shop"\nselect = "a=b"\nport = 80',
      'publish = "8081"\nproxy_protocol = true',
      'check = "http:/"\ncheck_port = 81\ncheck_timeout = "5s"\ndrain_timeout = "5s"',
    ),
    table(
      "route",
      'host = "shop.test"\nservice = "shop"',
      'path = "/api"\nprotocol = "http2"\ntimeout = "5s"',
      'sampling = "5%"\nalias = "www.test"\nstrip_prefix = true\nsticky = true',
    ),
    table("volume", 'size = "1MiB"', 'max_size = "1GiB"\ncopies = 2\nmin_copies = 1\nprotect = true'),
    table("notifier", 'url = "https://chat.test/hook"\nformat = "slack"', "only_failures = true"),
    vmTable("db", keys(...VM_KEYS, 'restart = "always"\nlifetime = "1h"\naliases = ["data"]')),
    groupTable("web", keys(...VM_KEYS, 'count = 3\nsurge = 2\ncanary = "1m"\nafter = "db"\nbefore = "task"')),
    vmTable("task", "on_demand = true", keys(...VM_KEYS, 'retries = 2\ntime_limit = "5m"')).replace("vm]", "job]"),
  ].join("");
}

test("the objects of a TOML file do not depend on the keys that they had before", async (t) => {
  const [changed, fresh] = [await createApplyScene(t), await createApplyScene(t)];
  await applied(changed, fileOf(true));
  for (const scene of [changed, fresh]) await applied(scene, fileOf(false));
  assert.deepEqual(await settingsIn(changed), await settingsIn(fresh));
  assert.equal(
    await changed.succeed("export", "--project", "shop"),
    await fresh.succeed("export", "--project", "shop"),
  );
});
