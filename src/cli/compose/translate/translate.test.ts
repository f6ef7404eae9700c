import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOfVolume } from "#model/compose-labels.ts";
import { convertProject, problemsOfProject } from "#test/support/compose-project.ts";

/** Each line is a service in YAML's flow style. */
const services = (...lines: readonly string[]): string => `services:\n${lines.map((line) => `  ${line}\n`).join("")}`;
const namesOf = (tables: readonly Readonly<Record<string, unknown>>[]) => tables.map(({ name }) => name);

test("services become groups, VMs, programs and jobs, in their order", () => {
  const project = convertProject(
    `${services(
      "proxy: { image: nginx, depends_on: [web], deploy: { replicas: 2 } }",
      "web: { build: ., volumes: [uploads:/srv], restart: always, depends_on: { migrate: { condition: service_completed_successfully } } }",
      "mail_worker: { build: ., command: work, volumes: [uploads:/in, spool:/spool], mem_limit: 256m }",
      "migrate: { build: ., depends_on: { db: { condition: service_healthy } } }",
      "db: { image: 'postgres:17', volumes: [data:/data], healthcheck: { test: [CMD, pg_isready, -d, a b] } }",
    )}volumes: { uploads: , spool: , data: }`,
  );
  assert.deepEqual(project.table("group", "shop-proxy"), {
    ...{ name: "shop-proxy", image: "shop-nginx", after: { "shop-web": "started" }, count: 2, memory: "1GiB" },
    ...{ labels: { "compose.service": "shop-proxy" }, network: "shop", aliases: ["proxy", "shop-proxy-1"] },
  });
  assert.deepEqual(project.table("vm", "shop-web"), {
    ...{ name: "shop-web", image: "shop-web-build", after: { "shop-migrate": "completed" }, memory: "1280MiB" },
    ...{ labels: { "compose.service": "shop-web", "compose.data": "shop" }, network: "shop", restart: "always" },
    aliases: ["web", "mail_worker", "shop-web-1", "shop-mail_worker-1"],
    volumes: ["shop-uploads:/srv", "shop-spool:/.volumes/shop-spool"],
    programs: {
      "mail-worker": { image: "shop-web-build", command: ["work"], volumes: ["shop-uploads:/in", "shop-spool:/spool"] },
    },
  });
  const { after, on_demand: isOnDemand } = project.table("job", "shop-migrate");
  assert.deepEqual([after, isOnDemand], [{ "shop-db": "ready" }, true]);
  assert.equal(project.table("vm", "shop-db")["ready_command"], "pg_isready -d 'a b'");
  assert.deepEqual(project.table("volume", "shop-data"), {
    name: "shop-data",
    size: "10GiB",
    max_size: "1TiB",
    copies: 2,
    min_copies: 1,
  });
  assert.deepEqual(project.all("image"), [
    { name: "shop-web-build", build: { context: "." } },
    { name: "shop-nginx", source: "docker://nginx", pull_policy: "newer" },
    { name: "shop-postgres", source: "docker://postgres:17", pull_policy: "newer" },
  ]);
});

test("a route takes the place of 80:80, and neither changes the VM behind them", () => {
  const convert = (more: string) =>
    convertProject(
      `${services(`web: { image: app, volumes: [v:/v], ports: ["80:80", "22:22"]${more} }`)}volumes: { v: }`,
    );
  const [published, routed] = [convert(""), convert(", x-blixard: { route: { host: shop.test, port: 80 } }")];
  assert.deepEqual(published.table("service", "shop-web-ports")["publish"], ["0.0.0.0:80"]);
  assert.deepEqual(namesOf(routed.all("service")), ["shop-web-routes"]);
  assert.match(routed.notes, /its route answers at port 80 instead/);
  assert.deepEqual(routed.table("vm", "shop-web"), published.table("vm", "shop-web"));
  assert.deepEqual(routed.table("vm", "shop-web")["publish"], ["0.0.0.0:22:22"]);
});

test("a service between two programs of a VM joins it, and the VM is ready only when it has completed", () => {
  const project = convertProject(
    `${services(
      "web: { image: app, volumes: [v:/v], depends_on: { migrate: { condition: service_completed_successfully } } }",
      "migrate: { image: app, depends_on: [db] }",
      "db: { image: db, volumes: [v:/v] }",
    )}volumes: { v: }`,
  );
  const { after, start_after: startAfter, programs } = project.table("vm", "shop-web");
  assert.deepEqual([after, startAfter], [undefined, ["migrate:completed"]]);
  assert.deepEqual(programs, {
    migrate: { image: "shop-app", volumes: ["shop-v:/.volumes/shop-v"], ready_command: "false" },
    db: { image: "shop-db", volumes: ["shop-v:/v"] },
  });
});

