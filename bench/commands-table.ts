/** The commands that `commands.ts` times, in this order. */
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import type { Locator, Page } from "playwright-core";
import { messagesOf } from "#cli/commands/apply/send-files.ts";
import { parseFile } from "#cli/file/read-file.ts";
import { ApplyHeaderSchema, ApplyService, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { BackupJobState, BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { NotifierService } from "#gen/api/blixard/v1/notifier_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { TelemetryService, TraceOrder } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { hasEnded } from "#kinds/apply-state.ts";
import { hasEnded as isOver } from "#kinds/declared/backup/backup-records.ts";
import type { Scene } from "./commands-scene.ts";

export interface Command {
  readonly name: string;
  /** Its input or its answer grows with the size. Otherwise, its time must stay the same. */
  readonly grows?: boolean;
  readonly cli?: (scene: Scene) => string;
  readonly api?: (scene: Scene) => Promise<unknown>;
  readonly page?: (scene: Scene) => string;
  /** What the user does on the page after it has loaded. */
  readonly act?: (page: Page, scene: Scene) => Promise<unknown>;
  /** These two surround each run, and are not timed. */
  readonly before?: (scene: Scene) => Promise<unknown>;
  readonly after?: (scene: Scene) => Promise<unknown>;
  /** Slow commands have fewer. */
  readonly rounds?: number;
  readonly exitCode?: number;
  /** It gets the first output of a command that runs until Ctrl-C. */
  readonly use?: (output: string) => Promise<void>;
}

export const FIRST_APPLY: Command = {
  name: "apply --wait, all new",
  ...{ grows: true, rounds: 1 },
  cli: ({ compose }) => `apply -f ${compose} --wait`,
};

export const COMPOSE_PS: Command = {
  name: "compose ps",
  grows: true,
  cli: ({ compose }) => `compose -f ${compose} ps`,
};
export const VM_LIST: Command = { name: "vm list", grows: true, cli: () => "vm list" };

const parsedFiles = new Map<string, ReturnType<typeof parseFile>>();

/** A program has its declarations at hand. */
function declarationsOf({ toml }: Scene) {
  return parsedFiles.getOrInsertComputed(readFileSync(toml, "utf8"), (text) => parseFile(toml, text, {}));
}

function requestOf(scene: Scene, options: MessageInitShape<typeof ApplyHeaderSchema> = {}) {
  return messagesOf(declarationsOf(scene), { ...create(ApplyHeaderSchema, options), name: "shop.toml", set: "shop" });
}

/** The CLI asks as often. */
const POLL_INTERVAL_MS = 300;

async function waitForLastApply({ client }: Scene, expected: ApplyState): Promise<void> {
  for (; ; await delay(POLL_INTERVAL_MS)) {
    const [last = assert.fail("there is no apply")] = (await client(ApplyService).listApplies({})).applies;
    if (hasEnded(last)) return assert.equal(last.state, expected);
  }
}

async function fillVolumes({ client }: Scene): Promise<void> {
  const { items } = await client(VolumeService).listVolumes({});
  const volumes = items.map(({ metadata }) => ({ volume: metadata?.name ?? "", backup: {} }));
  const { id } = await client(BackupService).fillVolumes({ volumes });
  for await (const job of client(BackupService).watchBackupJob({ name: id }))
    if (isOver(job)) return assert.equal(job.state, BackupJobState.SUCCEEDED);
}

/** Resolves when the node has accepted the call that the button makes. */
async function press(within: Locator, name: string, method: string): Promise<void> {
  const answer = within.page().waitForResponse((response) => response.url().endsWith(`/${method}`));
  await within.getByRole("button", { name }).click();
  assert.equal((await answer).status(), 200, method);
}

const SILENCE = "silence vm/lost0 --for 1h --reason known";
const undo = (scene: Scene) => scene.run("undo --wait");
const change = (scene: Scene) => scene.writeNextVersion().then(() => scene.run(`apply -f ${scene.compose}`));

export const COMMANDS: readonly Command[] = [
  { name: "convert", grows: true, cli: ({ compose }) => `convert -f ${compose}` },
  COMPOSE_PS,
  VM_LIST,
  { name: "diff, Compose", grows: true, cli: ({ compose }) => `diff -f ${compose}` },
  {
    name: "diff, TOML",
    grows: true,
    cli: ({ toml }) => `diff -f ${toml}`,
    api: (scene) => scene.client(ApplyService).diff(requestOf(scene)),
  },
  { name: "apply, Compose unchanged", grows: true, cli: ({ compose }) => `apply -f ${compose}` },
  {
    name: "apply, TOML unchanged",
    grows: true,
    cli: ({ toml }) => `apply -f ${toml}`,
    api: (scene) => scene.client(ApplyService).apply(requestOf(scene)),
  },
  {
    name: "applies",
    grows: true,
    cli: () => "applies",
    api: ({ client }) => client(ApplyService).listApplies({}),
    page: () => "/applies",
  },
  {
    name: "applies ID",
    grows: true,
    cli: ({ applyId }) => `applies ${applyId}`,
    api: ({ client, applyId }) => client(ApplyService).getApply({ id: applyId }),
    page: ({ applyId }) => `/applies/${applyId}`,
  },
  { name: "applies ID --trace", grows: true, cli: ({ applyId }) => `applies ${applyId} --trace` },
  {
    name: "all services",
    grows: true,
    cli: () => "service list",
    api: ({ client }) => client(ExplainService).summarizeServices({ allProjects: true }),
    page: () => "/",
  },
  {
    name: "explain service",
    cli: () => "explain service shop-s2-routes",
    api: ({ client }) => client(ExplainService).explainService({ name: "shop-s2-routes" }),
    page: () => "/services/shop-s2-routes",
  },
  {
    name: "explain group",
    cli: () => "explain group shop-s2",
    api: ({ client }) => client(ExplainService).explainGroup({ name: "shop-s2" }),
    page: () => "/groups/shop-s2",
  },
  { name: "Find", grows: true, page: () => "/find?q=shop-s2" },
  {
    name: "problems",
    ...{ grows: true, exitCode: 1 },
    cli: () => "problems",
    api: ({ client }) => client(ProblemService).listProblems({ allProjects: true }),
    page: () => "/problems",
  },
  {
    name: "silence",
    cli: () => SILENCE,
    api: ({ client }) =>
      client(ProblemService).createSilence({ target: "vm/lost0", reason: "known", duration: { seconds: 3600n } }),
    after: ({ run }) => run("unsilence vm/lost0"),
  },
  {
    name: "unsilence",
    before: ({ run }) => run(SILENCE),
    cli: () => "unsilence vm/lost0",
    api: ({ client }) => client(ProblemService).deleteSilence({ target: "vm/lost0" }),
  },
  {
    name: "notifier list",
    grows: true,
    cli: () => "notifier list",
    api: ({ client }) => client(NotifierService).listNotifiers({}),
    page: () => "/notifiers",
  },
  {
    name: "notifier create",
    rounds: 3,
    cli: ({ receiverUrl }) => `notifier create new ${receiverUrl} --format webhook --reach nodes`,
    api({ client, receiverUrl: url }) {
      const signingKey = `whsec_${randomBytes(32).toString("base64")}`;
      const spec = { url, format: "webhook", reach: "nodes", signingKey };
      return client(NotifierService).createNotifier({ name: "new", spec });
    },
    after: ({ run }) => run("notifier delete new"),
  },
  {
    name: "notifier test",
    rounds: 2,
    cli: () => "notifier test ops0",
    api: ({ client }) => client(NotifierService).testNotifier({ name: "ops0" }),
    page: () => "/notifiers/ops0",
    act: (page) => press(page.getByRole("main"), "Send a test", "TestNotifier"),
  },
  {
    name: "trace list",
    cli: () => "trace list",
    api: ({ client }) => client(TelemetryService).searchTraces({}),
    page: () => "/traces",
  },
  {
    name: "trace list, slowest of a group",
    grows: true,
    cli: () => "trace list --group shop-s2 --sort slowest",
    api: ({ client }) => client(TelemetryService).searchTraces({ group: "shop-s2", order: TraceOrder.SLOWEST }),
  },
  {
    name: "trace get",
    cli: ({ traceId }) => `trace get ${traceId}`,
    api: ({ client, traceId }) => client(TelemetryService).getTrace({ subject: { case: "traceId", value: traceId } }),
    page: ({ traceId }) => `/traces/${traceId}`,
  },
  {
    name: "volume list",
    grows: true,
    cli: () => "volume list",
    api: ({ client }) => client(VolumeService).listVolumes({}),
    page: () => "/volumes",
  },
  {
    name: "image list",
    grows: true,
    cli: () => "image list",
    api: ({ client }) => client(ImageService).listImages({}),
    page: () => "/images",
  },
  {
    name: "image import, a new version",
    before: (scene) => scene.publishNextImage(),
    cli: ({ nextImage }) => `image import next docker://${nextImage}`,
  },
  {
    name: "forward, until the first answer",
    cli: () => "forward shop-s2 0:80",
    async use(output) {
      const socket = connect(Number(/127\.0\.0\.1:(\d+)/.exec(output)?.[1] ?? assert.fail(output)), "127.0.0.1");
      await once(socket.end("hello").resume(), "close");
    },
    async api({ client }) {
      async function* requests() {
        yield { message: { case: "start", value: { vm: "shop-s2", port: 80 } } } as const;
        yield { message: { case: "data", value: Buffer.from("hello") } } as const;
      }
      await Array.fromAsync(client(GuestService).connectPort(requests()));
    },
  },
  {
    name: "vm update --remove-env",
    before: ({ run }) => run(`vm update lost1 --env EXTRA=${randomUUID()}`),
    cli: () => "vm update lost1 --remove-env EXTRA",
    api: ({ client }) => client(VmService).updateVm({ vm: "lost1", resetFields: ["environment"] }),
  },
  {
    name: "vm delete-logs",
    cli: () => "vm delete-logs group/shop-s2",
    api: ({ client }) => client(LogService).deleteLogs({ name: "group/shop-s2" }),
  },
  {
    name: "apply, one service changed",
    ...{ grows: true, rounds: 1 },
    before: (scene) => scene.writeNextVersion().then(() => declarationsOf(scene)),
    cli: ({ compose }) => `apply -f ${compose}`,
    api: (scene) => scene.client(ApplyService).apply(requestOf(scene)),
    after: undo,
  },
  {
    name: "undo --wait of that",
    ...{ grows: true, rounds: 1 },
    before: change,
    cli: () => "undo --wait",
    async api(scene) {
      await scene.client(ApplyService).undoApply({});
      await waitForLastApply(scene, ApplyState.WENT_BACK);
    },
    page: () => "/applies",
    async act(page, scene) {
      await page.getByRole("button", { name: "Undo" }).click();
      await press(page.getByRole("dialog"), "Undo", "UndoApply");
      await waitForLastApply(scene, ApplyState.WENT_BACK);
    },
  },
  { name: "volume fill", ...{ grows: true, rounds: 1 }, cli: () => "volume fill --yes", api: fillVolumes },
  {
    name: "prune",
    ...{ grows: true, rounds: 1 },
    before: (scene) => scene.writeFirstVersion().then(() => scene.run(`apply -f ${scene.compose} --wait`)),
    cli: ({ compose }) => `prune -f ${compose} --delete-disks`,
    async api(scene) {
      await scene.client(ApplyService).apply(requestOf(scene, { prune: true, pruneAll: true, deleteDisks: true }));
      await waitForLastApply(scene, ApplyState.SUCCEEDED);
    },
  },
];
