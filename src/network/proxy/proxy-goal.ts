/**
 * What the cluster wants of the proxy. Pure.
 *
 * All text that reaches the configuration, a map or a command passes these schemas, which allow no character with a
 * meaning there. The API refuses such text earlier. The schemas also read the goal that an earlier daemon has left.
 */
import * as z from "zod/mini";
import type {
  EdgeCertificate,
  NetworkMember,
  NetworkRoute,
  NetworkService,
  PrivateNetwork,
  RouteRedirect,
} from "#model/network/network.ts";
import { ANY_ADDRESS } from "#model/vm/vm-network.ts";
import { preferReachable } from "../plan/plan-members.ts";

const word = z.string().check(z.regex(/^[\w-]{1,100}$/));
const port = z.int().check(z.gte(1), z.lte(65_535));
const host = z.string().check(z.maxLength(253), z.regex(/^(\*\.)?[a-z\d][a-z\d.-]*$/));
/** The name appears only in messages. */
const identity = { id: word, project: word, name: z.string() };

const serviceSchema = z.object({
  ...identity,
  networkId: z.string(),
  networkName: z.string(),
  sendsProxyHeader: z.boolean(),
  /** It, or one of its routes, has a floating address. */
  isFloating: z.boolean(),
  /** All its VMs are moving to other nodes, so none may answer for a while. */
  isMoving: z.optional(z.boolean()),
  /** It has no VM now, but one is back when a program has restarted. */
  isHeld: z.optional(z.boolean()),
  listeners: z.array(z.object({ hostAddress: z.ipv4(), hostPort: port, targetPort: port, isFloating: z.boolean() })),
  members: z.array(z.object({ id: word, address: z.ipv4() })),
});

const entranceSchema = z.object({
  ...identity,
  /** The records of requests have it. */
  name: word,
  host,
  aliases: z.optional(z.readonly(z.array(host))),
  path: z.string().check(z.maxLength(2_048), z.regex(/^\/(?:[\w.~/-]|%[\dA-F]{2})*$/)),
  certificateId: z.optional(word),
  trustedProxies: z.optional(z.readonly(z.array(z.cidrv4()))),
});

const redirectSchema = z.extend(entranceSchema, {
  url: z.string().check(z.maxLength(2_048), z.regex(/^https?:\/\/[\w.:~/%-]+$/)),
});

const routeSchema = z.extend(entranceSchema, {
  networkId: z.string(),
  serviceId: word,
  targetPort: port,
  protocol: z.enum(["http1", "http2"]),
  stripsPrefix: z.optional(z.boolean()),
  isSticky: z.optional(z.boolean()),
  floatingAddress: z.optional(z.ipv4()),
  timeoutMs: z.int().check(z.gte(1), z.lt(2 ** 31)),
  samplingRatio: z.number().check(z.gte(0), z.lte(1)),
});

const certificateSchema = z.object({
  ...identity,
  /** The chain and the key. */
  pem: z.optional(z.string()),
  pendingHosts: z.optional(z.readonly(z.array(host))),
  challenge: z.optional(z.object({ hosts: z.array(host), thumbprint: word })),
});

export const goalSchema = z.object({
  services: z.array(serviceSchema),
  routes: z.array(routeSchema),
  redirects: z.prefault(z.array(redirectSchema), []),
  certificates: z.array(certificateSchema),
});

export type ProxyGoal = z.output<typeof goalSchema>;
export type ProxyService = z.output<typeof serviceSchema>;
export type ProxyEntrance = z.output<typeof entranceSchema>;
export type ProxyRedirect = z.output<typeof redirectSchema>;
export type ProxyRoute = z.output<typeof routeSchema>;
export type ProxyCertificate = z.output<typeof certificateSchema>;

export interface ProxyProblem {
  /** The networks that it concerns. */
  readonly networkIds: readonly string[];
  readonly text: string;
}

export interface ProxyObjects {
  readonly networks: Iterable<{
    readonly network: PrivateNetwork;
    readonly members: ReadonlyMap<string, NetworkMember>;
    readonly services: ReadonlyMap<string, NetworkService>;
    readonly routes: ReadonlyMap<string, NetworkRoute>;
    readonly blockedNodeIds?: ReadonlySet<string> | undefined;
  }>;
  readonly redirects?: Iterable<RouteRedirect>;
  readonly certificates: Iterable<EdgeCertificate>;
}

