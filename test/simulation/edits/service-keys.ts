/** The keys that edits give to a service, and take from it. Each has a few values, of which a number chooses one. Pure. */

export interface Situation {
  readonly id: number;
  readonly isJob: boolean;
  readonly hasVolumes: boolean;
  readonly keys: Keys;
  /** It may wait for this earlier service, or use its network. */
  readonly neighbour: { readonly name: string; readonly isJob: boolean; readonly keys: Keys } | undefined;
  /** No earlier service has the same value of this key, so it may have what exists only once. */
  readonly isFirstWith: (key: KeyName) => boolean;
  /** Some service of the file uses the network of another one. */
  readonly hasSidecars: boolean;
}

type Section = Readonly<Record<string, unknown>>;

/** What a key adds to its service, to the `x-blixard` and the variables of that, and to the top of the file. */
export interface Fragment {
  readonly service?: Section;
  readonly extension?: Section;
  readonly environment?: Section;
  readonly top?: Readonly<Record<string, Section>>;
}

/** False: the key does not suit the service now, so the file leaves it out. */
type Values = (situation: Situation) => readonly Fragment[] | false;

export type KeyName = keyof typeof SERVICE_KEYS;
export type Keys = Readonly<Partial<Record<string, number>>>;

/** Each number of values divides it. */
export const CHOICES = 12;

const ofService = (...values: readonly Section[]): readonly Fragment[] => values.map((service) => ({ service }));
const ofExtension = (...values: readonly Section[]): readonly Fragment[] => values.map((extension) => ({ extension }));
const has = ({ keys }: Pick<Situation, "keys">, ...names: readonly string[]): boolean =>
  names.some((name) => keys[name] !== undefined);
const isServer = (situation: Situation): boolean => !situation.isJob && !has(situation, "ends");
const isAlone = ({ hasVolumes, hasSidecars }: Situation): boolean => !hasVolumes && !hasSidecars;

export const BACKUP_TARGET = {
  name: "offsite",
  url: "s3://backups/shop",
  key: "k".repeat(44),
  access_key_id: "id",
  secret_access_key: "secret",
};

