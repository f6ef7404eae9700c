/**
 * Every key of the Compose specification, with its forms and with what happens to it. The reader, its notes and refusals,
 * and docs/reference/compose.md follow from these tables. `scripts/check-compose.ts` compares them with the
 * specification's schema.
 */
import {
  abbreviated,
  anything,
  choice,
  command,
  decimal,
  duration,
  EXTENSION,
  flag,
  indexed,
  integer,
  type Key,
  type Keys,
  listOf,
  mapOf,
  mode,
  namesOrMap,
  oneOrMore,
  pairs,
  path,
  pathOrAddress,
  pullPolicy,
  replaced,
  section,
  type Shape,
  shortOrLong,
  size,
  text,
  withEntries,
} from "./shapes.ts";
import { extraHosts, healthTest, mounts, ports } from "./short-forms.ts";
import { textOf } from "./value.ts";

/** The reference leaves out a key without a text. It works as in Compose. */
const used = (shape: Shape, effect = ""): Key => ({ fate: "used", text: effect, shape });
const nested = (inner: Keys, effect = "", shapeOf: (keys: Keys) => Shape = section): Key => ({
  ...used(shapeOf(inner), effect),
  inner,
});
const several = (inner: Keys, effect: string, shapeOf: (keys: Keys) => Shape): Key => ({
  ...nested(inner, effect, shapeOf),
  isCollection: true,
});

function withFate(fate: Key["fate"]) {
  return (reason: string, ...names: readonly string[]): Keys =>
    Object.fromEntries(names.map((name) => [name, { fate, text: reason, shape: anything }]));
}
const ignored = withFate("ignored");
const refused = withFate("refused");

const texts = listOf(text);
const NO_HOST = "Remove it, or keep this service on Docker.";
const NO_DEVICES = `A VM has no devices of the host. ${NO_HOST}`;
const VM_ISOLATES = "The VM isolates the program, and root has all rights inside of it.";
const OWN_NETWORK = "The cluster runs the network, and chooses its addresses.";
const NO_LABELS = "No tool here reads the labels of Docker. For a reverse proxy, use `x-blixard.route`.";
const OWN_RELEASES = "A release starts new members first, compares them with the old ones, and goes back by itself.";
const CHECK_PACE =
  "At most 30 seconds take effect. Unless a volume is new, the first checks come earlier than in Docker, as soon as the program listens.";
const NO_DRIVERS = "Blixard has no drivers for it. Use `file` or `external`.";

// --- x-blixard

const copies = used(integer, "Number of nodes that store each volume (default: 2 where the cluster has room).");
const memory = used(text, "Memory of the service (default: its limit and 128 MiB for the kernel, or else 1 GiB).");
const backup = used(mapOf(anything), "Keys of a `[[backup-policy]]` for the volumes, such as `target` and `schedule`.");
const withOtherKeys = (keys: Keys): Shape => section(keys, anything);

const routeKeys: Keys = {
  host: used(text),
  port: used(integer, "Port of the program (default: its only one in `ports` or `expose`)."),
  https: used(flag, "Without `certificate`, the cluster orders one by ACME, unless this is false."),
};

export const serviceSettingKeys: Keys = {
  route: several(routeKeys, "A host name, the keys of a `[[route]]`, or a list of these.", (keys) =>
    replaced(oneOrMore(shortOrLong(withOtherKeys(keys), (host) => withEntries(host, { host })))),
  ),
  memory,
  copies,
  backup,
  mounts: used(
    mapOf(choice("files", "volume")),
    "Says for the path of a mounted folder whether it is `files` that each apply sends, or a `volume` with data.",
  ),
  plain_http: used(flag, "Use HTTP instead of HTTPS for the registry of its image."),
  job: used(flag, "Whether the service runs until it ends, or keeps running."),
  schedule: used(text, "Makes the service a job that runs at these times, such as `0 3 * * *`."),
};

const serviceExtension = nested(
  serviceSettingKeys,
  "Other keys are those of its `[[group]]`, `[[vm]]` or `[[job]]`, such as `max`, `canary` or `secrets`.",
  withOtherKeys,
);

export const projectSettingKeys: Keys = {
  project: used(text, "Blixard's project for all objects (default: that of the command)."),
  memory: { ...memory, text: "Memory of each service that has no limit (default: 1 GiB)." },
  copies,
  backup,
  network: used(mapOf(anything), "Keys of the `[[network]]`, such as `egress_ranges`."),
};

