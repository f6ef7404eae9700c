// What belongs to the services of a stack, through the commands and the real API.
import assert from "node:assert/strict";
import { rename } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { ApplyHeaderSchema, DeclarationSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import { type Stack, StackServiceSchema } from "#gen/api/blixard/v1/stack_pb.ts";
import { StackRecordSchema } from "#gen/store/blixard/store/v1/apply_pb.ts";
import { MAXIMUM_STACK_BYTES, planStack } from "#control/stacks/plan-stack.ts";
import { findWorkload } from "#control/stacks/stack-objects.ts";
import { ruleKind, ruleOf } from "#kinds/declared/network/rule.ts";
import { planConnection } from "#model/network/plan-connection.ts";
import { MAXIMUM_SERVICES } from "#model/stack.ts";
import { kindPrefix } from "#store/kv/keys.ts";
import { createApplyScene, groupTable, vmTable } from "#test/support/apply-scene.ts";
import { times } from "#test/support/limits/boundary.ts";
import { createStackScene } from "#test/support/stack-scene.ts";

type StackScene = Awaited<ReturnType<typeof createStackScene>>;

const SHOP = `services:
  nginx: { image: $IMAGE, ports: ["8080:80"], volumes: [media:/media] }
  my_web: { image: $IMAGE, ports: ["8000:8000"], volumes: [media:/srv, /cache] }
  cache: { image: $IMAGE, ports: ["6379:6379"] }
volumes: { media: }
`;

function summaryOf({ services }: Stack): readonly string[] {
  return services.map(({ name, kind, object, program, hasLeft, isSkipped, status }) =>
    [
      name,
      kind,
      object,
      program,
      status?.ports.map(({ hostPort }) => hostPort).join(),
      hasLeft && "left",
      isSkipped && "skipped",
    ]
      .filter(Boolean)
      .join(" "),
  );
}

/** Leaves the objects as release 0.2.0 has made them. */
async function forgetRecords({ api }: StackScene, kind: "stacks" | "applies" = "stacks"): Promise<void> {
  const success = [{ kind: "deletePrefix", prefix: kindPrefix(kind) }] as const;
  await api.cache.waitForRevision((await api.store.transact({ compare: [], success })).revision);
}

test("a stack has its services by the names of the file, with what runs each", async (context) => {
  const scene = await createStackScene(context);
  await scene.up("shop", SHOP);
  const stack = await scene.stack("shop");
  assert.deepEqual(summaryOf(stack), [
    "nginx vm shop-nginx 8080",
    "my_web vm shop-nginx my-web 8000",
    "cache group shop-cache 6379",
  ]);
  assert.partialDeepStrictEqual(stack.services[1], {
    fingerprint: "",
    volumes: [{ source: "media", path: "/srv", name: "shop-media" }],
    status: { wantedCount: 1, servingCount: 0, vms: [{ name: "shop-nginx" }] },
  });
  await scene.apply(vmTable("db") + groupTable("api"));
  await scene.apply(groupTable("api"));
  assert.deepEqual(summaryOf(await scene.stack("shop.toml")), ["api group api", "db vm db left"]);
});

test("what a key has created goes with the key, and a service that has left stays until --prune", async (context) => {
  const scene = await createStackScene(context);
  await scene.up(
    "shop",
    `services:
  web:
    image: $IMAGE
    ports: ["8080:80"]
    secrets: [key]
    networks: [front]
    x-blixard: { route: shop.example.com }
  old: { image: $IMAGE, ports: ["6379:6379"] }
networks: { front: }
secrets: { key: { environment: IMAGE } }
x-blixard: { secret: [{ name: password, generate: true }] }
`,
  );
  const text = "services: { web: { image: $IMAGE } }";
  const warnings = await scene.up("shop", text);
  assert.match(
    warnings,
    /^warning: service old(,| and) secret password are no longer declared, but stay. --prune deletes them.$/m,
  );
  const kept = ["group shop-old", "group shop-web", "network shop", "secret password", "service shop-old-ports"];
  assert.deepEqual(scene.objects(), kept);
  assert.deepEqual(summaryOf(await scene.stack("shop")), ["web group shop-web", "old group shop-old 6379 left"]);
  await scene.up("shop", text, "--prune");
  assert.deepEqual(scene.objects(), ["group shop-web", "network shop"]);
});

test("an undo brings back the ports of a service, and the next apply closes them again", async (context) => {
  const scene = await createStackScene(context);
  await scene.up("shop", 'services: { cache: { image: $IMAGE, ports: ["6379:6379"] } }');
  for (let round = 0; round < 2; round++) {
    await scene.up("shop", "services: { cache: { image: $IMAGE } }");
    assert.deepEqual(summaryOf(await scene.stack("shop")), ["cache group shop-cache"]);
    await scene.succeed("undo");
    await scene.settled();
    assert.deepEqual(summaryOf(await scene.stack("shop")), ["cache group shop-cache 6379"]);
  }
});

test("a service whose profile is not chosen stays as it is, also in a VM that it shares", async (context) => {
  const scene = await createStackScene(context);
  const text = `services:
  db: { image: $IMAGE, volumes: [data:/data] }
  dump: { image: $IMAGE, volumes: [data:/data], profiles: [tools] }
  admin: { image: $IMAGE, ports: ["8081:80"], networks: [tools], profiles: [tools] }
  never: { image: $IMAGE, profiles: [other] }
volumes: { data: }
networks: { tools: }
`;
  await scene.up("shop", text, "--profile", "tools");
  const { output, errors } = await scene.tryUp("shop", text, "--prune");
  assert.match(output, /^0 created, 0 updated/);
  assert.doesNotMatch(output + errors, /warning|^- /m);
  assert.deepEqual(summaryOf(await scene.stack("shop")), [
    "db vm shop-db",
    "dump vm shop-db dump",
    "admin group shop-admin 8081 skipped",
    "never shop-never skipped",
  ]);
  await scene.up("shop", text.replace(/ {2}admin.*\n/, ""), "--prune");
  assert.deepEqual(scene.objects(), ["network shop", "vm shop-db", "volume shop-data"]);
});

test("a stack without a record shows its services, and the next apply adopts it without a change", async (context) => {
  const scene = await createStackScene(context);
  await scene.up("shop", SHOP);
  await forgetRecords(scene);
  assert.deepEqual(summaryOf(await scene.stack("shop")), [
    "cache group shop-cache 6379",
    "my_web vm shop-nginx my-web",
    "nginx vm shop-nginx 8080,8000",
  ]);
  assert.match(
    (await scene.tryUp("blog/shop", "services: { cache: { image: $IMAGE } }")).errors,
    /another application/,
  );
  assert.match((await scene.tryUp("blog/shop", SHOP)).errors, /another application/);
  const at = (folder: string): string => join(scene.api.directory, folder);
  await rename(at("shop"), at("store"));
  assert.match((await scene.tryUp("store", SHOP)).errors, /looks like stack shop, whose file \S+ is gone/);
  await rename(at("store"), at("shop"));
  assert.match((await scene.tryUp("shop", SHOP)).output, /^0 created, 0 updated/);
  assert.equal((await scene.stack("shop")).origins[0]?.guessedName, "shop");
  await forgetRecords(scene);
  await scene.up("shop", SHOP.replace(', ports: ["6379:6379"]', ""));
  assert.ok(!scene.objects().includes("service shop-cache-ports"));
});

test("a stack without a record does not start a second time from a folder that was moved and renamed", async (context) => {
  const scene = await createStackScene(context);
  const text = "services: { db: { image: $IMAGE, volumes: [data:/data] } }\nvolumes: { data: }";
  const other = text.replace("db: { ", "db: { environment: [PASSWORD=other], ");
  await scene.up("shop", text);
  await forgetRecords(scene);
  assert.match((await scene.tryUp("moved/store", text)).errors, /looks like stack shop.*`name: shop`.*`-p store`/s);
  assert.match(await scene.up("blog", other), /volumes of their own. Stack shop has similar services/);
  assert.match((await scene.tryUp("moved/store", `name: shop\n${text}`)).output, /^0 created, 0 updated/);
});

test("a stack without a record or a history goes only to a file whose databases have the same variables", async (context) => {
  const scene = await createStackScene(context);
  await scene.up("shop", SHOP);
  await forgetRecords(scene, "applies");
  await forgetRecords(scene);
  const withPassword = SHOP.replace("nginx: { ", "nginx: { environment: [PASSWORD=other], ");
  assert.match((await scene.tryUp("blog/shop", withPassword)).errors, /another application/);
  assert.match((await scene.tryUp("colleague/shop", SHOP)).output, /^0 created, 0 updated/);
});

test("an image goes with the last key that names it, and stays for a service that has left", async (context) => {
  const scene = await createStackScene(context);
  // An image that has gone stays in the store for an undo, and is unclaimed.
  const images = (): readonly string[] =>
    Array.from(scene.api.cache.snapshot().images.values(), ({ value }) => value)
      .filter(({ appliedFrom, isUnclaimed }) => appliedFrom === "set shop" && isUnclaimed !== true)
      .map(({ name }) => name.replace(/^shop-[a-z]+/, "IMAGE"))
      .toSorted();
  const text = "services:\n  web: { image: $IMAGE }\n";
  await scene.up("shop", `${text}  old: { image: $OTHER_IMAGE }`);
  assert.deepEqual(images(), ["IMAGE-old", "IMAGE-web"]);
  await scene.up("shop", text);
  assert.deepEqual(images(), ["IMAGE-old", "IMAGE-web"]);
  await scene.up("shop", `${text}  old: { image: $IMAGE }`);
  assert.deepEqual(images(), ["IMAGE-web"]);
});

test("a record holds the most services with long names, and is refused beyond its size", async (context) => {
  const view = (await createApplyScene(context)).api.cache.snapshot();
  const header = create(ApplyHeaderSchema, { set: "shop", compose: { name: "shop" } });
  function plan(sourceLength: number) {
    const services = times(MAXIMUM_SERVICES, (number) => {
      const name = `s${number}`.padEnd(63, "x");
      const objects = ["image", "service", "route", "certificate", "rule"].map((kind) => ({ kind, name }));
      const volumes = [{ name, path: "/var/lib/postgresql/data", source: "./".padEnd(sourceLength, "x") }];
      return create(StackServiceSchema, { name, kind: "vm", object: name, image: name, objects, volumes });
    });
    const [project, declaration] = ["default", create(DeclarationSchema)];
    const declared = services.flatMap(({ objects }) => objects.map((each) => ({ ...each, project, declaration })));
    return planStack({ view, header, project, id: "set shop", ids: new Set(), before: [], declared, services });
  }
  const room = MAXIMUM_STACK_BYTES - toBinary(StackRecordSchema, plan(200)).length;
  const longest = 200 + Math.floor(room / MAXIMUM_SERVICES);
  assert.equal(plan(longest).stack.services.length, MAXIMUM_SERVICES);
  assert.throws(() => plan(longest + 1), { code: "REQUEST_TOO_LARGE", message: /more than 1 ?MiB/ });
});

test("services that are not applied keep their connections while the networks of the file change", async (context) => {
  const scene = await createStackScene(context);
  const file = (front: string, back: string) =>
    scene.write(
      "shop/compose.yaml",
      `services:
  web: { image: $IMAGE, ports: ["8080:80"], networks: [${front}] }
  api: { image: $IMAGE, networks: [${[...new Set([front, back])].join()}] }
  db: { image: $IMAGE, networks: [${back}] }
networks: { public: , front: , back: }`,
    );
  const up = async (path: Promise<string>, ...services: readonly string[]) => {
    const request = await scene.run("compose", "-f", await path, "up", "-d", ...services);
    assert.equal(request.exitCode, 0, request.errors);
  };
  const refused = (): readonly string[] => {
    const view = scene.api.cache.snapshot();
    const rules = Array.from(view.objects(ruleKind), ruleOf);
    const labelsOf = (name: string) =>
      findWorkload(view, { kind: "group", project: "default", name: `shop-${name}` })?.labels ?? assert.fail(name);
    return ["outside web", "web api", "api web", "api db", "db api", "web db"].filter((pair) => {
      const [from = "", to = ""] = pair.split(" ");
      const ends = { from: from === "outside" ? from : labelsOf(from), to: labelsOf(to) } as const;
      return planConnection(rules, { ...ends, protocol: "tcp", port: 80 }).kind === "refused";
    });
  };
  await up(file("front", "front"));
  await up(file("front", "back"), "db");
  assert.deepEqual(refused(), ["web db"], "the first rules");
  await up(file("front", "back"));
  await up(file("public", "back"), "api");
  assert.deepEqual(refused(), ["web db"], "a renamed network");
  await up(file("public", "back"));
  assert.deepEqual(refused(), ["web db"]);
  const rules = scene.objects().filter((each) => each.startsWith("rule"));
  assert.deepEqual(rules, ["rule shop-back", "rule shop-public", "rule shop-web-clients"]);
});

test("an apply explains a difference from Docker once, and repeats a likely mistake", async (context) => {
  const scene = await createStackScene(context);
  const text = SHOP.replace("cache: { ", "cache: { command: $UNSET, ");
  assert.match(await scene.up("shop", text), /share data or a network/);
  const again = await scene.up("shop", `# The lines move.\n${text}`);
  assert.deepEqual(
    again.match(/^warning: .*$/gm)?.map((line) => line.includes("UNSET")),
    [true],
    again,
  );
  const path = await scene.write("shop/compose.yaml", text);
  assert.match((await scene.run("diff", "-f", path)).errors, /share data or a network/);
});
