/** What projects, users and strangers share, and how much one of them can take. Each share names its test. */
import { MAXIMUM_CONCURRENT_LAUNCHES } from "#agent/agent.ts";
import { MAXIMUM_TRANSFERS } from "#agent/backup/node-backups.ts";
import { CONCURRENT_SEARCHES, WORK_BYTES } from "#agent/log/search-logs.ts";
import { defaultApiLimits as api } from "#api/api-server.ts";
import { denialLimits } from "#api/call/audit.ts";
import { STRANGERS_PART } from "#api/call/call-shares.ts";
import { guestTrafficLimits } from "#api/call/guest-traffic.ts";
import { NODE_PART, STRANGERS_CONNECTIONS } from "#api/transport/http-connections.ts";
import { RESETS_PER_SECOND } from "#api/transport/http-front.ts";
import { MAXIMUM_OPENERS } from "#backup/folder-access.ts";
import { MAXIMUM_SHORT_CALLS } from "#backup/worker-archive.ts";
import { DEFAULT_ORDERS_PER_HOUR } from "#config/acme-keys.ts";
import { proxyDefaults } from "#config/schema.ts";
import { activeLimits } from "#control/apply/run/plan-admission.ts";
import { jobLimits } from "#control/backup/plan-jobs.ts";
import { MAXIMUM_RUNNING_ORDERS } from "#control/certificate/plan-orders.ts";
import { MAXIMUM_OPERATION_BYTES } from "#control/loop/operation-reconciler.ts";
import { httpServerRequestDuration } from "#gen/telemetry/metrics.ts";
import { DEFAULT_MAXIMUM_IMPORTS } from "#image/image-store.ts";
import { secretLimits } from "#kinds/declared/secret/secret.ts";
import { keptLogLimits } from "#model/log/kept-logs.ts";
import { notifierLimits } from "#model/notifier.ts";
import { defaultQuotas } from "#model/quota.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import { traceRuleLimits } from "#model/telemetry/trace-rule.ts";
import { dnsLimits } from "#network/plan/plan-gateway.ts";
import { shareOf } from "#network/proxy/plan-configuration.ts";
import { planReplacedLimits } from "#network/proxy/plan-replacement.ts";
import { samplingLimit } from "#network/proxy/plan-telemetry.ts";
import { histogramLimits } from "#network/traffic/tally.ts";
import { MAXIMUM_FLOWS } from "#network/udp/relay.ts";
import { readerMemoryBytes } from "#reader/program/node-reader.ts";
import { cpuShare } from "#reader/program/pace.ts";
import { nodeShareLimits } from "#store/writes/node-share.ts";
import { writeLimits } from "#store/writes/write-rates.ts";
import { callSeriesLimits } from "#telemetry/guest/calls/call-inlets.ts";
import { MAXIMUM_CALL_SERIES_OF_VM } from "#telemetry/guest/calls/call-series.ts";
import { metricsServerLimits as page } from "#telemetry/http/metrics-server.ts";
import { type Cell, defaultOf, figures, type Figures, setting, shareOfSlots, size, type Table } from "./figures.ts";

const CALLS = "api.max_concurrent_calls";
const LARGEST_GIVES_WAY = "the one that has most gives way";

/** @param path below the repository, without `.test.ts` */
function test(path: string): Figures {
  return { text: `[${path.slice(path.lastIndexOf("/") + 1)}](../../${path}.test.ts)` };
}

const integration = (name: string): Figures => test(`test/integration/${name}`);
const slots = (total: number): readonly Cell[] => [total, shareOfSlots(total)];

/** Returns the cells for one project and for strangers. */
function sharesOfCalls(total: number): readonly Cell[] {
  const ofStrangers = Math.floor(total * STRANGERS_PART);
  return [
    figures`${shareOfSlots(total, (user) => ["project", `${user}`])}, and ${shareOfSlots(total)} for one user`,
    figures`${ofStrangers} of their own, ${shareOfSlots(ofStrangers)} for one address`,
  ];
}

const oldProxies = planReplacedLimits(0);