test("a service that may end by itself is no group, and not the main program of a VM", () => {
  const project = convertProject(
    services(
      "chown: { image: a, command: chown 1 /v, volumes: [./v:/v] }",
      "web: { image: a, restart: always, volumes: [./v:/v] }",
      "bucket: { image: a, command: make-bucket }",
      "seed: { image: a, restart: 'no' }",
      "migrate: { image: a, command: migrate, restart: 'on-failure:3' }",
      "index: { image: a, deploy: { restart_policy: { condition: on-failure } } }",
      "api: { image: a, restart: on-failure, expose: [80] }",
      "worker: { image: a, restart: on-failure, x-blixard: { min: 1, max: 3, cpu_target: 60 } }",
    ),
  );
  assert.deepEqual(namesOf(project.all("vm")), ["shop-web", "shop-bucket", "shop-seed", "shop-migrate", "shop-index"]);
  assert.deepEqual(namesOf(project.all("group")), ["shop-api", "shop-worker"]);
});

test("restart: on-failure does not change after which service a VM with data is named", () => {
  const first = "first: { image: a, restart: on-failure, volumes: [./v:/v] }";
  const project = convertProject(services(first, "second: { image: a, volumes: [./v:/v] }"));
  assert.deepEqual(namesOf(project.all("vm")), ["shop-first"]);
});

test("pull_policy decides whether an image has a source, a build or both", () => {
  const project = convertProject(
    services(
      "a: { image: 'acme/a:1', build: . }",
      "b: { image: acme/b, build: ., pull_policy: build }",
      "c: { image: '/c', build: . }",
      "d: { image: acme/d, pull_policy: never }",
      "e: { image: acme/e, pull_policy: if_not_present, x-blixard: { plain_http: true } }",
      "f: { image: acme/e, pull_policy: every_12h }",
    ),
  );
  const build = { context: "." };
  assert.deepEqual(project.all("image"), [
    { name: "shop-a-build", source: "docker://acme/a:1", pull_policy: "newer", build },
    { name: "shop-b-build", build },
    { name: "shop-d", source: "docker://acme/d", pull_policy: "never" },
    { name: "shop-e", source: "docker://acme/e", pull_policy: "always", plain_http: true },
  ]);
  assert.match(problemsOfProject(services("a: { image: a, pull_policy: nevr }")).join(), /expected always, never/);
});

test("a folder is sent as files only if nothing can write to it, whatever this machine has in it", () => {
  const text = services(
    "db: { image: db, volumes: [./data:/data, ./init:/docker-entrypoint-initdb.d] }",
    "web: { image: app, volumes: [./html:/html:ro, ./src:/src, ./web.conf:/web.conf], x-blixard: { mounts: { /src: files } } }",
  );
  const files = { "init/1.sql": "", "html/index.html": "", "src/main.py": "", "web.conf": "" };
  const [fresh, used] = [
    convertProject(text, { files }),
    convertProject(text, { files: { ...files, "data/rows": "1" } }),
  ];
  assert.equal(used.toml, fresh.toml);
  const [volume, other] = used.all("volume");
  assert.deepEqual([volume?.["source"], other], ["./data", undefined]);
  assert.deepEqual(used.table("vm", "shop-db")["volumes"], [`${String(volume?.["name"])}:/data`]);
  assert.deepEqual(used.table("vm", "shop-db")["files"], ["./init:/docker-entrypoint-initdb.d"]);
  assert.deepEqual(used.table("group", "shop-web")["files"], [
    "./html:/html:ro",
    "./src:/src",
    "./web.conf:/web.conf:ro",
  ]);
  assert.match(used.notes, /\.\/data counts as data.*x-blixard.mounts: \{ \/data: files \}/);
});

