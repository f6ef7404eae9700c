/**
 * Guardians ask the guardians of the servers for their lease, with one UDP packet a second. No daemon takes part.
 * `model/cluster/guest-lease.ts` has the rule.
 *
 *   "lease? NODE NONCE" ──► the witness records the time ──► "lease! NONCE"
 *
 * An answer must repeat a random nonce, so only somebody who reads the question can forge it. A forged question can
 * only keep the guests of a lost node from starting elsewhere.
 *
 * The answer of a server's kernel would need no port of our own. But nobody records it, a firewall's refusal looks the
 * same, and a filter may pass it in one direction only. So the leader could not know when a lease has ended. A node
 * needs all its witnesses, not a majority, because one server can then decide alone.
 */
import { randomUUID } from "node:crypto";
import { createSocket, type RemoteInfo, type Socket } from "node:dgram";
import { lookup } from "node:dns";
import { isIPv6 } from "node:net";
import { formatSocketAddress, parseServerAddress } from "#base/url-parts.ts";
import { type NodeLease, WITNESS_INTERVAL_MS, WITNESS_SILENCE_MS, witnessPortOf } from "#model/cluster/guest-lease.ts";
import type { Fence } from "./fence.ts";
import type { OwnLog } from "./own-log.ts";
import { createWitnessRecord, type WitnessRecord } from "./witness-record.ts";

export interface Witness extends Omit<WitnessRecord, "admit"> {
  /** Answers beside the API with this address from now on. Repeating it tries again after a failure. */
  listen(bind: NonNullable<NodeLease["bind"]>): void;
  close(): void;
}

export interface WitnessCaller {
  follow(lease: Pick<NodeLease, "nodeId" | "witnesses">): void;
  /** Asks now, and not only in its next round. */
  ask(): void;
  /** Returns the witnesses that have left their questions unanswered for as long as a lease lasts. */
  listSilent(): readonly string[];
  close(): void;
}

interface Options {
  readonly readUptimeMs: () => number;
  readonly log: OwnLog;
}

const QUESTION = /^lease\? ([\w.-]{1,253}) ([\w-]{36})$/;
const ANSWER = /^lease! ([\w-]{36})$/;

export function createWitness({ readUptimeMs, log }: Options): Witness {
  let current: { readonly address: string; readonly socket: Socket } | undefined;
  /** Undefined: another guardian may have the port, and answer there. */
  let record: WitnessRecord | undefined;
  let failedAddress: string | undefined;

  function answer(socket: Socket, packet: Buffer, { port, address }: RemoteInfo): void {
    const [, nodeId, nonce] = QUESTION.exec(packet.toString("latin1")) ?? [];
    if (nodeId !== undefined && port !== 0 && record?.admit(nodeId) === true)
      socket.send(`lease! ${nonce}`, port, address, () => undefined);
  }

  function close(): void {
    current?.socket.close();
    current = record = undefined;
  }

  return {
    listen(bind) {
      const port = witnessPortOf(bind.port);
      const address = formatSocketAddress({ ...bind, port });
      if (current?.address === address) return;
      close();
      const socket = createSocket(isIPv6(bind.host) ? "udp6" : "udp4").unref();
      current = { address, socket };
      socket.on("message", (packet, sender) => answer(socket, packet, sender));
      socket.on("error", (error) => {
        if (failedAddress !== address) log("cannot answer other guardians", { address }, error);
        failedAddress = address;
        if (current?.socket === socket) close();
      });
      socket.bind(port, bind.host, () => (record = createWitnessRecord(readUptimeMs)));
    },
    silenceMsOf: (nodeId, refuses) => record?.silenceMsOf(nodeId, refuses) ?? 0,
    isNeeded: () => record?.isNeeded() === true,
    close,
  };
}

interface Target {
  address?: string;
  isResolving: boolean;
  unansweredSinceMs?: number | undefined;
}

/** @param options.isWanted says whether a guest depends on the lease */
export function createWitnessCaller(
  options: Pick<Options, "readUptimeMs"> & {
    readonly fence: Pick<Fence, "confirm" | "hasEnded">;
    readonly isWanted: () => boolean;
  },
): WitnessCaller {
  const { readUptimeMs, fence } = options;
  const sockets = new Map<"udp4" | "udp6", Socket>();
  const questions = new Map<string, { readonly witness: string; readonly askedMs: number }>();
  let targets = new Map<string, Target>();
  let ownId = "";
  const timer = setInterval(askAll, WITNESS_INTERVAL_MS).unref();

  function askAll(): void {
    if (targets.size === 0) return;
    const nowMs = readUptimeMs();
    for (const [nonce, { askedMs }] of questions) if (nowMs - askedMs > WITNESS_SILENCE_MS) questions.delete(nonce);
    // No answer renews a lease that has ended, and a question would only keep the guests from starting elsewhere.
    const isWanted = options.isWanted() && !fence.hasEnded();
    for (const [witness, target] of targets) {
      if (isWanted) ask(witness, target, nowMs);
      else target.unansweredSinceMs = undefined;
    }
  }

  function ask(witness: string, target: Target, askedMs: number): void {
    const server = parseServerAddress(witness);
    if (server === undefined) return;
    if (target.address === undefined || target.unansweredSinceMs !== undefined) resolve(server.host, target);
    target.unansweredSinceMs ??= askedMs;
    if (target.address === undefined) return;
    const nonce = randomUUID();
    questions.set(nonce, { witness, askedMs });
    const socket = sockets.getOrInsertComputed(isIPv6(target.address) ? "udp6" : "udp4", open);
    socket.send(`lease? ${ownId} ${nonce}`, witnessPortOf(server.port), target.address, () => undefined);
  }

  /** The last address stays in use meanwhile, because the name server may be away with the store. */
  function resolve(host: string, target: Target): void {
    if (target.isResolving) return;
    target.isResolving = true;
    lookup(host, (error, address) => {
      target.isResolving = false;
      if (error === null) target.address = address;
    });
  }

  function newTarget(witness: string): Target {
    const target = { isResolving: false };
    resolve(parseServerAddress(witness)?.host ?? "", target);
    return target;
  }

  function open(type: "udp4" | "udp6"): Socket {
    const socket = createSocket(type, (packet) => {
      const question = questions.get(ANSWER.exec(packet.toString("latin1"))?.[1] ?? "");
      const target = targets.get(question?.witness ?? "");
      if (question === undefined || target === undefined) return;
      target.unansweredSinceMs = undefined;
      fence.confirm(question.witness, question.askedMs);
    });
    return socket.on("error", () => undefined).unref();
  }

  return {
    follow({ nodeId, witnesses }) {
      ownId = nodeId;
      targets = new Map(witnesses.map((each) => [each, targets.get(each) ?? newTarget(each)]));
    },
    ask: askAll,
    listSilent() {
      const nowMs = readUptimeMs();
      const isSilent = ({ unansweredSinceMs = nowMs }: Target): boolean =>
        nowMs - unansweredSinceMs >= WITNESS_SILENCE_MS;
      return [...targets].flatMap(([witness, target]) => (isSilent(target) ? [witness] : []));
    },
    close() {
      clearInterval(timer);
      for (const socket of sockets.values()) socket.close();
    },
  };
}