export const sharedLimits: readonly Table[] = [
  {
    title: "Shared on each node",
    introduction:
      "[Two rules](../explanation/security.md#shared-resources) divide these. Strangers are callers without credentials.",
    columns: ["resource", "in all", "one project", "strangers", "test"],
    rows: [
      [
        "API connections",
        api.maximumConnections,
        "the user that has most gives one up",
        figures`at least ${api.maximumConnections * STRANGERS_CONNECTIONS} together; the address that has most gives one up`,
        integration("shared-calls"),
      ],
      [
        "connections of other nodes",
        api.maximumNodeConnections,
        figures`none; ${api.maximumNodeConnections * NODE_PART} for one node, and half of the tunnels`,
        "none",
        figures`${integration("stolen-agent")}, ${integration("node-tunnels")}`,
      ],
      ["API calls", setting(CALLS), ...sharesOfCalls(defaultOf(CALLS)), integration("shared-calls")],
      [
        "streams and watches",
        api.maximumStreamingCalls,
        ...sharesOfCalls(api.maximumStreamingCalls),
        integration("shared-calls"),
      ],
      [
        "cancelled calls",
        "–",
        figures`${RESETS_PER_SECOND} a second for each user`,
        "the same together",
        integration("shared-calls"),
      ],
      [
        "audit records of denied calls",
        "–",
        figures`${denialLimits.burst} at once, then ${denialLimits.perSecond} a second for each user`,
        "the same together",
        integration("shared-calls"),
      ],
      [
        "output and input of commands, files, SSH, consoles and logs",
        "no limit while nobody else needs the node",
        figures`then ${size(guestTrafficLimits.projectBytesPerSecond)} a second. A call below ${size(guestTrafficLimits.callBytesPerSecond)} a second never waits`,
        "none",
        test("src/api/call/guest-traffic"),
      ],
      [
        "logs of deleted VMs",
        figures`${size(keptLogLimits.bytes)} and ${keptLogLimits.count} VMs`,
        LARGEST_GIVES_WAY,
        "none",
        test("src/agent/log/search-logs.prop"),
      ],
      [
        figures`searches in logs, of about ${size(WORK_BYTES)} each`,
        ...slots(CONCURRENT_SEARCHES),
        "none",
        test("src/agent/log/search-logs.prop"),
      ],
      [
        "spans that wait for the decision to export them",
        figures`${telemetryDefaults.recorder.maximumSpans} spans, ${size(telemetryDefaults.recorder.maximumBytes)}`,
        LARGEST_GIVES_WAY,
        "one holder together",
        test("src/telemetry/recorder/recorder"),
      ],
      [
        "the history of traces, charts and calls",
        setting("history.limit", size),
        LARGEST_GIVES_WAY,
        "their calls, like a project",
        test("src/history/limits"),
      ],
      [
        "connections to the metrics page",
        page.maximumConnections,
        "–",
        figures`${page.maximumConnectionsPerClient} for one address; the one that has most gives one up`,
        test("src/telemetry/http/scrape"),
      ],
      [
        "[requests and connections in the proxy](../explanation/proxy.md#floods)",
        setting("network.proxy_max_connections"),
        figures`${shareOf(proxyDefaults)}, and ${setting("network.proxy_max_request_rate")} a second for a port of a service`,
        figures`${shareOf(proxyDefaults)} connections for one address, once a port is busy`,
        integration("proxy-changes"),
      ],
      [
        "[old processes of the proxy](../explanation/proxy.md#changes)",
        figures`${oldProxies.total}, and fewer in a large cluster`,
        oldProxies.perProject,
        "none",
        integration("proxy-changes"),
      ],
      [
        "spans and histograms of the edge",
        figures`${httpServerRequestDuration.seriesLimit ?? 0} histograms`,
        figures`${samplingLimit.requests} sampled requests in ${samplingLimit.seconds} s; ${histogramLimits.project} histograms with method and status, and ${histogramLimits.tally} for one VM`,
        "none",
        integration("edge-traffic"),
      ],
      [
        "processor time of the [reader of calls](../explanation/calls.md#limits)",
        "one core",
        figures`${cpuShare.msPerSecond} ms in each second`,
        "count for the project that they call",
        test("src/reader/program/node-reader"),
      ],
      [
        "memory for the connections whose calls are read",
        size(readerMemoryBytes.connections),
        "half of what the others leave",
        "count for the project that they call",
        test("src/reader/program/node-reader"),
      ],
      [
        "exported histograms of calls",
        callSeriesLimits.ofNode,
        figures`${callSeriesLimits.ofProject}, and ${MAXIMUM_CALL_SERIES_OF_VM} for one VM`,
        "count for the project that they call",
        test("src/telemetry/guest/calls/call-inlet"),
      ],
      [
        "clients of published UDP ports",
        MAXIMUM_FLOWS,
        LARGEST_GIVES_WAY,
        "count for the project of the port",
        test("src/network/udp/flow-table"),
      ],
      ["imports and new templates", ...slots(DEFAULT_MAXIMUM_IMPORTS), "none", integration("shared-storage")],
      ["launches of guests", ...slots(MAXIMUM_CONCURRENT_LAUNCHES), "none", test("src/agent/agent")],
      ["backups", ...slots(jobLimits.backupsOnNode), "none", test("src/control/backup/plan-jobs")],
      ["transfers of restores", ...slots(MAXIMUM_TRANSFERS), "none", test("src/agent/backup/node-backups")],
      ["processes that open the folder of a target", ...slots(MAXIMUM_OPENERS), "none", integration("backup-faults")],
      ["workers that read or check targets", ...slots(MAXIMUM_SHORT_CALLS), "none", integration("backup-faults")],
    ],
  },
  {
    title: "Shared in the cluster",
    introduction:
      "Quotas never refuse a stop, a deletion, a failover or the backup of a policy. Snapshots that different servers take at the same moment can exceed `--max-kept`, by one for each further server.",
    columns: ["resource", "in all", "one project", "test"],
    rows: [
      [
        "VMs, vCPUs, memory, disk space",
        "what the nodes have",
        "its quotas; no limit without them",
        integration("projects"),
      ],
      [
        "[notifiers](../how-to/notifiers.md)",
        "–",
        figures`${notifierLimits.inProject}, each with ${notifierLimits.openProblems} reported problems and ${notifierLimits.waitingNotices} waiting messages. Beyond these, the cluster has a reserve, and each project one of ${notifierLimits.reservedOfProject} failures and as many warnings. Other problems follow when there is room`,
        integration("notifiers"),
      ],
      [
        "disk space during an import",
        "–",
        "what its quota leaves, for each step of each import",
        integration("container-layers"),
      ],
      [
        "snapshots, the trash, memory of suspended guests",
        "–",
        "`--max-kept`, by default as much as `--max-disk`",
        integration("shared-storage"),
      ],
      ["size of backups", "–", "`--max-backups`; no limit without it", integration("shared-storage")],
      ["values of secrets", "–", size(secretLimits.bytesOfProject), integration("secrets")],
      [
        "objects and images",
        "–",
        figures`${defaultQuotas.objectCount} (\`--max-objects\`)`,
        integration("shared-storage"),
      ],
      [
        "records of VMs, objects, images, the trash, backups and their jobs",
        "the store's size",
        figures`${size(defaultQuotas.recordBytes)} (\`--max-records\`)`,
        integration("shared-storage"),
      ],
      [
        "large writes, which the store keeps as history",
        "–",
        figures`${size(writeLimits.burstBytes)} at once, then ${size(writeLimits.bytesPerSecond)} a second on each server`,
        test("src/store/writes/quota-gate"),
      ],
      [
        "what one node writes",
        "–",
        figures`none; a node has ${nodeShareLimits.orphans} orphans with ${size(nodeShareLimits.orphanBytes)} together, ${size(nodeShareLimits.recordBytes)} for each other record, and the rate above`,
        integration("stolen-agent"),
      ],
      [
        "operation IDs",
        size(MAXIMUM_OPERATION_BYTES),
        "the one that has most loses its oldest",
        test("src/control/loop/operation-reconciler"),
      ],
      ["trace rules", ...slots(traceRuleLimits.rules), integration("shared-storage")],
      ["running backups", ...slots(jobLimits.backups), test("src/control/backup/plan-jobs")],
      ["running restores", ...slots(jobLimits.restores), test("src/control/backup/plan-jobs")],
      ["running scrubs of backup targets", ...slots(jobLimits.scrubs), test("src/control/backup/plan-jobs")],
      ["running tests of backups", ...slots(jobLimits.tests), test("src/control/backup/plan-jobs")],
      [
        "running checks, prunes and deletions of backups",
        ...slots(jobLimits.upkeep),
        test("src/control/backup/plan-jobs"),
      ],
      ["running orders of certificates", MAXIMUM_RUNNING_ORDERS, "one", test("test/simulation/scenarios/certificates")],
      [
        "orders of certificates, without regular renewals",
        "the authority's limits",
        figures`${DEFAULT_ORDERS_PER_HOUR} in an hour; a new leader begins a new count`,
        test("test/simulation/scenarios/certificates"),
      ],
      [
        "applies in progress",
        "–",
        figures`${activeLimits.applies}, with ${size(activeLimits.bytes)} of declarations`,
        test("src/control/apply/run/plan-admission"),
      ],
    ],
  },
  {
    title: "Without a share",
    introduction: "One project, or anybody who reaches the port, can take all of these.",
    columns: ["resource", "what bounds it", "what to do"],
    rows: [
      [
        "the store's port for its peers, and the ports of disk copies",
        "nothing bounds connections before their handshake",
        "Let only nodes reach these ports.",
      ],
      [
        "scrapes of the metrics page",
        figures`${page.maximumScrapes} at a time, ${page.maximumScrapesPerClient} for one address`,
        "Require credentials.",
      ],
      ["ports and addresses of hosts", "the right `host-ports`", "Give it only to users that you trust."],
      [
        "the processes of private networks",
        "a node runs them only for the networks that it needs",
        "Set `--max-vms` and `--max-objects`.",
      ],
      [
        "the DNS forwarder of a node",
        figures`of its ${dnsLimits.openQueriesOfNode} open queries and ${dnsLimits.connectionsOfNode} connections, a network gets ${dnsLimits.openQueriesOfNetwork} and ${dnsLimits.connectionsOfNetwork}, with ${{ text: dnsLimits.packetsOfNetwork }}. A VM with its own egress has the limits of a guest. A connection that its guest has reset keeps its place until the host's name server has answered`,
        "Set `--max-vms`.",
      ],
      [
        "sockets and source ports of guests with egress",
        "the limit on open files of each QEMU, or of each network's program",
        "Set `--max-vms`.",
      ],
      [
        "the network and the disks during migrations, exports and copies of volumes",
        "one migration for each VM; an export is a stream",
        "Set `--max-vms` and `--max-disk`.",
      ],
      [
        "backups that policies write, and their records",
        "only the policy's retention; they count, but are never refused",
        "Watch the alert `BlixardProjectQuotaNearlyFull`.",
      ],
      ["snapshots inside disks in the trash", "their time there; only the disks count", "Leave room on the nodes."],
      [
        "small writes, such as renewals of a login, and processor time for short calls",
        "only the number of calls at a time",
        "Revoke the user.",
      ],
      [
        "records of deleted images",
        "they are tiny, and expire after some months",
        "Watch the alert `BlixardStoreNearLimit`.",
      ],
      [
        "audit records of accepted calls, exported spans and logs",
        "the size of their queues; drops are counted",
        "Alert on dropped telemetry.",
      ],
      ["other log lines", "repetitions of a message are counted instead of written", "Nothing."],
      [
        "the node's own metric series",
        "`observability.metrics.cardinality_limit`; the rest is merged into one series",
        "Set `--max-vms`.",
      ],
    ],
  },
];