test("no write to a mounted file is lost: it fails, the file is refused, or the user has accepted the loss", () => {
  const mounting = (name: string, more = ""): string => services(`a: { image: a, volumes: [./${name}:/file]${more} }`);
  const convert = (name: string, more = "") => convertProject(mounting(name, more), { files: { [name]: "" } });
  const filesOf = (name: string, more = "") => convert(name, more).table("group", "shop-a")["files"];
  for (const name of ["nginx.conf", "config.json", "metadata.json", "counter", "database.yml", "seed-data.json"])
    assert.deepEqual(filesOf(name), [`./${name}:/file:ro`]);
  assert.match(convert("counter").notes, /counter is read-only here.*mounts: \{ \/file: files \}/);
  assert.deepEqual(filesOf("start.sh"), ["./start.sh:/file"]);
  assert.deepEqual(filesOf("db.json", ", x-blixard: { mounts: { /file: files } }"), ["./db.json:/file:rw"]);
  for (const name of ["a.sqlite", "db.json", "app-state.yml", "app.log", "sentinel.conf"])
    assert.match(
      problemsOfProject(mounting(name), { files: { [name]: "" } }).join(),
      /would be lost.*mount its folder/,
    );
});

test("a file stays writable if its service would otherwise fail to change its owner or mode", () => {
  for (const [keys, path, access] of [
    ["image: redis:7", "/data/redis.conf", ""],
    ["image: redis:7", "/etc/redis.conf", ":ro"],
    ["image: app", "/data/app.conf", ":ro"],
    ["image: own-broker", "/var/lib/rabbitmq/.erlang.cookie", ""],
    ["image: app", "/opt/couchdb/etc/local.ini", ""],
    [`image: app, command: "sh -c 'chmod 400 /etc/key && serve'"`, "/etc/key", ""],
    [`image: app, entrypoint: [sh, -c, "chown -R 999 /keys/; serve"]`, "/keys/key", ""],
    [`image: app, command: "sh -c 'chmod +x ./wait-for && ./wait-for db'"`, "/app/wait-for", ""],
    [`image: app, command: "sh -c 'chmod 400 /other && serve /etc/key'"`, "/etc/key", ":ro"],
  ] as const) {
    const project = convertProject(services(`a: { ${keys}, volumes: [./file:${path}] }`), { files: { file: "" } });
    assert.deepEqual(project.table("group", "shop-a")["files"], [`./file:${path}${access}`], keys);
  }
});

test("a service reads what another one writes into a folder inside of its own mount", () => {
  const project = convertProject(
    services("web: { image: app, volumes: [./app:/app] }", "proxy: { image: nginx, volumes: [./app/media:/media:ro] }"),
  );
  const [app, media] = namesOf(project.all("volume")).map(String);
  const { volumes, programs } = project.table("vm", "shop-web");
  assert.deepEqual(volumes, [`${app}:/app`, `${media}:/app/media`]);
  assert.deepEqual(programs, { proxy: { image: "shop-nginx", volumes: [`${media}:/media:ro`] } });
});

test("a volume is read-only for the service that says so, and a service may mount several of its folders", () => {
  const folder = (name: string): string =>
    `{ type: volume, source: data, target: /${name}, volume: { subpath: ./${name} } }`;
  const project = convertProject(
    `${services(
      "web: { image: app, container_name: front, volumes: ['data:/srv:ro'] }",
      `worker: { image: app, volumes: [${folder("in")}, ${folder("out")}] }`,
      "backup: { image: app, volumes_from: ['worker:ro'] }",
    )}volumes: { data: }`,
  );
  const { volumes, programs, aliases } = project.table("vm", "shop-web");
  assert.deepEqual(volumes, ["shop-data:/srv:ro"]);
  assert.deepEqual(programs, {
    worker: { image: "shop-app", volumes: ["shop-data:/in:subpath=./in", "shop-data:/out:subpath=./out"] },
    backup: { image: "shop-app", volumes: ["shop-data:/in:ro,subpath=./in", "shop-data:/out:ro,subpath=./out"] },
  });
  assert.deepEqual(aliases, ["web", "front", "worker", "backup", "shop-worker-1", "shop-backup-1"]);
});

test("a database keeps its data without a volume in the file, unless that is in memory", () => {
  const project = convertProject(
    services(
      "db: { image: 'mysql:8' }",
      "test: { image: 'mysql:8', tmpfs: /var/lib/mysql }",
      "cache: { image: redis }",
    ),
  );
  assert.deepEqual(project.table("vm", "shop-db")["volumes"], ["shop-db-mysql:/var/lib/mysql"]);
  assert.deepEqual(namesOf(project.all("group")), ["shop-test", "shop-cache"]);
});

