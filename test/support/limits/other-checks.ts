/** The limits that refuse no request of a user: those of nodes and traffic, and how much is remembered. */
import type { Checks } from "./boundary.ts";

/** These say how much is kept, shown or done at a time. */
const REFUSES_NOTHING = { untested: "It refuses no input. No test has both sides of the figure." };
const NEEDS_TRAFFIC = { untested: "The kernel enforces it, and a test at the figure itself needs that much traffic." };
const OF_SCHEDULER = {
  untested:
    "A VM beyond it is accepted, and waits. The scheduler's tests exceed smaller nodes, but not these defaults.",
};

export const otherChecks: Checks = {
  "VMs on a node": [OF_SCHEDULER],
  "vCPUs of all its VMs, for each CPU": [OF_SCHEDULER],
  "memory of all its VMs": [OF_SCHEDULER],
  "disks and images on a node": [OF_SCHEDULER],
  "nodes, if a dead one is to be noticed before its lease ends": [REFUSES_NOTHING],
  "VMs that a drain moves at a time": [REFUSES_NOTHING],
  "processes and threads of a program in the jail": [
    { untested: "The kernel enforces it. The test of the jail shows that the limit is set, without reaching it." },
  ],
  "memory of a template": [{ untested: "It needs a guest with that much memory." }],
  "time of a deleted item in the trash": [REFUSES_NOTHING],
  "older disks of a VM": [
    { file: "src/disks/rules/disk-set", title: "of many older sets, the first four and the last four stay" },
  ],
  "listed backups of a target": [
    { file: "test/integration/shared-storage", title: "a target with more than 50,000 backups lists the newest" },
  ],
  "unfinished backup jobs of a project's users": [{ untested: "Each job needs a VM with disks on a node." }],
  "volumes of one `volume fill`": [{ untested: "Each volume needs a backup." }],
  "VMs and groups that it stops": [{ untested: "Each volume needs a backup, and its users must run." }],
  "an apply's wait for something without a deadline": [REFUSES_NOTHING],
  "listed applies of a project": [REFUSES_NOTHING],
  "the names of a stack's services, and of their objects and mounts": [
    {
      file: "test/integration/stack-services",
      title: "a record holds the most services with long names, and is refused beyond its size",
    },
  ],
  "history of a group": [REFUSES_NOTHING],
  "members of each version that a release compares": [REFUSES_NOTHING],
  "runs that a job remembers": [REFUSES_NOTHING],
  "VMs of a service to which one node sends the connections of guests": [REFUSES_NOTHING],
  "connections of a guest": [NEEDS_TRAFFIC],
  "its connections to the outside": [NEEDS_TRAFFIC],
  "its use of DNS and DHCP": [NEEDS_TRAFFIC],
  "what guests get of their host's resolver": [
    { file: "src/network/names/host-resolver", title: "the host's resolver has its first three servers" },
    { untested: "The search domains and the names of /etc/hosts refuse no input." },
  ],
  "headers of a request or an answer": [
    { file: "test/integration/proxy-bodies", title: "pass up to their limit, in both directions" },
    { file: "test/integration/proxy-bodies", title: "beyond it are refused, and the status 502 names the limit" },
  ],
  "a client's pause within a request": [{ untested: "The proxy has a real clock, so its tests use a shorter time." }],
  "a call without a deadline": [{ untested: "The tests of the API use shorter times." }],
  "time for which an operation ID is known": [
    { file: "src/control/loop/operation-reconciler", title: "an operation is kept for a week, and then deleted" },
  ],
  "the log of a VM, with its OTLP records": [
    { file: "src/agent/log/vm-log", title: "loses its oldest output beyond 16 MiB" },
  ],
  "history of traces, and of charts": [
    { file: "src/history/limits", title: "keeps traces for a week, and then deletes their file" },
    { file: "src/history/limits", title: "keeps charts for a year" },
  ],
  "history of the counts of calls": [
    { file: "src/history/calls", title: "keeps minutes for a week, and days for a year" },
    { file: "src/history/calls", title: "adds up the smallest statements of a project that has too many" },
  ],
  "what one node returns of a trace": [REFUSES_NOTHING],
  "what the history shows of a guest's span": [{ file: "src/history/traces", title: "keeps a span of any size" }],
  "a line, and a record": [REFUSES_NOTHING],
  "time of a deleted VM's log": [REFUSES_NOTHING],
  "VMs that one `blixard logs` reads": [REFUSES_NOTHING],
  "what `explain` knows of a VM": [
    { file: "src/store/repositories/vm-repository", title: "only the last operations are kept" },
    REFUSES_NOTHING,
  ],
  "of a node": [REFUSES_NOTHING],
  "of a group or a service": [REFUSES_NOTHING],
  "open problems of one kind in a project": [
    { file: "src/control/problems/plan-problems", title: "beyond the limit of a kind, the others are counted" },
  ],
  "ended problems": [REFUSES_NOTHING],
  "traces that one search returns": [REFUSES_NOTHING],
  "telemetry of a guest": [
    {
      file: "src/api/guest/otlp-receiver",
      title: "a request arrives whole over both versions of HTTP, unless it is too large",
    },
    { untested: "The rate is tested with a smaller limit, and the number of connections is not reached." },
  ],
  "its metric series, with buckets": [{ untested: "Both sides are tested with a smaller limit only." }],
  "spans, and log records, that wait in memory for a destination": [REFUSES_NOTHING],
  "each signal that waits on disk": [REFUSES_NOTHING],
  baggage: [REFUSES_NOTHING],
};
