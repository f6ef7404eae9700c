/** The steps of `blixard cluster test`. A step fails by throwing. Each has its own guests, unless it says otherwise. */
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { BackupTargetService, type BackupTargetSpec } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { NodeLossPolicy, type Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { countText } from "#view/counts.ts";
import { shortDuration } from "#view/time.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { requireVm } from "../../../client/read-vm-states.ts";
import { waitForAnswer } from "../../../wait.ts";
import { followJob } from "../../backup/jobs.ts";
import { findDemoImage } from "../../image/known-image.ts";
import { sendImage } from "../../image/send-image.ts";
import {
  createGuest,
  DATA_BYTES,
  IMAGE,
  MIB,
  moveGuest,
  nodeOf,
  requireData,
  runScript,
  type StepContext,
  waitForCopy,
  waitUntilRunning,
  whyNotPlaced,
  writeData,
} from "./guests.ts";

/** What the user has chosen, and what earlier steps leave for later ones. */
export interface Scene {
  readonly backupTarget: BackupTargetSpec | undefined;
  /** The guests that have booted, each on another node. */
  readonly guests: Vm[];
  /** The place of the target, once the test has tried to create it. */
  triedPlace?: string;
  /** Undefined until the cluster has accepted or refused the private network. */
  network?: { readonly isEncrypted: boolean } | { readonly refusal: string };
}

export interface Finding {
  readonly outcome: "ok" | "skipped";
  readonly message: string;
  readonly figures?: Readonly<Record<string, string | number | boolean | undefined>>;
}

export interface Step {
  readonly name: string;
  /** If it fails, the test ends. */
  readonly isEssential?: boolean;
  run(context: StepContext, scene: Scene): Promise<Finding>;
}

const NETWORK = "test";
const DISK_BYTES = BigInt(64 * MIB);
/** It shows that large packets get through, however slow the path is. */
const PROBE = { sizeBytes: MIB / 4, limitSeconds: 60 };
/** It must not fill the link between two nodes for long. */
const MEASUREMENT = { sizeBytes: 64 * MIB, limitSeconds: 3 };
const NEEDS_TWO_NODES = skipped("it needs two nodes on which a guest has booted");

export function planSteps(nodeCount: number): readonly Step[] {
  return [
    { name: "prepare", run: prepare, isEssential: true },
    ...Array.from({ length: nodeCount }, (_, index): Step => ({
      name: "boot",
      run: (context, scene) => boot(context, scene, `guest-${index + 1}`),
    })),
    { name: "network", run: connect },
    { name: "move", run: move },
    { name: "copy", run: copy },
    { name: "restore", run: restore },
  ];
}

async function prepare(context: StepContext, scene: Scene): Promise<Finding> {
  const { io, node } = context;
  const [, importMs] = await timed(context, () =>
    sendImage(context, { name: IMAGE, image: findDemoImage(), operationId: io.randomHex(16) }),
  );
  try {
    const { assigned } = await node.client(NetworkService).createNetwork({ name: NETWORK, spec: {} });
    scene.network = { isEncrypted: assigned?.encrypted === true };
  } catch (error) {
    const { code, message } = fromRpcError(error);
    if (code !== "NETWORK_UNSUPPORTED") throw error;
    scene.network = { refusal: message };
  }
  return ok(`the demo image was imported in ${shortDuration(importMs)}`, { importMs });
}

/** A VM cannot name its node. These guests avoid each other, so each one gets another node. */
async function boot(context: StepContext, { guests, network }: Scene, name: string): Promise<Finding> {
  const startTimeMs = context.io.now();
  const hasNetwork = network !== undefined && "isEncrypted" in network;
  const placed = await createGuest(context, name, {
    labels: { step: "boot" },
    antiAffinity: ["step=boot"],
    ...(hasNetwork && { network: { kind: { case: "private", value: { network: NETWORK } } } }),
  });
  const refusal = whyNotPlaced(placed);
  if (refusal !== undefined) {
    const message = `no further node takes a guest: ${refusal}`;
    // A node may be full. But one that lacks the network of the others is broken.
    if (placed.status?.refusals.some(({ reason }) => reason === "no_network") !== true) return skipped(message);
    throw new BlixardError("CLUSTER_TEST_FAILED", message, { hint: "Run `blixard node doctor` on that node." });
  }
  const vm = await waitUntilRunning(context, placed).catch((error: unknown) => {
    const { code, hint } = fromRpcError(error);
    throw new BlixardError(code, `no guest boots on ${nodeOf(placed)}`, { cause: error, hint });
  });
  guests.push(vm);
  const bootMs = context.io.now() - startTimeMs;
  const usesKvm = vm.status?.accelerator === "kvm";
  const message = `${nodeOf(vm)}: a guest was ready after ${shortDuration(bootMs)}, ${usesKvm ? "with" : "without"} KVM`;
  return ok(message, { node: nodeOf(vm), bootMs, usesKvm });
}

/** Each booted guest calls the next one. All pairs would take too long in a large cluster. */
async function connect(context: StepContext, { guests, network }: Scene): Promise<Finding> {
  if (network !== undefined && "refusal" in network) return skipped(network.refusal);
  if (guests.length < 2) return NEEDS_TWO_NODES;
  const paths = [];
  for (const [index, from] of guests.entries())
    paths.push(await measurePath(context, from, guests[(index + 1) % guests.length] ?? from));
  const roundTripMs = Math.max(...paths.map((path) => path.roundTripMs));
  const bytesPerSecond = Math.min(...paths.map((path) => path.bytesPerSecond));
  const isEncrypted = network?.isEncrypted === true;
  return ok(
    `${countText(paths.length, "path")} between nodes, ${isEncrypted ? "encrypted" : "not encrypted"}: ` +
      `round trips of at most ${shortDuration(roundTripMs)}, and at least ${approximateSize(bytesPerSecond)}/s`,
    { paths: paths.length, isEncrypted, roundTripMs, bytesPerSecond },
  );
}

async function measurePath(context: StepContext, from: Vm, to: Vm) {
  const failure = `the guest on ${nodeOf(from)} does not reach the guest on ${nodeOf(to)}`;

  async function download({ sizeBytes, limitSeconds }: typeof PROBE) {
    await runScript(context, to, `truncate -s ${sizeBytes} /www/zeros`, `${to.name} cannot write a file`);
    // The time limit ends wget with SIGTERM, which is the code 143. Any other failure counts.
    const script = `start=$EPOCHREALTIME
      bytes=$({ timeout ${limitSeconds} wget -q -O - http://${to.name}/zeros || [ $? = 143 ]; } | wc -c)
      echo $bytes $start $EPOCHREALTIME`;
    const [bytes = 0, start = 0, end = 0] = (await runScript(context, from, script, failure)).split(" ").map(Number);
    return { bytes, bytesPerSecond: Math.round(bytes / (end - start)) };
  }

  // The first answer also waits for the name and the tunnel. The last line ends with "minimum/average/maximum ms".
  const ping = `for attempt in 1 2 3 4 5 6; do ping -q -c 1 -W 5 ${to.name} 2>/dev/null && break; sleep 1; done
    ping -q -c 5 -i 0.2 ${to.name}`;
  const roundTripMs = Number((await runScript(context, from, ping, failure)).split("/").at(-2));
  if ((await download(PROBE)).bytes < PROBE.sizeBytes) {
    const hint = "Small packets get through, so check the MTU between these nodes.";
    throw new BlixardError("CLUSTER_TEST_FAILED", `${failure} with a download`, { hint });
  }
  return { roundTripMs, bytesPerSecond: (await download(MEASUREMENT)).bytesPerSecond };
}

async function move(context: StepContext, { guests }: Scene): Promise<Finding> {
  if (guests.length < 2) return NEEDS_TWO_NODES;
  const placed = await createGuest(context, "move", {});
  const refusal = whyNotPlaced(placed);
  if (refusal !== undefined) return noRoom(refusal);
  const vm = await waitUntilRunning(context, placed);
  const { moved, moveMs, pauseMs } = await moveGuest(context, vm);
  const [from, to] = [nodeOf(vm), nodeOf(moved)];
  const message = `a running guest moved from ${from} to ${to} in ${shortDuration(moveMs)}${pauseText(pauseMs)}`;
  return ok(message, { from, to, moveMs, pauseMs });
}

async function copy(context: StepContext, { guests }: Scene): Promise<Finding> {
  if (guests.length < 2) return NEEDS_TWO_NODES;
  await context.node.client(VolumeService).createVolume({ name: "copied", spec: { sizeBytes: DISK_BYTES, copies: 2 } });
  // A VM with two copies accepts no other policy than its default.
  const placed = await createGuest(context, "copy", { volumes: ["copied"], onNodeLoss: NodeLossPolicy.UNSPECIFIED });
  const refusal = whyNotPlaced(placed);
  if (refusal !== undefined) return noRoom(refusal);
  const running = await waitUntilRunning(context, placed);
  const [vm, copyMs] = await timed(context, () => waitForCopy(context, running));
  const checksum = await writeData(context, vm);
  const [from, to] = [nodeOf(vm), vm.diskCopy?.nodeId ?? ""];
  const { moved, moveMs, pauseMs } = await moveGuest(context, vm, to);
  await requireData(context, moved, checksum);
  return ok(
    `a volume on ${from} had its copy on ${to} after ${shortDuration(copyMs)}; ` +
      `${approximateSize(DATA_BYTES)} were equal after a move there in ${shortDuration(moveMs)}`,
    { from, to, copyMs, dataBytes: DATA_BYTES, moveMs, pauseMs },
  );
}

async function restore(context: StepContext, scene: Scene): Promise<Finding> {
  const { guests, backupTarget } = scene;
  if (backupTarget === undefined) return skipped("it needs a place for backups that all nodes can use: --backups URL");
  if (guests.length === 0) return skipped("it needs a node on which a guest has booted");
  const { node, limit, io } = context;
  const backups = node.client(BackupService);
  scene.triedPlace = backupTarget.url;
  // The step has a time limit.
  await node.client(BackupTargetService).createBackupTarget({ name: "test", spec: backupTarget }, { timeoutMs: 0 });
  const disk = { name: "data", sizeBytes: DISK_BYTES, kind: { case: "persistent", value: {} } } as const;
  const placed = await createGuest(context, "original", { disks: [disk] });
  const refusal = whyNotPlaced(placed);
  if (refusal !== undefined) return noRoom(refusal);
  const vm = await waitUntilRunning(context, placed);
  const checksum = await writeData(context, vm);
  const [{ backupId }, backupMs] = await timed(context, async () =>
    followJob(context, limit, await backups.createBackup({ vm: vm.id })),
  );
  const [restored, restoreMs] = await timed(context, async () => {
    const request = { backup: { name: backupId }, name: "restored", operationId: io.randomHex(16) };
    await followJob(
      context,
      limit,
      await waitForAnswer(context, vm.name, (call) => backups.restoreBackup(request, call)),
    );
    return waitUntilRunning(context, requireVm(await node.client(VmService).getVm({ vm: request.name })));
  });
  await requireData(context, restored, checksum);
  const [from, to] = [nodeOf(vm), nodeOf(restored)];
  return ok(
    `a backup on ${from} took ${shortDuration(backupMs)}; ` +
      `${approximateSize(DATA_BYTES)} were equal after a restore on ${to} in ${shortDuration(restoreMs)}`,
    { from, to, backupMs, restoreMs, dataBytes: DATA_BYTES },
  );
}

async function timed<T>({ io }: StepContext, work: () => Promise<T>): Promise<readonly [T, number]> {
  const startTimeMs = io.now();
  return [await work(), io.now() - startTimeMs];
}

function pauseText(pauseMs: number | undefined): string {
  return pauseMs === undefined ? "" : `, and paused for ${shortDuration(pauseMs)}`;
}

function ok(message: string, figures: NonNullable<Finding["figures"]>): Finding {
  return { outcome: "ok", message, figures };
}

function skipped(message: string): Finding {
  return { outcome: "skipped", message };
}

function noRoom(refusal: string): Finding {
  return skipped(`no node takes another guest: ${refusal}`);
}