test("each folder that an image declares gets a volume, unless the file says what it is", () => {
  const imageVolumes = {
    "shop-a": ["/data", "/data/inner", "/tmp", "/var/run/a"],
    "shop-postgres": ["/var/lib/postgresql/data"],
  };
  const text = `${services(
    "bare: { image: a }",
    "outer: { image: a, volumes: [./own:/data] }",
    "inner: { image: a, volumes: [./part:/data/inner] }",
    "memory: { image: a, tmpfs: '/data/:size=1m' }",
    "once: { image: a, x-blixard: { job: true } }",
    "db: { image: postgres, volumes: [./dumps:/dumps] }",
    "named: { image: postgres, volumes: [pg:/var/lib/postgresql/data] }",
  )}volumes: { pg: }`;
  const project = convertProject(text, { imageVolumes });
  const pathsOf = ({ name, volumes = [] }: Readonly<Record<string, unknown>>) =>
    [name, ...(volumes as readonly string[]).map((volume) => volume.split(":")[1])].join(" ");
  assert.deepEqual(["vm", "group", "job"].flatMap(project.all).map(pathsOf), [
    ...["shop-bare /data", "shop-outer /data", "shop-inner /data/inner /data", "shop-db /dumps /var/lib/postgresql"],
    ...["shop-named /var/lib/postgresql/data", "shop-memory", "shop-once"],
  ]);
  assert.match(
    problemsOfProject(services("a: { image: a, x-blixard: { max: 3 } }"), { imageVolumes }).join(),
    /only a group has this key, and a service with data in \/data is a single VM/,
  );
});

test("volumes_from also shares the folders that an image declares", () => {
  const text = services("web: { image: a }", "proxy: { image: b, volumes_from: [web] }");
  const { volumes, programs } = convertProject(text, { imageVolumes: { "shop-a": ["/html"] } }).table("vm", "shop-web");
  assert.deepEqual(volumes, ["shop-web-html:/html"]);
  assert.deepEqual(programs, { proxy: { image: "shop-b", volumes } });
});

test("a file of the host's system is left out where the guest has its own, and refused elsewhere", () => {
  const project = convertProject(services("a: { image: a, volumes: ['/etc/passwd:/etc/passwd:ro'] }"));
  assert.equal(project.table("group", "shop-a")["files"], undefined);
  assert.match(project.notes, /compose.yaml:2:\d+: services.a.volumes: the mount is left out/);
  assert.match(
    problemsOfProject(services("a: { image: a, volumes: ['/etc/passwd:/host/passwd:ro'] }")).join(),
    /belongs to the host's system/,
  );
});

test("the keys of volumes never change, their names can be read, and both differ between projects", () => {
  const text = `${services("db: { image: db, volumes: [postgres_data_of_orders:/a, ./data:/b, data:/c, /d] }")}volumes: { postgres_data_of_orders: , data: }`;
  const [shop = [], blog = []] = [text, `name: blog\n${text}`].map((each) => convertProject(each).all("volume"));
  const keysOf = (tables: typeof shop) =>
    tables.map(({ name, labels }) =>
      keyOfVolume({ name: String(name), labels: Object(labels) as Record<string, string> }),
    );
  assert.deepEqual(keysOf(shop), ["postgres-data-tbpbr", "shop-data", "d-l016t", "data-j02bn"]);
  assert.deepEqual(namesOf(shop), ["shop-postgres-data", "shop-data", "shop-db-d", "shop-data-dir"]);
  for (const listOf of [keysOf, namesOf]) assert.equal(new Set([shop, blog].flatMap(listOf)).size, 8);
  assert.match(
    problemsOfProject(services("a_b: { image: a }", "a-b: { image: a }")).join(),
    /named shop-a-b, like that of services.a_b/,
  );
});

