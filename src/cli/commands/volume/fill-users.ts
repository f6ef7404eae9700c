/**
 * Finds the VMs and groups that must stop while `volume fill` replaces volumes and secrets. A client of the database
 * stops too: it would otherwise keep a password that no longer works, or try the new one before the database is back.
 */
import { type Group, GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { DesiredVmState, type Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { assignedOf, targetOf } from "#kinds/declared/group/versions.ts";
import { versionOf } from "#kinds/declared/secret/secret.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { pagesOf } from "../../client/node-connection.ts";
import { requireVm } from "../../client/read-vm-states.ts";
import { optionName } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { waitForVm } from "../../vm/wait-for-vm.ts";
import { startLimit, type TimeLimit, VM_TIMEOUT_MS, waitFor } from "../../wait.ts";
import { followRelease } from "../group/follow-release.ts";
import { waitForVolume } from "./attach.ts";

export interface User {
  /** For example "VM db". */
  readonly title: string;
  /** A person can run these in place of `start`. */
  readonly commands: readonly string[];
  /** Resolves when its volumes are detached. */
  stop(): Promise<void>;
  /** Resolves when it runs as before. It may also follow a `stop` that has failed. */
  start(): Promise<void>;
}

interface Replacement {
  readonly volumes: readonly string[];
  readonly secrets: readonly string[];
  /** It limits each wait. */
  readonly timeoutMs: number | undefined;
}

interface Steps extends Replacement {
  readonly context: CommandContext;
  /** The replaced volumes of this user, as `NAME` or `NAME:PATH`. */
  readonly mounts: readonly string[];
}

/** Those with volumes come first. @throws BlixardError OBJECT_IN_USE if a job runs with one of the volumes */
export async function findUsers(context: CommandContext, replacement: Replacement): Promise<readonly User[]> {
  const { node } = context;
  const vms = (await pagesOf(node.client(VmService).listVms, {})).flatMap((page) => page.vms);
  const groups = (await pagesOf(node.client(GroupService).listGroups, {})).flatMap(({ items }) => items);
  const mountsOf = (volumes: readonly string[] = []): readonly string[] =>
    volumes.filter((text) => replacement.volumes.includes(splitVolume(text).name));
  const usesSecret = (names: readonly string[]): boolean => names.some((name) => replacement.secrets.includes(name));
  const found: { readonly user: User; readonly mounts: readonly string[] }[] = [];
  for (const vm of vms.filter(({ desiredState }) => desiredState !== DesiredVmState.DELETED)) {
    const mounts = mountsOf(vm.spec?.volumes);
    if (vm.owner?.kind === "job" && mounts.length > 0) throw jobUsesVolume(vm.owner.name, mounts);
    const isClient = vm.desiredState !== DesiredVmState.STOPPED && usesSecret(vm.secretNames);
    if (vm.owner === undefined && (mounts.length > 0 || isClient))
      found.push({ mounts, user: vmUser({ ...replacement, context, mounts }, vm) });
  }
  for (const group of groups.filter((each) => assignedOf(each).count > 0)) {
    const { vm, secretVersions = {} } = targetOf(group) ?? assignedOf(group).versions[0] ?? {};
    const mounts = mountsOf(vm?.volumes);
    if (mounts.length > 0 || usesSecret(Object.keys(secretVersions)))
      found.push({ mounts, user: groupUser({ ...replacement, context, mounts }, group) });
  }
  return found.toSorted((left, right) => right.mounts.length - left.mounts.length).map(({ user }) => user);
}

function jobUsesVolume(job: string, [mount = ""]: readonly string[]): BlixardError {
  return new BlixardError("OBJECT_IN_USE", `job ${job} runs with volume ${splitVolume(mount).name}`, {
    hint: `Wait for it: \`blixard job wait ${job}\`. Nothing was changed.`,
  });
}

function limitOf({ timeoutMs = VM_TIMEOUT_MS }: Steps): TimeLimit {
  return startLimit(timeoutMs);
}

async function awaitDetached(steps: Steps): Promise<void> {
  for (const mount of steps.mounts)
    await waitForVolume(steps.context, limitOf(steps), splitVolume(mount).name, "detached");
}

function vmUser(steps: Steps, { id: vm, name, desiredState }: Vm): User {
  const { context, mounts } = steps;
  const vms = context.node.client(VmService);
  return {
    title: `VM ${name}`,
    commands: [
      ...mounts.map((mount) => `blixard volume attach ${mount} ${name}`),
      ...(desiredState === DesiredVmState.STOPPED ? [] : [`blixard vm start ${name}`]),
    ],
    async stop() {
      await waitForVm(context, limitOf(steps), "stopped", requireVm(await vms.stopVm({ vm })));
      if (mounts.length > 0) await vms.updateVm({ vm, removedVolumes: mounts.map((text) => splitVolume(text).name) });
      await awaitDetached(steps);
    },
    async start() {
      if (mounts.length > 0) await vms.updateVm({ vm, spec: { volumes: [...mounts] } });
      if (desiredState === DesiredVmState.STOPPED) return;
      await waitForVm(context, limitOf(steps), "running", requireVm(await vms.startVm({ vm })));
    },
  };
}

function groupUser(steps: Steps, group: Group): User {
  const { context } = steps;
  const groups = context.node.client(GroupService);
  const name = group.metadata?.name ?? "";
  const { count } = assignedOf(group);
  // A group that scales itself has at least one member, so it gives up its limits meanwhile.
  const { min = 0, max = 0, cpuTarget = 0, requestTarget = 0, count: declaredCount } = group.spec ?? {};
  const limits = Object.entries({ min, max, cpuTarget, requestTarget }).filter(([, value]) => value > 0);
  const options = limits.map(([key, value]) => ` --${optionName(key)} ${value}`).join("");
  return {
    title: `group ${name}`,
    commands: [`blixard group update ${name} --count ${count}${options}`],
    async stop() {
      await groups.updateGroup({ name, spec: { count: 0 }, resetFields: limits.map(([key]) => key) });
      await awaitDetached(steps);
    },
    async start() {
      await awaitNewSecrets(steps, name);
      await groups.scaleGroup({ name, count });
      const spec = { min, max, cpuTarget, requestTarget, count: declaredCount };
      const started = await groups.updateGroup({
        name,
        spec,
        resetFields: declaredCount === undefined ? ["count"] : [],
      });
      await followRelease(context, started, { timeout: steps.timeoutMs });
    },
  };
}

/** Otherwise, the first member could start with an earlier value. */
async function awaitNewSecrets(steps: Steps, name: string): Promise<void> {
  const { context, secrets } = steps;
  const read = (secret: string) => context.node.client(SecretService).getSecret({ name: secret });
  const versions = (await Promise.all(secrets.map(read))).map(versionOf);
  await waitFor(context, limitOf(steps), {
    name: `group ${name}`,
    goal: "up to date",
    hint: `\`blixard group get ${name}\` shows its versions.`,
    async *read(call) {
      yield await context.node.client(GroupService).getGroup({ name }, call);
    },
    judge(group) {
      const used = targetOf(group)?.secretVersions ?? {};
      const { triedSecretVersions: tried } = assignedOf(group);
      const old = secrets.find((secret, index) => Object.hasOwn(used, secret) && tried[secret] !== versions[index]);
      const reason = `it lacks the new value of secret ${old}`;
      return old === undefined ? undefined : { state: "waiting", detail: reason, reason };
    },
  });
}
