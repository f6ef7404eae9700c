/**
 * DNS and DHCP for the guests of one network. The kernel limits the packets of each guest before they arrive here. This
 * file limits what a guest can keep open: connections, and queries that wait for the upstream server.
 */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import type { Clock } from "#base/clock.ts";
import { createShares } from "#base/shares.ts";
import type { Tasks } from "#base/tasks.ts";
import { succeeds } from "#base/waiting.ts";
import { gatewayOf } from "#model/address-range.ts";
import { answerDhcp, type DhcpResult } from "./dhcp-message.ts";
import {
  isAuthoritative,
  isFinalAnswer,
  readDnsQuery,
  responseCodes,
  ROOT_QUESTION,
  writeDnsAnswer,
  writeDnsQuery,
} from "./dns-message.ts";
import { askWithinTime, type Exchange, exchangeOverUdp, send, serveDns } from "./dns-transport.ts";
import type { Zone } from "./zone.ts";

export const dnsResults = ["answered", "unknown", "forwarded", "failed", "limited", "malformed"] as const;
export const dhcpResults = ["answered", "refused", "ignored", "unknown", "malformed"] as const;

export interface NameServerOptions {
  readonly zone: Zone;
  readonly clock: Clock;
  readonly tasks: Tasks;
  onDns(result: (typeof dnsResults)[number]): void;
  onDhcp(result: DhcpResult["kind"]): void;
}

export interface NameServer {
  /** Tests the way that the queries of guests take. A network without egress has nothing to test. */
  resolvesOutside(): Promise<boolean>;
  close(): void;
}

const ports = { dhcpServer: 67, dhcpClient: 68 };
const FORWARDS_PER_GUEST = 128;
const CONNECTIONS_PER_GUEST = 16;
/** The node's forwarder takes no more from one network, and could not tell its guests apart. */
const MAXIMUM_FORWARDS = 512;
const MAXIMUM_CONNECTIONS = 1_024;

/** @throws errors of the sockets */
export async function startNameServer({ zone, clock, tasks, onDns, onDhcp }: NameServerOptions): Promise<NameServer> {
  const forwards = createShares(MAXIMUM_FORWARDS, FORWARDS_PER_GUEST);
  /** The last question that a name server of the host has answered. Some refuse all names but those of their site. */
  let answered = ROOT_QUESTION;
  let test: Promise<boolean> | undefined;

  /** Undefined: the guest gets no answer. */
  async function answerDns(message: Buffer, guest: string, exchange: Exchange): Promise<Buffer | undefined> {
    const query = readDnsQuery(message);
    if (query === undefined) {
      onDns("malformed");
      return undefined;
    }
    const resolution = zone.resolve(query);
    if (resolution.kind === "found") {
      onDns("answered");
      return writeDnsAnswer(query, responseCodes.noError, resolution.record);
    }
    if (resolution.kind === "unknown") {
      onDns("unknown");
      return writeDnsAnswer(query, responseCodes.noSuchName);
    }
    using share = forwards.take(guest);
    if (share === undefined) {
      onDns("limited");
      return undefined;
    }
    const answer = await askWithinTime(clock, (signal) => exchange(message, resolution.upstream, signal));
    const isFinal = answer !== undefined && isFinalAnswer(answer);
    if (isFinal && !isAuthoritative(answer)) answered = query;
    onDns(isFinal ? "forwarded" : "failed");
    return answer ?? writeDnsAnswer(query, responseCodes.serverFailure);
  }

  async function testUpstream(): Promise<boolean> {
    const { upstream, searchDomains = [] } = zone.settings;
    if (upstream === undefined) return true;
    const questions = new Set([ROOT_QUESTION, answered, ...searchDomains.map((name) => ({ ...ROOT_QUESTION, name }))]);
    const tests = [...questions].map(async (question) => {
      const answer = await askWithinTime(clock, (signal) => exchangeOverUdp(writeDnsQuery(question), upstream, signal));
      if (answer === undefined || !isFinalAnswer(answer)) throw new Error("the name does not resolve");
      if (question.type !== ROOT_QUESTION.type && isAuthoritative(answer)) throw new Error("it is now in /etc/hosts");
    });
    return succeeds(Promise.any(tests));
  }

  const closeDns = await serveDns({
    at: gatewayOf(zone.settings.range),
    connections: createShares(MAXIMUM_CONNECTIONS, CONNECTIONS_PER_GUEST),
    tasks,
    answer: answerDns,
    onLimited: () => onDns("limited"),
  });
  const dhcp = createSocket("udp4", (message) => {
    const result = answerDhcp(message, zone);
    onDhcp(result.kind);
    if ("reply" in result) send(dhcp, result.reply, ports.dhcpClient, result.address);
  });
  await once(dhcp.bind(ports.dhcpServer), "listening");
  dhcp.on("error", () => {});
  return {
    resolvesOutside: () => (test ??= testUpstream().finally(() => (test = undefined))),
    close() {
      closeDns();
      dhcp.close();
    },
  };
}