test("a port answers where the file says, and nowhere else", () => {
  const project = convertProject(
    `${services(
      "web: { image: a, ports: ['8080:80', '127.0.0.1:81:80', '[::1]:81:80', '[::]:82:80', '53-54:53-54/udp', 9000] }",
      "lan: { image: a, ports: [{ host_ip: 10.0.0.1, published: 25, target: 25 }] }",
      "db: { image: a, ports: ['5432:5432'], networks: [back] }",
    )}networks: { back: { internal: true } }`,
  );
  assert.deepEqual(project.all("service"), [
    {
      ...{ name: "shop-web-ports", network: "shop", select: "compose.service=shop-web" },
      port: ["8080:80", "81:80", "53:53/udp", "54:54/udp"],
      publish: ["0.0.0.0:8080", "127.0.0.1:81", "0.0.0.0:53/udp", "0.0.0.0:54/udp"],
    },
  ]);
  assert.deepEqual(project.table("group", "shop-web")["publish"], ["0.0.0.0:0:9000"]);
  assert.deepEqual(project.table("vm", "shop-lan")["publish"], ["10.0.0.1:25:25"]);
  assert.equal(project.table("group", "shop-db")["publish"], undefined);
  const shared = services(
    "a: { image: a, ports: ['1:80'], volumes: [./v:/v] }",
    "b: { image: a, ports: ['2:80'], volumes: [./v:/v] }",
  );
  assert.match(problemsOfProject(shared).join(), /a also listens at port 80/);
});

test("rules keep apart the services that share no network", () => {
  const lines = [
    "proxy: { image: a, ports: ['80:80'], networks: [front] }",
    "web: { image: a, networks: [front, back] }",
  ];
  const convert = (...more: readonly string[]) =>
    convertProject(`${services(...lines, ...more)}networks: { front: , back: }`);
  assert.deepEqual(convert().all("rule"), []);
  const project = convert("db: { image: a, networks: [back] }");
  assert.deepEqual(
    project.all("rule").map(({ from, to }) => [from, to]),
    [
      ["compose.net.front=true", "compose.net.front=true"],
      ["compose.net.back=true", "compose.net.back=true"],
      ["outside", "compose.service=shop-proxy"],
    ],
  );
  assert.deepEqual(project.table("group", "shop-db")["labels"], {
    "compose.service": "shop-db",
    "compose.net.back": "true",
  });
  const sealed = convertProject(`${services("a: { image: a }")}networks: { default: { internal: true } }`);
  assert.deepEqual(sealed.all("network"), [{ name: "shop" }]);
});

test("the TOML has no value from .env, and the program gets each exactly", () => {
  const text = `${services(
    "web:",
    "  image: app",
    "  environment: { URL: 'db://${PASSWORD}@db', PRICE: '$$${PASSWORD}', TEXT: '$${env:HOME}' }",
    "  command: serve --key=${PASSWORD} ${FLAGS}",
    "  healthcheck: { test: [CMD, check, '${PASSWORD}'] }",
    "  secrets: [token, key]",
  )}secrets: { token: { environment: PASSWORD }, key: { file: key.txt } }`;
  const files = { ".env": "PASSWORD='hunter$2'\nFLAGS=--pin hunter3", "key.txt": "hunter4\n" };
  const project = convertProject(text, { files });
  assert.doesNotMatch(project.toml + project.notes, /hunter/);
  const { environment, command, secrets } = project.sent("group", "shop-web");
  assert.deepEqual(environment, ["URL=db://hunter$2@db", "PRICE=$hunter$2", "TEXT=${env:HOME}"]);
  assert.deepEqual(command, ["serve", "--key=hunter$2", "--pin", "hunter3"]);
  assert.deepEqual(secrets, { "/run/secrets/token": "shop-token", "/run/secrets/key": "shop-key" });
  assert.deepEqual(
    ["shop-token", "shop-key"].map((name) => project.sent("secret", name)["value"]),
    ["hunter$2", "hunter4\n"],
  );
  assert.match(convertProject(text, { files, isPrinted: true }).notes, /the output shows what a variable has/);
});

test("only a check that nothing waits for may be given up, when Compose would call it unhealthy", () => {
  const project = convertProject(
    services(
      "web: { image: a, healthcheck: { test: up, interval: 20s, retries: 4 }, depends_on: { db: { condition: service_healthy } } }",
      "db: { image: a, healthcheck: { test: up } }",
    ),
  );
  assert.deepEqual(
    project.all("group").map((group) => [group["ready_command"], group["ready_patience"]]),
    [
      ["up", "1m20s"],
      ["up", undefined],
    ],
  );
});

test("the check of an image may be given up too, unless a service waits for it", () => {
  const text = services(
    "worker: { image: a, command: work, depends_on: { web: { condition: service_healthy } } }",
    "web: { image: a, command: web }",
    "plain: { image: b }",
  );
  const groups = convertProject(text, { checkedImages: ["shop-a"] }).all("group");
  assert.deepEqual(Object.fromEntries(groups.map((group) => [group["name"], group["ready_patience"]])), {
    "shop-worker": "1m30s",
    "shop-web": undefined,
    "shop-plain": undefined,
  });
});

