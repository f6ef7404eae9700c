/**
 * Guardians ask the guardians of the servers for their lease, with one UDP packet a second. No daemon takes part.
 * `model/cluster/guest-lease.ts` has the rule, and `lease-packets.ts` the packets. This file has their sockets.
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
import { type NodeLease, WITNESS_INTERVAL_MS, witnessPortOf } from "#model/cluster/guest-lease.ts";
import type { OwnLog } from "./own-log.ts";
import { createWitnessAnswers, type WitnessAnswersOptions } from "./witness-answers.ts";
import { createWitnessQuestions, type WitnessQuestions, type WitnessQuestionsOptions } from "./witness-questions.ts";
import { createWitnessRecord, type WitnessRecord } from "./witness-record.ts";

export interface Witness extends Omit<WitnessRecord, "admit"> {
  /** With `bind`, it answers beside that API from now on. Repeating it tries again after a failure. */
  follow(lease: Pick<NodeLease, "bind" | "witnessKeys" | "witnessedNodes">): void;
  close(): void;
}

export interface WitnessCaller extends Omit<WitnessQuestions, "receive"> {
  close(): void;
}

export function createWitness(options: Omit<WitnessAnswersOptions, "witnessId"> & { readonly log: OwnLog }): Witness {
  const { readUptimeMs, log } = options;
  const answers = createWitnessAnswers({ ...options, witnessId: randomUUID() });
  let current: { readonly address: string; readonly socket: Socket } | undefined;
  /** Undefined: another guardian may have the port, and answer there. */
  let record: WitnessRecord | undefined;
  let failedAddress: string | undefined;

  function answer(socket: Socket, packet: Buffer, { port, address }: RemoteInfo): void {
    const reply = port === 0 ? undefined : record && answers.answer(packet.toString("latin1"), record);
    if (reply !== undefined) socket.send(reply, port, address, () => undefined);
  }

  function close(): void {
    current?.socket.close();
    current = record = undefined;
  }

  function listen(bind: NonNullable<NodeLease["bind"]>): void {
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
  }

  return {
    follow(lease) {
      answers.follow(lease);
      if (lease.bind !== undefined) listen(lease.bind);
    },
    silenceMsOf: (nodeId, refuses) => record?.silenceMsOf(nodeId, refuses) ?? 0,
    isNeeded: () => record?.isNeeded() === true,
    close,
  };
}

interface Destination {
  address?: string;
  isResolving: boolean;
}

export function createWitnessCaller(options: Omit<WitnessQuestionsOptions, "newNonce" | "send">): WitnessCaller {
  const questions = createWitnessQuestions({ ...options, newNonce: randomUUID, send });
  const sockets = new Map<"udp4" | "udp6", Socket>();
  let destinations = new Map<string, Destination>();
  const timer = setInterval(questions.ask, WITNESS_INTERVAL_MS).unref();

  function send(witness: string, packet: string, wasSilent: boolean): void {
    const server = parseServerAddress(witness);
    const destination = destinations.get(witness);
    if (server === undefined || destination === undefined) return;
    if (destination.address === undefined || wasSilent) resolve(server.host, destination);
    if (destination.address === undefined) return;
    const socket = sockets.getOrInsertComputed(isIPv6(destination.address) ? "udp6" : "udp4", open);
    socket.send(packet, witnessPortOf(server.port), destination.address, () => undefined);
  }

  /** The last address stays in use meanwhile, because the name server may be away with the store. */
  function resolve(host: string, destination: Destination): void {
    if (destination.isResolving) return;
    destination.isResolving = true;
    lookup(host, (error, address) => {
      destination.isResolving = false;
      if (error === null) destination.address = address;
    });
  }

  function newDestination(witness: string): Destination {
    const destination = { isResolving: false };
    resolve(parseServerAddress(witness)?.host ?? "", destination);
    return destination;
  }

  function open(type: "udp4" | "udp6"): Socket {
    const socket = createSocket(type, (packet) => questions.receive(packet.toString("latin1")));
    return socket.on("error", () => undefined).unref();
  }

  return {
    follow(lease) {
      questions.follow(lease);
      destinations = new Map(lease.witnesses.map((each) => [each, destinations.get(each) ?? newDestination(each)]));
    },
    ask: questions.ask,
    listSilent: () => questions.listSilent(),
    close() {
      clearInterval(timer);
      for (const socket of sockets.values()) socket.close();
    },
  };
}