const projectExtension = nested(
  projectSettingKeys,
  "Another key is a kind of object, with a list of its tables: `backup-target: [{ name: offsite, url: … }]`.",
  withOtherKeys,
);

// --- Services

const grantKeys: Keys = {
  source: used(text),
  target: used(text),
  mode: used(mode),
  ...ignored("The file belongs to the program's user.", "uid", "gid"),
};
const grants = (keys: Keys): Shape =>
  indexed(listOf(abbreviated("source", keys)), (item) => textOf(item, "target") || textOf(item, "source"));

const buildKeys: Keys = {
  context: used(pathOrAddress),
  dockerfile: used(text),
  dockerfile_inline: used(text),
  target: used(text),
  args: used(pairs),
  labels: used(pairs),
  ssh: used(pairs),
  secrets: several(grantKeys, "", grants),
  additional_contexts: used(pairs),
  network: used(text),
  no_cache: used(flag),
  pull: used(flag),
  ...ignored("The image goes to the cluster, and is for linux/amd64.", "tags", "platforms", "provenance", "sbom"),
  ...ignored(
    "The builder uses its own defaults.",
    ...["cache_from", "cache_to", "no_cache_filter", "entitlements", "privileged", "isolation", "shm_size"],
    ...["extra_hosts", "ulimits"],
  ),
};

const deployKeys: Keys = {
  replicas: used(integer, "The `count` of the group. A service with a volume runs once."),
  resources: nested({
    limits: nested({
      cpus: used(decimal, "As `cpus`."),
      memory: used(size, "As `mem_limit`."),
      ...ignored("The VM's memory limits its processes.", "pids"),
    }),
    reservations: nested({
      memory: used(size, "As `mem_reservation`."),
      ...ignored("A node reserves whole vCPUs. Set `x-blixard.vcpus`.", "cpus"),
      ...refused(NO_DEVICES, "devices", "generic_resources"),
    }),
  }),
  restart_policy: nested({
    condition: used(text, "As `restart`."),
    ...ignored("A program that fails starts again, after pauses that grow.", "delay", "max_attempts", "window"),
  }),
  update_config: nested({
    order: used(choice("start-first", "stop-first"), "With `stop-first`, two members never run at the same time."),
    ...ignored(OWN_RELEASES, "parallelism", "delay", "failure_action", "monitor", "max_failure_ratio"),
  }),
  mode: used(text, "`replicated-job` makes a job. `global` runs once, with a note."),
  ...ignored(OWN_RELEASES, "rollback_config"),
  ...ignored("Use `x-blixard.constraints` with the labels of nodes.", "placement"),
  ...ignored(OWN_NETWORK, "endpoint_mode"),
  ...ignored(NO_LABELS, "labels"),
};

const mountKeys: Keys = {
  type: used(choice("bind", "volume", "tmpfs", "cluster", "npipe", "image"), "Only `volume`, `bind` and `tmpfs`."),
  source: used(text),
  target: used(text),
  read_only: used(flag, "Another service can still write to the same volume."),
  tmpfs: nested({ size: used(size), mode: used(mode) }),
  volume: nested({
    subpath: used(text, "A missing folder is created."),
    ...ignored("A new volume always gets the files of the image's folder.", "nocopy"),
    ...ignored(NO_LABELS, "labels"),
  }),
  ...ignored("No folder is shared with the host.", "bind", "consistency", "image"),
};

const portKeys: Keys = {
  target: used(text),
  published: used(text),
  host_ip: used(text, "`::1` means 127.0.0.1. Other IPv6 addresses are left out, with a note."),
  protocol: used(text),
  ...ignored("The port answers on every node.", "mode", "name", "app_protocol"),
};

const dependencyKeys: Keys = {
  condition: used(choice("service_started", "service_healthy", "service_completed_successfully")),
  required: used(flag),
  ...ignored(
    "Only `compose restart` follows it. A service keeps running while one that it depends on is replaced.",
    "restart",
  ),
};

const attachmentKeys: Keys = {
  aliases: used(texts),
  ...ignored(
    OWN_NETWORK,
    ...["ipv4_address", "ipv6_address", "link_local_ips", "mac_address", "interface_name", "driver_opts", "priority"],
    ...["gw_priority", "use_service_name_alias"],
  ),
};

