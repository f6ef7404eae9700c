/** The program that holds all floating addresses of a node. It watches the programs that listen at them by itself. */
import { join } from "node:path";
import * as z from "zod/mini";
import { pause, succeeds, withDeadline } from "#base/waiting.ts";
import { askProgram, SERVING_NAME } from "../programs/questions.ts";
import type { Role, RoleHost } from "../programs/role.ts";
import { askProxyStatus } from "../proxy/proxy-status.ts";
import { createClientList } from "./client-list.ts";
import { type CarrierState, FloatingAddress, type Holder } from "./floating-address.ts";
import type { Carrier, HolderSettings, HolderStatus } from "./holder-protocol.ts";
import { findLan, type Interfaces, readInterfaces } from "./lan.ts";
import { createLeases, RENEWAL_MS } from "./leases.ts";
import { listenForNotices, type Notice } from "./notices.ts";
import { createPacketRules } from "./packet-rules.ts";

const WATCH_INTERVAL_MS = 100;
/** A question can meet a process that is just being replaced, so a second one follows after this time. */
const CONFIRMATION_MS = 30;
const ANSWER_TIMEOUT_MS = 3_000;
/** All addresses use the same list of interfaces for this long. */
const INTERFACES_AGE_MS = 1_000;

export async function startHolder(first: HolderSettings, host: RoleHost): Promise<Role<HolderSettings>> {
  const { clock, tasks } = host;
  const holder = createHolder(first, host);
  const addresses = new Map(first.addresses.map((wanted) => [wanted.address, new FloatingAddress(wanted, holder)]));
  const task = { name: "floating_address", clock, backoff: RENEWAL_MS } as const;

  function apply(settings: HolderSettings): void {
    holder.settings = settings;
    tasks.run(task, () => holder.clients.follow(settings));
    const unwanted = new Map(addresses);
    for (const wanted of settings.addresses) {
      const floating = addresses.getOrInsertComputed(wanted.address, () => new FloatingAddress(wanted, holder));
      tasks.run(task, () => floating.update(wanted));
      floating.start();
      unwanted.delete(wanted.address);
    }
    for (const [address, floating] of unwanted) {
      addresses.delete(address);
      tasks.run(task, () => floating.remove());
    }
  }

  async function watch(carrier: Carrier): Promise<number> {
    const isDead = async (): Promise<boolean> => (await holder.ask(carrier, [])) === "dead";
    // A node that is alone keeps its addresses, so that they answer as soon as the program runs again.
    const isWatched = holder.settings.peers.length > 1 && addresses.values().some((each) => each.dependsOn(carrier));
    if (isWatched && (await isDead()) && (await pause(clock, CONFIRMATION_MS)) && (await isDead())) {
      await Promise.all(addresses.values().map((each) => each.onDeath(carrier)));
    }
    return WATCH_INTERVAL_MS;
  }

  function onNotice(notice: Notice, senderAddress: string): void {
    const { nodeId, peers } = holder.settings;
    if (notice.nodeId === nodeId || !peers.some(({ id }) => id === notice.nodeId)) return;
    tasks.run(task, async () => addresses.get(notice.address)?.onNotice(notice, senderAddress));
  }

  await Promise.allSettled(addresses.values().map((each) => each.adopt()));
  apply(first);
  tasks.run({ ...task, warning: "cannot listen for notices of other nodes" }, () => listenForNotices(onNotice));
  tasks.repeat(task, () => holder.leases.renew().then(() => RENEWAL_MS)).start(RENEWAL_MS);
  for (const carrier of ["proxy", "relay"] as const) tasks.repeat(task, () => watch(carrier)).start();

  const readStatus = (): HolderStatus =>
    Object.fromEntries(addresses.entries().map(([address, { status }]) => [address, status]));
  return {
    apply,
    answer: (question) => (question === "status" ? readStatus() : undefined),
    async remove() {
      await Promise.all(addresses.values().map((each) => each.remove()));
      await holder.clients.follow({ ...holder.settings, addresses: [] });
      // An earlier removal may still wait for its turn.
      await holder.leases.renew();
    },
  };
}

function createHolder(settings: HolderSettings, { clock, tasks }: RoleHost): Holder {
  const { tools, proxyStatusDir, relayDir } = settings;
  let last: { readonly interfaces: Promise<Interfaces>; readonly readMs: number } | undefined;

  async function askRelay(signal: AbortSignal): Promise<CarrierState> {
    return (await succeeds(askProgram(join(relayDir, SERVING_NAME), "ping", z.null(), signal))) ? "serving" : "dead";
  }

  return {
    clock,
    tasks,
    settings,
    leases: createLeases(clock, tools),
    clients: createClientList(settings),
    setRules: createPacketRules(settings),
    async findLan(address) {
      const readMs = clock.monotonicMs();
      if (last === undefined || readMs - last.readMs > INTERFACES_AGE_MS)
        last = { interfaces: readInterfaces(tools), readMs };
      return findLan(address, await last.interfaces);
    },
    ask: (carrier, serviceIds) =>
      withDeadline(clock, ANSWER_TIMEOUT_MS, undefined, (signal) =>
        carrier === "relay" ? askRelay(signal) : askProxyStatus(proxyStatusDir, serviceIds, signal),
      ),
  };
}
