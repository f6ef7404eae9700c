/** Edits of Compose files that seeds have found to go wrong. A seed repeats only with the same code, and a story always. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { SERVICE_LABEL } from "#model/compose-labels.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { settle } from "./cluster-state.ts";
import { createSmallCluster, startDriver } from "./driver.ts";
import { sourceOfImage } from "./prepare-apply.ts";
import { BACKUP_TARGET } from "./service-keys.ts";
import { jobKind } from "#kinds/declared/job/job.ts";

interface Story {
  /** It must succeed, without `--prune`. Resolves with the services whose guests have booted. */
  readonly up: (services: readonly string[], profiles?: readonly string[]) => Promise<readonly string[]>;
  /** Returns the image of each guest, by its service. */
  readonly images: () => Readonly<Record<string, string>>;
  /** Returns the published ports, as `compose ps` lists them. */
  readonly ports: () => Promise<readonly number[]>;
  readonly view: () => StoreView;
}

const TOP = `name: shop\nvolumes: { data: }\nx-blixard: { backup-target: [${JSON.stringify(BACKUP_TARGET)}] }\n`;

function story(name: string, tell: (story: Story) => Promise<void>): void {
  test(name, async () => {
    const cluster = await createSmallCluster(1);
    const view = (): StoreView => cluster.view();
    const serviceOf = (labels: Readonly<Record<string, string>>): string =>
      labels[SERVICE_LABEL]?.replace("shop-", "") ?? "";
    async function run(): Promise<void> {
      const booted: string[] = [];
      const driver = await startDriver(cluster, ({ request: { spec }, programs: all }, programs) => {
        const service = serviceOf(spec.labels);
        booted.push(...(programs.length === all.size ? [service] : programs.map((each) => `${service}/${each}`)));
      });
      async function up(services: readonly string[], profiles: readonly string[] = []): Promise<readonly string[]> {
        const text = `${TOP}services:\n${services.map((line) => `  ${line}\n`).join("")}`;
        const sources = {
          files: [{ path: "/nowhere/compose.yaml", text }],
          environment: {},
          envFiles: [],
          profiles,
        } as const;
        const outcome = await driver.apply(sources, { prune: false });
        assert.match(outcome.result, /^(?:succeeded|unchanged)$/, outcome.text);
        await settle(view, driver);
        return booted.splice(0).toSorted();
      }
      const images = () =>
        Object.fromEntries(
          driver.guests().map(({ request }) => [serviceOf(request.spec.labels), sourceOfImage(request.image)]),
        );
      async function ports(): Promise<readonly number[]> {
        const [stack] = (await driver.client(ApplyService).listStacks({})).stacks;
        return stack?.services.flatMap(({ status }) => status?.ports ?? []).map(({ hostPort }) => hostPort) ?? [];
      }
      await tell({ up, images, ports, view });
    }
    await cluster.scheduler.run(run());
  });
}

story("a service keeps running while another one gets another tag of its image", async ({ up, images }) => {
  const withTags = (...tags: readonly number[]) => tags.map((tag, index) => `s${index}: { image: "app:${tag}" }`);
  await up(withTags(1, 1, 1));
  assert.deepEqual(await up(withTags(2, 2, 1)), ["s0", "s1"]);
  // The usual name of the third tag is that of the second one.
  assert.deepEqual(await up(withTags(3, 2, 1)), ["s0"]);
  assert.deepEqual(images(), { s0: "docker://app:3", s1: "docker://app:2", s2: "docker://app:1" });
  assert.deepEqual(await up(withTags(2, 2, 2)), ["s0", "s2"]);
});

story("a database keeps running when another service begins to wait for its health check", async ({ up, view }) => {
  const db = "db: { image: app, volumes: [data:/data], healthcheck: { test: [CMD, check] } }";
  await up([db]);
  assert.deepEqual(await up([db, "web: { image: app, depends_on: { db: { condition: service_healthy } } }"]), ["web"]);
  const { spec, pending } = view().findVm("shop-db", "default")?.intent ?? assert.fail();
  assert.deepEqual([spec.readyPatienceMs, pending], [0, undefined]);
});