const limit = shortOrLong(section({ soft: used(integer), hard: used(integer) }), (both) =>
  withEntries(both, { soft: both, hard: both }),
);

export const serviceKeys: Keys = {
  image: used(text, "An `[[image]]`. A tag that has moved is released by the next apply. See [Images](#images)."),
  pull_policy: used(pullPolicy, "See [Images](#images)."),
  build: nested(buildKeys, "An `[[image]]` that `apply` and `diff` build.", (keys) => abbreviated("context", keys)),
  command: used(command),
  entrypoint: used(command),
  environment: used(pairs, "Plans hide the values that have a part from `.env` or from the shell."),
  env_file: several(
    { path: used(path), required: used(flag), format: used(choice("raw")) },
    "Plans hide its values.",
    (keys) => indexed(oneOrMore(abbreviated("path", keys)), (item) => textOf(item, "path")),
  ),
  secrets: several(grantKeys, "", grants),
  configs: several(grantKeys, "", grants),
  volumes: several(mountKeys, "See [Mounts](#mounts).", mounts),
  volumes_from: used(texts),
  tmpfs: used(oneOrMore(text)),
  ports: several(portKeys, "See [Ports and networks](#ports-and-networks).", ports),
  expose: used(texts, "Other services reach every port anyway. A route takes its port from here."),
  networks: several(attachmentKeys, "Services reach only those with which they share a network.", (keys) =>
    namesOrMap(section(keys)),
  ),
  network_mode: used(text, "`none`, `bridge` and `service:NAME` work. `host` and `container:NAME` are refused."),
  hostname: used(text),
  container_name: used(text, "A further name in the network."),
  links: used(texts),
  extra_hosts: used(extraHosts, "`host-gateway` is left out, with a note."),
  depends_on: several(dependencyKeys, "`after`: it orders first starts and releases, but no failover.", (keys) =>
    namesOrMap(section(keys)),
  ),
  healthcheck: nested(
    {
      test: used(healthTest),
      disable: used(flag),
      interval: used(duration, CHECK_PACE),
      retries: used(integer),
      timeout: used(duration, "A check that hangs is ended when it is given up, or by `boot_timeout`."),
      start_period: used(duration),
      start_interval: used(duration, CHECK_PACE),
    },
    "It runs until it passes, and the service gets no traffic before. A version that fails it goes back. Only a check that has never passed, and for which no service waits, is given up: after `start_period` and all `retries`, or at least a minute. It never restarts a program that has passed it.",
  ),
  restart: used(
    text,
    "A program starts again after a failure, also with `no`. A member of a group does so after any end.",
  ),
  scale: used(integer, "As `deploy.replicas`."),
  deploy: nested(deployKeys),
  mem_limit: used(size, "The VM gets this much, and 128 MiB for its kernel."),
  mem_reservation: used(size, "Without a limit, the VM gets at least this much."),
  cpus: used(decimal, "`cpu_limit`, and enough vCPUs. Without it, a service has one vCPU."),
  cpu_count: used(integer, "`vcpus`."),
  shm_size: used(size, "It is a part of the VM's memory."),
  user: used(text),
  working_dir: used(text),
  init: used(flag),
  read_only: used(flag),
  stop_signal: used(text),
  stop_grace_period: used(duration),
  sysctls: used(pairs),
  ulimits: used(mapOf(replaced(limit))),
  profiles: used(texts, "`--profile` and `COMPOSE_PROFILES` choose them."),
  extends: nested({ service: used(text), file: used(path) }, "", (keys) => abbreviated("service", keys)),
  platform: used(text, "Images are for linux/amd64. Another platform gets a note."),
  pid: used(text, "The processes of the host or of another service are refused."),
  [EXTENSION]: serviceExtension,
  ...ignored(VM_ISOLATES, "privileged", "cap_add", "cap_drop", "security_opt", "userns_mode", "isolation", "runtime"),
  ...ignored("Each program has namespaces of its own, in a VM.", "ipc", "uts", "cgroup", "cgroup_parent"),
  ...ignored(NO_LABELS, "labels", "label_file", "annotations"),
  ...ignored("The node keeps the output for `blixard logs`, and exports it with OTLP.", "logging", "attach"),
  ...ignored("The program has no terminal and no input. Use `blixard vm exec`.", "tty", "stdin_open"),
  ...ignored("A guest resolves names as its node does.", "dns", "dns_opt", "dns_search", "domainname"),
  ...ignored(OWN_NETWORK, "mac_address", "external_links"),
  ...ignored("Each apply asks the registry where the tag points.", "pull_refresh_after"),
  ...ignored("The program has the groups and the umask of its user in the image.", "group_add", "umask"),
  ...ignored("It is for `docker compose watch`.", "develop"),
  ...ignored(
    "The limits of a VM are `memory`, `cpu_limit`, `disk_size`, `disk_iops` and `disk_bandwidth` in `x-blixard`.",
    ...["cpu_percent", "cpu_shares", "cpu_quota", "cpu_period", "cpu_rt_period", "cpu_rt_runtime", "cpuset"],
    ...["mem_swappiness", "memswap_limit", "oom_kill_disable", "oom_score_adj", "pids_limit", "blkio_config"],
    "storage_opt",
  ),
  ...refused(NO_DEVICES, "devices", "device_cgroup_rules", "gpus"),
  ...refused(`It needs Docker on the host. ${NO_HOST}`, "use_api_socket", "provider", "models", "credential_spec"),
  ...refused(
    "Blixard runs no hooks. Use a service that runs once, or the entrypoint.",
    "pre_start",
    "post_start",
    "pre_stop",
  ),
};