export const SERVICE_KEYS = {
  ports(situation): ReturnType<Values> {
    if (!isServer(situation) || has(situation, "sidecar")) return false;
    const [own, target, isFirst] = [8100 + situation.id, 3000 + situation.id, situation.isFirstWith("ports")];
    return ofService(
      { ports: [`${own}:${target}`] },
      { ports: [`127.0.0.1:${own}:${target}`, `${own}:${target}/udp`] },
      { ports: [`${target}`] },
      { ports: [`${isFirst ? 8080 : own}:${target}`] },
    );
  },
  route(situation): ReturnType<Values> {
    const [host, port] = [`site${situation.id}.test`, 3000 + situation.id];
    return (
      isServer(situation) &&
      ofExtension(
        { route: { host, port } },
        { route: { host, port, https: false, alias: `www.${host}`, timeout: "5s" } },
        {
          route: [
            { host, port, path: "/api", strip_prefix: true },
            { host: `admin.${host}`, port: port + 1000 },
          ],
        },
        { route: { host: situation.isFirstWith("route") ? "shop.test" : host, port, https: false } },
      )
    );
  },
  replicas: (situation) =>
    isServer(situation) &&
    ofService({ deploy: { replicas: 0 } }, { scale: 2 }, { deploy: { update_config: { order: "stop-first" } } }),
  scaling: (situation) =>
    isServer(situation) &&
    isAlone(situation) &&
    !has(situation, "replicas") &&
    ofExtension({ min: 2, max: 3, cpu_target: 60 }, { count: 2, surge: 2 }),
  // A service between two programs of a VM would join that VM, where it can neither scale nor have a schedule.
  depends_on({ neighbour, keys }): ReturnType<Values> {
    if (neighbour === undefined || has({ keys }, "scaling", "schedule")) return false;
    const condition = neighbour.isJob ? "service_completed_successfully" : "service_healthy";
    const waits = neighbour.isJob || has(neighbour, "healthcheck") ? { condition } : { condition: "service_started" };
    return ofService({ depends_on: [neighbour.name] }, { depends_on: { [neighbour.name]: waits } });
  },
  sidecar: ({ neighbour }) =>
    neighbour !== undefined &&
    !neighbour.isJob &&
    !has(neighbour, "sidecar") &&
    ofService({ network_mode: `service:${neighbour.name}` }),
  networks: (situation) =>
    !has(situation, "sidecar") &&
    [["front"], ["back", "default"], { default: { aliases: [`alias${situation.id}`] } }].map((networks) => ({
      service: { networks },
      top: { networks: { front: {}, back: {} } },
    })),
  /** Its program completes by itself. */
  ends: (situation) =>
    !situation.isJob &&
    isAlone(situation) &&
    ["no", "on-failure"].map((restart) => ({ service: { restart }, environment: { ENDS: 1 } })),
  schedule: (situation) =>
    situation.isJob &&
    !situation.hasSidecars &&
    ofExtension({ schedule: "0 3 1 1 *" }, { schedule: "0 4 1 1 *", retries: 2, time_limit: "5m" }),
  backup: ({ hasVolumes }) =>
    hasVolumes &&
    [{}, { keep_daily: 3 }].map((more) => ({
      extension: { backup: { target: BACKUP_TARGET.name, schedule: "0 5 1 1 *", ...more } },
      top: { "x-blixard": { "backup-target": [BACKUP_TARGET] } },
    })),
  secrets: ({ id }) => [
    { service: { secrets: [`token${id}`] }, top: { secrets: { [`token${id}`]: { environment: "FIRST" } } } },
    { service: { secrets: [`token${id}`] }, top: { secrets: { [`token${id}`]: { environment: "SECOND" } } } },
    {
      service: { secrets: [{ source: "token", mode: "0400" }] },
      top: { secrets: { token: { environment: "FIRST" } } },
    },
  ],
  configs: ({ id }) =>
    ["a", "b"].map((content) => ({
      service: { configs: [`conf${id}`] },
      top: { configs: { [`conf${id}`]: { content } } },
    })),
  environment: () => [
    { environment: { MODE: "fast", EMPTY: "" } },
    { environment: { MODE: "${FIRST}", SECOND: null } },
  ],
  command: () => ofService({ command: ["serve"] }, { command: "serve ${FIRST}", entrypoint: ["/init"] }),
  healthcheck: (situation) =>
    isServer(situation) &&
    ofService(
      { healthcheck: { test: ["CMD", "check"] } },
      { healthcheck: { test: "check -v", retries: 20, start_period: "2m" } },
      { healthcheck: { disable: true } },
    ),
  limits: () => [
    ...ofService({ mem_limit: "256m", cpus: 0.5 }, { cpus: 2, shm_size: "128m", stop_grace_period: "20s" }),
    ...ofExtension({ memory: "512MiB", disk_iops: 100 }, { disk_size: "2GiB" }),
  ],
  labels: () => [{ service: { labels: { team: "a" } } }, { extension: { labels: { team: "b" } } }],
  process: ({ id }) =>
    ofService(
      { user: "1000", working_dir: "/app", init: true, read_only: true, tmpfs: ["/scratch"] },
      { stop_signal: "SIGINT", ulimits: { nofile: 2048 }, sysctls: { "net.core.somaxconn": 1024 } },
      { hostname: `host${id}`, extra_hosts: ["old:192.0.2.1"] },
    ),
  copies: ({ hasVolumes }) => hasVolumes && ofExtension({ copies: 1 }),
} as const satisfies Readonly<Record<string, Values>>;

export function fragmentsOf(situation: Situation): readonly Fragment[] {
  return Object.entries<Values>(SERVICE_KEYS).flatMap(([name, valuesIn]) => {
    const choice = situation.keys[name];
    const values = choice !== undefined && valuesIn(situation);
    return values === false ? [] : (values[(choice ?? 0) % values.length] ?? []);
  });
}