test("a check has the times of the file, or else Docker's interval", () => {
  const project = convertProject(
    services(
      "a: { image: a, healthcheck: { test: up } }",
      "b: { image: a, healthcheck: { test: up, interval: 5s, start_period: 1m, start_interval: 1ms } }",
      "c: { image: a, healthcheck: { interval: 2s } }",
    ),
  );
  assert.deepEqual(
    project
      .all("group")
      .map((each) => [each["ready_interval"], each["ready_start_period"], each["ready_start_interval"]]),
    [
      ["30s", undefined, undefined],
      ["5s", "1m", "100ms"],
      ["2s", undefined, undefined],
    ],
  );
});

test("a member of a group that calls itself by its name reaches itself", () => {
  const project = convertProject(
    services("kafka: { image: a, environment: [VOTERS=1@kafka:9093] }", "web: { image: a, command: web }"),
  );
  assert.deepEqual(
    project.all("group").map(({ hostname }) => hostname),
    ["kafka", undefined],
  );
});

test("x-blixard adds a route with HTTPS, copies, backups, memory and a schedule", () => {
  const project = convertProject(
    `${services(
      "web: { image: a, expose: [3000], x-blixard: { route: shop.example.com, memory: 2GiB, count: '${N:-3}', labels: { a: b } } }",
      "report: { image: a, x-blixard: { schedule: 0 3 * * *, retries: 2 } }",
      "db: { image: a, volumes: [data:/data], x-blixard: { copies: 1 } }",
    )}volumes: { data: { x-blixard: { size: 50GiB } } }
x-blixard:
  memory: 512MiB
  network: { egress_ranges: [] }
  backup: { target: nas, schedule: "@daily", keep_daily: 7 }
  backup-target: [{ name: nas, url: /mnt/nas, no_encryption: true }]`,
  );
  const name = "shop-shop-example-com";
  const { memory, count, labels } = project.table("group", "shop-web");
  assert.deepEqual([memory, count, labels], ["2GiB", 3, { "compose.service": "shop-web", a: "b" }]);
  assert.deepEqual(project.all("route"), [
    { name, host: "shop.example.com", service: "shop-web-routes", port: 3000, certificate: name },
  ]);
  assert.deepEqual(project.all("certificate"), [{ name, hosts: ["shop.example.com"] }]);
  const report = project.table("job", "shop-report");
  assert.deepEqual([report["schedule"], report["retries"], report["memory"]], ["0 3 * * *", 2, "512MiB"]);
  const data = project.table("volume", "shop-data");
  assert.deepEqual([data["size"], data["copies"]], ["50GiB", 1]);
  assert.deepEqual(project.all("backup-policy"), [
    { name: "shop", select: "compose.data=shop", target: "nas", schedule: "@daily", keep_daily: 7 },
  ]);
  assert.deepEqual(project.all("backup-target"), [{ name: "nas", url: "/mnt/nas", no_encryption: true }]);
  assert.deepEqual(project.all("network"), [{ name: "shop", egress: true }]);
});

test("the backups of a project and of a service select a job with a volume", () => {
  const backup = 'backup: { target: nas, schedule: "@daily" }';
  const project = convertProject(
    `${services(`report: { image: a, volumes: [out:/out], x-blixard: { schedule: 0 3 * * *, ${backup} } }`)}volumes: { out: {} }
x-blixard: { ${backup} }`,
  );
  const labels = Object.entries(project.table("job", "shop-report")["labels"] ?? {}).map((pair) => pair.join("="));
  const selectors = project.all("backup-policy").map(({ select }) => String(select));
  assert.deepEqual(selectors.filter((each) => labels.includes(each)).toSorted(), [
    "compose.data=shop",
    "compose.service=shop-report",
  ]);
});

test("a service chooses the failover delay of its VM or its group", () => {
  const project = convertProject(
    `${services(
      "db: { image: a, volumes: [data:/data], x-blixard: { failover_delay: 2m } }",
      "web: { image: a, restart: always, x-blixard: { failover_delay: 30s } }",
    )}volumes: { data: }`,
  );
  assert.partialDeepStrictEqual(project.table("vm", "shop-db"), { failover_delay: "2m" });
  assert.partialDeepStrictEqual(project.table("group", "shop-web"), { failover_delay: "30s" });
});