story("a volume that two services share gets another number of copies", async ({ up, view }) => {
  const worker = "worker: { image: app, volumes: [data:/srv] }";
  await up(["web: { image: app, volumes: [data:/data] }", worker]);
  assert.deepEqual(await up(["web: { image: app, volumes: [data:/data], x-blixard: { copies: 1 } }", worker]), ["web"]);
  assert.equal(view().object(volumeKind, "default", "shop-data")?.spec.copies, 1);
  assert.deepEqual(view().findVm("shop-web", "default")?.intent.spec.programs[0]?.volumes, ["shop-data:/srv"]);
});

story("services that share a VM are released one by one, unless the VM itself changes", async ({ up }) => {
  const file = (web: string, worker: string) => [
    `web: { volumes: [data:/data], ${web} }`,
    `worker: { volumes: [data:/srv], ${worker} }`,
  ];
  assert.deepEqual(await up(file("image: app:1", "image: app:1")), ["web"]);
  assert.deepEqual(await up(file("image: app:2", "image: app:1")), ["web/main"]);
  assert.deepEqual(await up(file("image: app:2", "image: app:1, command: [work]")), ["web/worker"]);
  assert.deepEqual(await up(file("image: app:2", "image: app:3, command: [work]")), ["web/worker"]);
  assert.deepEqual(await up(file("image: app:2", "image: app:3, command: [work], cpus: 4")), ["web"]);
});

story("a service whose image declares its only volume has a backup, also while it is skipped", async ({ up, view }) => {
  const backup = 'x-blixard: { backup: { target: offsite, schedule: "0 5 1 1 *" } }';
  const file = ["web: { image: app }", `cache: { image: "store:1", profiles: [tools], ${backup} }`];
  assert.deepEqual(await up(file, ["tools"]), ["cache", "web"]);
  assert.deepEqual(await up(file), []);
  assert.ok(view().object(backupPolicyKind, "default", "shop-cache"));
  await assert.rejects(up([`web: { image: app, ${backup} }`]), /the service has no volume to back up/);
});

story("a job is refused while an orphan has its volume, instead of waiting for ever", async ({ up }) => {
  const job = "seed: { image: app, volumes: [data:/data], x-blixard: { job: true } }";
  await up(["db: { image: app, volumes: [data:/data] }", job]);
  await assert.rejects(up([job]), /VM shop-db, which is no longer declared, still has volume shop-data. Add --prune/);
});

story("a nightly job that writes to the uploads of the web server runs in its VM", async ({ up, view }) => {
  const web = "web: { image: app, volumes: [data:/uploads] }";
  const job = 'tidy: { image: "app:2", volumes: [data:/old], x-blixard: { schedule: "0 3 * * *" } }';
  await up([web]);
  assert.deepEqual(await up([web, job]), []);
  const { runsIn, borrowedVolumes, volumes } = view().object(jobKind, "default", "shop-tidy")?.spec.vm ?? assert.fail();
  assert.deepEqual([runsIn, borrowedVolumes, volumes], ["shop-web", ["shop-data:/old"], []]);
});

story("a service that scales stays a group when another one gets `restart`", async ({ up }) => {
  const worker = "worker: { image: app, command: work, x-blixard: { min: 1, max: 3, cpu_target: 60 } }";
  await up([worker]);
  assert.deepEqual(await up([worker, "web: { image: app, restart: always }"]), ["web"]);
});

story("a job runs although the service whose volume it shares has no replicas", async ({ up }) => {
  const job = "seed: { image: app, volumes: [data:/data], x-blixard: { job: true } }";
  assert.deepEqual(await up(["db: { image: app, volumes: [data:/data], scale: 0 }", job]), ["seed"]);
  assert.deepEqual(await up(["db: { image: app, volumes: [data:/data] }", job]), ["db"]);
});

story("a service that an apply changes and stops is listed with its new port", async ({ up, ports }) => {
  await up(['db: { image: app, volumes: [data:/data], ports: ["5432:5432"] }']);
  await up(['db: { image: app, volumes: [data:/data], ports: ["6432:5432"], scale: 0 }']);
  assert.deepEqual(await ports(), [6432]);
});

story("two services part although the profile of one of them is not chosen", async ({ up, images }) => {
  const admin = "admin: { image: app, profiles: [tools] }";
  await up([admin, 'web: { image: app, network_mode: "service:admin" }'], ["tools"]);
  await up(["web: { image: app }", 'admin: { image: app, profiles: [tools], network_mode: "service:web" }']);
  assert.deepEqual(Object.keys(images()), ["web"]);
  await up(["web: { image: app }", admin]);
  assert.deepEqual(Object.keys(images()).toSorted(), ["admin", "web"]);
});