const scheduleKeys: Keys = {
  cron: used(text),
  timezone: used(text),
  ...ignored("Runs never overlap, and all missed runs become one.", "concurrency", "missed_fires"),
};

export const jobKeys: Keys = {
  triggers: nested({
    manual: used(flag, "`blixard job run` runs it."),
    schedule: several(scheduleKeys, "A job has one.", (keys) => listOf(abbreviated("cron", keys))),
  }),
};

// --- The top level

/** An old form has the name inside. */
const external: Shape = (node, origin, reading) =>
  (node.kind === "map" ? section({ name: used(text) }) : flag)(node, origin, reading);

const volumeKeys: Keys = {
  name: used(text, "The volume has this name, without that of the project."),
  external: used(external, "The volume must exist, and is never pruned."),
  driver: used(text, "Only `local`."),
  driver_opts: used(mapOf(text), "With `o: bind`, the data of `device` moves in once. NFS and the like are refused."),
  [EXTENSION]: used(mapOf(anything), "Keys of its `[[volume]]`, such as `size`, `copies` or `protect`."),
  ...ignored(NO_LABELS, "labels"),
};

const networkKeys: Keys = {
  internal: used(flag, "Its services publish no ports. If all networks are internal, there is no egress."),
  external: used(external, "Only the services of this file are in it, and a note says so."),
  ...ignored(OWN_NETWORK, "name", "driver", "driver_opts", "ipam", "enable_ipv4", "enable_ipv6", "attachable"),
  ...ignored(NO_LABELS, "labels"),
};

const sourceKeys: Keys = {
  name: used(text),
  file: used(path),
  environment: used(text),
  external: used(external, "A secret with its name must exist."),
  ...ignored(NO_LABELS, "labels"),
  ...refused(NO_DRIVERS, "template_driver"),
};

const includeKeys: Keys = {
  path: used(oneOrMore(pathOrAddress), "Only local files."),
  env_file: used(oneOrMore(path)),
  project_directory: used(path),
};

const named = (keys: Keys): Shape => mapOf(section(keys));

export const topKeys: Keys = {
  name: used(text, "The names of all objects begin with it (default: the name of the folder)."),
  services: several(serviceKeys, "", named),
  jobs: several({ ...serviceKeys, ...jobKeys }, "Each is a `[[job]]`, with the keys of a service.", named),
  volumes: several(volumeKeys, "", named),
  networks: several(networkKeys, "", named),
  secrets: several(
    { ...sourceKeys, ...refused(NO_DRIVERS, "driver", "driver_opts") },
    "Each is a `[[secret]]`. If its file or its variable is missing, the cluster must have it.",
    named,
  ),
  configs: several({ ...sourceKeys, content: used(text) }, "A file is mounted. Any other is a `[[secret]]`.", named),
  include: several(includeKeys, "", (keys) => listOf(abbreviated("path", keys))),
  [EXTENSION]: projectExtension,
  ...ignored("It is obsolete.", "version"),
  ...ignored("Only services that use a model are refused.", "models"),
};