/** An object that the proxy cannot use is left out, and does not affect the others. */
export function planGoal(objects: ProxyObjects): { goal: ProxyGoal; problems: readonly ProxyProblem[] } {
  const goal: ProxyGoal = { services: [], routes: [], redirects: [], certificates: [] };
  const problems: ProxyProblem[] = [];

  function accept<Value>(schema: z.ZodMiniType<Value>, value: Value, title: string, ...networkIds: string[]): Value[] {
    const result = schema.safeParse(value);
    if (result.success) return [result.data];
    const field = String(result.error.issues[0]?.path[0]);
    problems.push({ networkIds, text: `The proxy ignores ${title}, because it cannot use its ${field}. Change that.` });
    return [];
  }

  for (const { network, members, services, routes, blockedNodeIds } of objects.networks) {
    const accepted = [...routes.values()].flatMap((route) =>
      accept(routeSchema, route, `route ${route.name}`, network.id),
    );
    goal.routes.push(...accepted);
    const routesByService = Map.groupBy(accepted, ({ serviceId }) => serviceId);
    for (const service of services.values()) {
      const [listeners, itsRoutes = []] = [listenersOf(service), routesByService.get(service.id)];
      if (listeners.length + itsRoutes.length === 0) continue;
      const ready = members.values().filter(({ serviceIds }) => serviceIds.includes(service.id));
      // HAProxy notices a dead node only when it connects, and would go on using the connections that it has.
      const reachable = [...preferReachable(ready, blockedNodeIds)];
      const isAwaited = ({ awaitingServiceIds }: NetworkMember) => awaitingServiceIds?.includes(service.id) === true;
      const used = {
        ...service,
        project: network.project,
        networkName: network.name,
        isFloating: [service, ...itsRoutes].some(({ floatingAddress }) => floatingAddress !== undefined),
        listeners,
        isMoving: reachable.length > 0 && reachable.every(({ nextNodeId }) => nextNodeId !== undefined),
        ...(reachable.length === 0 && members.values().some(isAwaited) && { isHeld: true }),
        members: reachable,
      };
      goal.services.push(...accept(serviceSchema, used, `service ${service.name}`, network.id));
    }
  }
  for (const redirect of objects.redirects ?? [])
    goal.redirects.push(...accept(redirectSchema, redirect, `route ${redirect.name}`));
  for (const { issued, hosts, challengeThumbprint: thumbprint, ...rest } of objects.certificates) {
    const pem = issued && `${blocksOf(issued.chainPem, /^CERTIFICATE$/)}${blocksOf(issued.keyPem, /PRIVATE KEY$/)}`;
    const challenge = thumbprint === undefined ? undefined : { hosts: [...hosts], thumbprint };
    goal.certificates.push(...accept(certificateSchema, { ...rest, pem, challenge }, `certificate ${rest.name}`));
  }
  return { goal, problems };
}

function listenersOf({ ports, floatingAddress }: NetworkService): ProxyService["listeners"] {
  return ports.flatMap(({ protocol, published, targetPort, port: ownPort }) => {
    if (protocol !== "tcp") return [];
    const addresses =
      published?.hostAddress === ANY_ADDRESS ? [ANY_ADDRESS] : [published?.hostAddress, floatingAddress];
    const hostPort = published?.hostPort ?? ownPort;
    return [...new Set(addresses)]
      .filter((hostAddress) => hostAddress !== undefined)
      .map((hostAddress) => ({ hostAddress, hostPort, targetPort, isFloating: hostAddress === floatingAddress }));
  });
}

/** Writes the wanted blocks of a PEM text again. An empty line would end the payload of a command, and begin another. */
function blocksOf(pem: string, wanted: RegExp): string {
  const blocks = [...pem.matchAll(/-----BEGIN ([A-Z ]{1,30})-----([A-Za-z\d+/=\s]+)-----END \1-----/g)];
  return blocks
    .filter(([, label = ""]) => wanted.test(label))
    .map(([, label, body = ""]) => {
      const lines = body.replaceAll(/\s/g, "").replaceAll(/.{1,64}/g, "$&\n");
      return `-----BEGIN ${label}-----\n${lines}-----END ${label}-----\n`;
    })
    .join("");
}
