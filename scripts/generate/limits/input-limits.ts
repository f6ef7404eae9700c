/** The limits of what users create, send and keep. */
import { MAXIMUM_APPLY_BYTES } from "#api/handlers/apply-handler.ts";
import { MAXIMUM_PAGE_SIZE } from "#api/handlers/pages.ts";
import { defaultApiLimits } from "#api/api-server.ts";
import { messageLimits } from "#api/call/message-limits.ts";
import { MAXIMUM_GUEST_CONNECTIONS } from "#api/guest/otlp-receiver.ts";
import { MAXIMUM_TOTAL_LENGTH } from "#certificate/read-certificate.ts";
import { MAXIMUM_FILES as MAXIMUM_COMPOSE_FILES } from "#cli/compose/read/load-project.ts";
import { MAXIMUM_FILES as MAXIMUM_APPLIED_FILES } from "#cli/file/read-file.ts";
import { MAXIMUM_CONFIG_BYTES } from "#config/text-files.ts";
import { MAXIMUM_OBJECTS } from "#control/apply/plan-apply.ts";
import { MAXIMUM_PROJECTS } from "#control/apply/run/apply-requests.ts";
import { historyLimits } from "#control/apply/run/plan-history.ts";
import { STALL_LIMIT_MS } from "#control/apply/run/plan-next.ts";
import { MAXIMUM_BACKUPS } from "#control/backup/backup-catalog.ts";
import { MAXIMUM_ACTIVE_JOBS } from "#control/backup/backup-requests.ts";
import { fillLimits } from "#control/backup/plan-fill.ts";
import { MAXIMUM_MEMBERS } from "#control/judge/gather-evidence.ts";
import { MAXIMUM_STACK_BYTES } from "#control/stacks/plan-stack.ts";
import { MAXIMUM_LEAVING_VMS } from "#control/moves/plan-drain.ts";
import { problemLimits } from "#control/problems/plan-problems.ts";
import { silenceLimits } from "#control/problems/silences.ts";
import { MAXIMUM_TOKENS } from "#control/vm/user-data.ts";
import { KEPT_AT_EACH_END, TRASH_MS } from "#disks/rules/disk-set.ts";
import { MAXIMUM_SNAPSHOTS } from "#disks/rules/vm-snapshot.ts";
import { MAXIMUM_SERIES_OF_STEP } from "#history/calls/call-file.ts";
import { callQueryLimits, callResolutions } from "#model/calls/call-query.ts";
import { answerLimits } from "#history/traces/read-trace.ts";
import { MAXIMUM_SERVICES } from "#model/stack.ts";
import { longestUsage } from "#model/usage.ts";
import { MAXIMUM_FILE_BYTES } from "#image/image-header.ts";
import { MAXIMUM_FILES as MAXIMUM_IMAGE_FILES } from "#image/layers/read-layer.ts";
import { MAXIMUM_HOSTS } from "#kinds/declared/certificate/certificate.ts";
import { MAXIMUM_HISTORY_BYTES, MAXIMUM_VERSIONS } from "#kinds/declared/group/versions.ts";
import { MAXIMUM_RUNS } from "#kinds/declared/job/runs.ts";
import { MAXIMUM_PER_NETWORK } from "#kinds/declared/network/network.ts";
import { MAXIMUM_ALIASES, MAXIMUM_TRUSTED_PROXIES } from "#kinds/declared/network/route-options.ts";
import { secretLimits } from "#kinds/declared/secret/secret.ts";
import { MAXIMUM_OWNER_NAME_LENGTH, MAXIMUM_SETTINGS_BYTES } from "#kinds/vm-settings.ts";
import { accessLimits } from "#model/access/access.ts";
import { MAXIMUM_AFTER } from "#model/after.ts";
import { MAXIMUM_CLOSELY_WATCHED_NODES } from "#model/cluster/judge-silence.ts";
import { nodeHistoryLimits } from "#model/cluster/node-history.ts";
import { servingHistoryLimits } from "#model/group/serving-history.ts";
import { MAXIMUM_VOLUME_ARCHIVE_BYTES } from "#model/image/file-archives.ts";
import { MAXIMUM_EARLIER_VERSIONS } from "#model/image/image-versions.ts";
import { MAXIMUM_LAYER_FILES } from "#model/image/layer-files.ts";
import { MAXIMUM_LAYERS } from "#model/image/oci-image.ts";
import { keptLogLimits } from "#model/log/kept-logs.ts";
import { LONGEST_LINE_BYTES } from "#model/log/log-entries.ts";
import { MAXIMUM_CONTENT_BYTES } from "#model/log/log-frames.ts";
import { logQueryLimits } from "#model/log/log-query.ts";
import { MAXIMUM_LABEL_VALUE_LENGTH, MAXIMUM_LABELS, MAXIMUM_NAME_LENGTH } from "#model/names.ts";
import { MAXIMUM_PATH_LENGTH } from "#model/network/host-name.ts";
import { MAXIMUM_SERVICE_PORTS } from "#model/network/service-ports.ts";
import { MAXIMUM_CREDENTIAL_MARKS } from "#model/secret/credential-marks.ts";
import { MAXIMUM_SECRET_BYTES } from "#model/secret/secret-value.ts";
import { MAXIMUM_VM_SECRET_BYTES, MAXIMUM_VM_SECRETS } from "#model/secret/vm-secrets.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import { traceRuleLimits } from "#model/telemetry/trace-rule.ts";
import { traceSearchLimits } from "#model/telemetry/trace-search.ts";
import { MAXIMUM_SSH_KEYS, MAXIMUM_UNPACKED_USER_DATA_BYTES, MAXIMUM_USER_DATA_BYTES } from "#model/vm/cloud-init.ts";
import { MAXIMUM_EGRESS_RANGES } from "#model/vm/egress-ranges.ts";
import { MAXIMUM_COMMAND_BYTES } from "#model/vm/guest-command.ts";
import {
  diskSizeLimits,
  MAXIMUM_DISK_NAME_LENGTH,
  MAXIMUM_DISKS,
  MAXIMUM_VOLUME_MOUNTS,
  MINIMUM_MOUNTED_BYTES,
} from "#model/vm/vm-disk.ts";
import { MAXIMUM_TERMS, MAXIMUM_VARIABLES, MAXIMUM_WORDS, MAXIMUM_WORDS_LENGTH } from "#model/vm/vm-field-kinds.ts";
import { vmFields } from "#model/vm/vm-fields.ts";
import { MAXIMUM_MOUNTED_BYTES, MAXIMUM_MOUNTED_FILES, MAXIMUM_MOUNTS } from "#model/vm/vm-files.ts";
import { vmHistoryLimits } from "#model/vm/vm-history.ts";
import { MAXIMUM_PUBLISHED_PORTS } from "#model/vm/vm-network.ts";
import { MAXIMUM_PROGRAMS } from "#model/vm/vm-programs.ts";
import { MAXIMUM_COUNT } from "#model/vm/vm-spec.ts";
import { MAXIMUM_OPERATIONS } from "#model/vm/vm.ts";
import { MAXIMUM_HOSTS as MAXIMUM_HOST_LINES } from "#network/egress/keep-forwarder.ts";
import { MAXIMUM_HEADER_BYTES, MAXIMUM_HEADER_LINES } from "#network/haproxy/header-limits.ts";
import { MAXIMUM_NAME_SERVERS, MAXIMUM_SEARCH_BYTES } from "#network/names/host-resolver.ts";
import { EGRESS_UDP_FLOWS, MAXIMUM_EGRESS_CONNECTIONS } from "#network/plan/plan-filter.ts";
import { dnsLimits } from "#network/plan/plan-gateway.ts";
import { MAXIMUM_TARGETS } from "#network/plan/plan-members.ts";
import { CLIENT_TIMEOUT_MS } from "#network/proxy/plan-configuration.ts";
import { MAXIMUM_PER_FIXED_USER, MAXIMUM_PER_OWN_USER } from "#process/jail/process-limit.ts";
import { streamLimits } from "#runtime/qemu/channel/agent-port.ts";
import { OPERATION_RETENTION_MS } from "#store/writes/operations.ts";
import { MAXIMUM_GUEST_REQUEST_BYTES } from "#telemetry/guest-port.ts";
import { MAXIMUM_AGE_MS } from "#telemetry/otlp/spool/spool-folder.ts";
import { ingestLimits } from "#telemetry/recorder/ingest.ts";
import { baggageLimits } from "#trace/baggage.ts";
import { duration, figures, setting, size, type Table } from "./figures.ts";

const { vcpus, memoryBytes } = vmFields;
const columns = ["what", "limit"];

export const inputLimits: readonly Table[] = [
  {
    title: "Nodes and users",
    introduction:
      "A stopped VM keeps its vCPUs, memory and disk space, so that it can always start again. A disk counts with the size that its guest sees.",
    columns,
    rows: [
      ["VMs on a node", setting("node.max_vms")],
      ["vCPUs of all its VMs, for each CPU", setting("node.vcpu_overcommit")],
      ["memory of all its VMs", figures`that of the machine, less ${setting("node.reserved.memory", size)}`],
      ["disks and images on a node", figures`the free space, less ${setting("node.reserved.disk", size)}`],
      ["nodes, if a dead one is to be noticed before its lease ends", MAXIMUM_CLOSELY_WATCHED_NODES],
      ["VMs that a drain moves at a time", MAXIMUM_LEAVING_VMS],
      [
        "processes and threads of a program in the jail",
        figures`${MAXIMUM_PER_OWN_USER}, or ${MAXIMUM_PER_FIXED_USER} with a fixed user`,
      ],
      [
        "users",
        figures`${accessLimits.users}, each with roles in ${accessLimits.projects} projects and with ${accessLimits.keys} keys`,
      ],
      [
        "tokens",
        figures`${accessLimits.tokens}, each for ${duration(accessLimits.minimumTokenLifetimeMs)} to ${duration(accessLimits.maximumTokenLifetimeMs)}`,
      ],
      [
        "characters of a name",
        figures`${MAXIMUM_NAME_LENGTH}; ${MAXIMUM_OWNER_NAME_LENGTH} for a group or a job, ${MAXIMUM_DISK_NAME_LENGTH} for a volume or a disk`,
      ],
      ["labels of an object", figures`${MAXIMUM_LABELS}, with values of ${MAXIMUM_LABEL_VALUE_LENGTH} characters`],
    ],
  },
  {
    title: "A VM",
    columns,
    rows: [
      ["vCPUs", figures`${vcpus.minimum} to ${vcpus.maximum}`],
      ["memory", figures`${size(memoryBytes.minimum)} to ${size(memoryBytes.maximum)}; an image may need more`],
      ["disks and volumes, beside the root disk", MAXIMUM_DISKS],
      ["mounts of volumes, for each program", MAXIMUM_VOLUME_MOUNTS],
      [
        "size of each",
        figures`${size(diskSizeLimits.minimum)} to ${size(diskSizeLimits.maximum)}; with a path at least ${size(MINIMUM_MOUNTED_BYTES)}`,
      ],
      ["snapshots", MAXIMUM_SNAPSHOTS],
      ["programs, beside the main one", MAXIMUM_PROGRAMS],
      ["variables of all programs", figures`${MAXIMUM_VARIABLES}, with ${MAXIMUM_WORDS_LENGTH} characters together`],
      [
        "words of a program's command, and of its entrypoint",
        figures`${MAXIMUM_WORDS}, with ${MAXIMUM_WORDS_LENGTH} characters together`,
      ],
      ["secrets", figures`${MAXIMUM_VM_SECRETS}, with ${size(MAXIMUM_VM_SECRET_BYTES)} together`],
      ["marks of credentials", MAXIMUM_CREDENTIAL_MARKS],
      [
        "mounted files and folders",
        figures`${MAXIMUM_MOUNTS}, with ${size(MAXIMUM_MOUNTED_BYTES)} in ${MAXIMUM_MOUNTED_FILES} files and subfolders together`,
      ],
      ["published ports", MAXIMUM_PUBLISHED_PORTS],
      ["egress ranges", MAXIMUM_EGRESS_RANGES],
      ["constraints, affinities and anti-affinities", figures`${MAXIMUM_TERMS} of each`],
      ["SSH keys", MAXIMUM_SSH_KEYS],
      [
        "user data",
        figures`${size(MAXIMUM_USER_DATA_BYTES)}, or ${size(MAXIMUM_UNPACKED_USER_DATA_BYTES)} when it is unpacked. Its YAML is checked up to ${MAXIMUM_TOKENS} tokens`,
      ],
      ["commands, file operations, and SSH or forwarded connections at a time", streamLimits.process],
      ["words and variables of a command", size(MAXIMUM_COMMAND_BYTES)],
    ],
  },
  {
    title: "Images and data",
    columns,
    rows: [
      [
        "an image's disk, kernel and initrd",
        figures`${size(MAXIMUM_FILE_BYTES.disk)}, ${size(MAXIMUM_FILE_BYTES.kernel)} and ${size(MAXIMUM_FILE_BYTES.initrd)}`,
      ],
      ["memory of a template", size(MAXIMUM_FILE_BYTES.memory)],
      [
        "a container image",
        figures`${MAXIMUM_LAYERS} layers and ${MAXIMUM_IMAGE_FILES} files and folders. It is stored in ${MAXIMUM_LAYER_FILES} parts, so further layers are sent together with their neighbours`,
      ],
      ["earlier versions of an image", MAXIMUM_EARLIER_VERSIONS],
      ["the `source` of a volume", size(MAXIMUM_VOLUME_ARCHIVE_BYTES)],
      ["time of a deleted item in the trash", duration(TRASH_MS)],
      ["older disks of a VM", figures`the ${KEPT_AT_EACH_END} oldest and the ${KEPT_AT_EACH_END} newest sets`],
      [
        "a secret",
        figures`${size(MAXIMUM_SECRET_BYTES)} for a value; ${secretLimits.olderValues} older values that VMs still have, and ${size(secretLimits.bytesOfSecret)} in all`,
      ],
      ["listed backups of a target", MAXIMUM_BACKUPS],
      ["unfinished backup jobs of a project's users", MAXIMUM_ACTIVE_JOBS],
      ["volumes of one `volume fill`", fillLimits.volumes],
      ["VMs and groups that it stops", fillLimits.users],
    ],
  },
  {
    title: "Files, groups and jobs",
    columns,
    rows: [
      [
        "an apply",
        figures`${MAXIMUM_OBJECTS} objects in ${MAXIMUM_PROJECTS} projects, from ${MAXIMUM_APPLIED_FILES} files of ${size(MAXIMUM_CONFIG_BYTES)} each. The declarations have ${size(MAXIMUM_APPLY_BYTES)} together, with their variables and their lists of mounted files`,
      ],
      ["names in one `after`", MAXIMUM_AFTER],
      ["an apply's wait for something without a deadline", duration(STALL_LIMIT_MS)],
      [
        "listed applies of a project",
        figures`${historyLimits.applies}; the last ${historyLimits.undoable} of each stack can be undone for ${duration(historyLimits.undoableMs)}`,
      ],
      [
        "a Compose project",
        figures`${MAXIMUM_SERVICES} services, ${MAXIMUM_COMPOSE_FILES} included or extended files, and ${size(MAXIMUM_CONFIG_BYTES)} when it is converted to TOML`,
      ],
      ["the names of a stack's services, and of their objects and mounts", size(MAXIMUM_STACK_BYTES)],
      ["members of a group, and VMs of one `vm create`", MAXIMUM_COUNT],
      ["settings of a group's or a job's VMs", size(MAXIMUM_SETTINGS_BYTES)],
      ["history of a group", figures`${MAXIMUM_VERSIONS} versions, or fewer above ${size(MAXIMUM_HISTORY_BYTES)}`],
      ["members of each version that a release compares", MAXIMUM_MEMBERS],
      ["runs that a job remembers", MAXIMUM_RUNS],
    ],
  },
  {
    title: "Networks and routes",
    introduction: "A packet beyond the limit of a guest is dropped, and counted as `limited`.",
    columns,
    rows: [
      ["services, and rules, of a network", figures`${MAXIMUM_PER_NETWORK} of each`],
      ["ports of a service", MAXIMUM_SERVICE_PORTS],
      ["VMs of a service to which one node sends the connections of guests", MAXIMUM_TARGETS],
      [
        "connections of a guest",
        figures`${setting("network.max_connections")}, and ${setting("network.max_connection_rate")} new ones a second`,
      ],
      [
        "its connections to the outside",
        figures`${MAXIMUM_EGRESS_CONNECTIONS}; new UDP flows apart from DNS: ${{ text: EGRESS_UDP_FLOWS }}`,
      ],
      [
        "its use of DNS and DHCP",
        figures`${dnsLimits.connectionsOfGuest} connections; ${{ text: dnsLimits.packetsOfGuest }}`,
      ],
      [
        "what guests get of their host's resolver",
        figures`${MAXIMUM_NAME_SERVERS} name servers, ${MAXIMUM_SEARCH_BYTES} characters of search domains, and ${MAXIMUM_HOST_LINES} names of \`/etc/hosts\``,
      ],
      [
        "a route",
        figures`${MAXIMUM_ALIASES} aliases, ${MAXIMUM_TRUSTED_PROXIES} trusted proxies, and a path of ${MAXIMUM_PATH_LENGTH} characters`,
      ],
      ["headers of a request or an answer", figures`${size(MAXIMUM_HEADER_BYTES)} in ${MAXIMUM_HEADER_LINES} lines`],
      ["a client's pause within a request", duration(CLIENT_TIMEOUT_MS)],
      [
        "a certificate",
        figures`${MAXIMUM_HOSTS} host names; a given chain and its key have ${MAXIMUM_TOTAL_LENGTH} characters together`,
      ],
    ],
  },
  {
    title: "The API",
    columns,
    rows: [
      [
        "a message",
        figures`${setting("api.max_request_size", size)}, or ${size(messageLimits.jsonBytes)} as JSON; ${messageLimits.elements} fields and items in ${messageLimits.depth} levels, or ${messageLimits.elementsWithVm} if it can have the settings of a VM`,
      ],
      ["items of a page", MAXIMUM_PAGE_SIZE],
      [
        "a call without a deadline",
        figures`${duration(defaultApiLimits.unaryTimeoutMs)}; ${duration(defaultApiLimits.uploadTimeoutMs)} for uploads and \`RunCommand\``,
      ],
      ["time for which an operation ID is known", duration(OPERATION_RETENTION_MS)],
    ],
  },
  {
    title: "Logs and telemetry",
    columns,
    rows: [
      ["the log of a VM, with its OTLP records", setting("history.log_limit", size)],
      [
        "history of traces, and of charts",
        figures`${setting("history.trace_retention", duration)}; ${duration(longestUsage.keptMs)}`,
      ],
      [
        "history of the counts of calls",
        figures`steps of a minute for ${duration(callResolutions[1]?.keptMs ?? 0)}, and longer ones for ${duration(callQueryLimits.periodMs)}; ${MAXIMUM_SERIES_OF_STEP} endpoints and statements of a project in each, and the rest as one sum`,
      ],
      [
        "what one node returns of a trace",
        figures`${answerLimits.spans} spans and ${size(answerLimits.bytes)} of its own, and as much of guests; failed spans and their ancestors come first`,
      ],
      [
        "what the history shows of a guest's span",
        figures`${ingestLimits.attributes} attributes, ${ingestLimits.events} events, and ${ingestLimits.valueLength} characters of a value, which is then marked as cut`,
      ],
      [
        "a line, and a record",
        figures`${size(LONGEST_LINE_BYTES)}, then it is split; ${size(MAXIMUM_CONTENT_BYTES)}, then it is cut`,
      ],
      [
        "time of a deleted VM's log",
        figures`${duration(keptLogLimits.ageMs)}, or ${duration(keptLogLimits.jobAgeMs)} for the run of a job. Without room, it is first cut to its last ${size(keptLogLimits.tailBytes)}`,
      ],
      [
        "VMs that one `blixard logs` reads",
        figures`${logQueryLimits.presentVms}, and ${logQueryLimits.deletedVms} deleted ones. \`--until\` reaches older ones`,
      ],
      [
        "what `explain` knows of a VM",
        figures`its creation, ${MAXIMUM_OPERATIONS} operations, ${vmHistoryLimits.placements} placements, and ${vmHistoryLimits.exits} exits on earlier nodes`,
      ],
      [
        "of a node",
        figures`${nodeHistoryLimits.lifeEvents} events, and ${nodeHistoryLimits.policyEvents} actions of operators`,
      ],
      [
        "of a group or a service",
        figures`${servingHistoryLimits.events} events of its ${servingHistoryLimits.members} oldest members, and ${servingHistoryLimits.outages} outages`,
      ],
      [
        "open problems of one kind in a project",
        figures`${problemLimits.openOfKind}. One more problem counts the rest`,
      ],
      [
        "ended problems",
        figures`${problemLimits.endedOfProject} in a project and ${problemLimits.endedOfProblem} with the same ID, for ${duration(problemLimits.keptMs)}`,
      ],
      [
        "silences",
        figures`${silenceLimits.ofProject} in a project, each for at most ${duration(silenceLimits.maximumMs)}`,
      ],
      ["traces that one search returns", traceSearchLimits.maximumResults],
      [
        "a rule of `telemetry trace`",
        figures`${duration(traceRuleLimits.minimumDurationMs)} to ${duration(traceRuleLimits.maximumDurationMs)}`,
      ],
      [
        "telemetry of a guest",
        figures`${setting("observability.guests.max_rate", size)} a second, in requests of ${size(MAXIMUM_GUEST_REQUEST_BYTES)}, over ${MAXIMUM_GUEST_CONNECTIONS} connections`,
      ],
      ["its metric series, with buckets", setting("observability.guests.max_series")],
      ["spans, and log records, that wait in memory for a destination", telemetryDefaults.batch.queueSize],
      [
        "each signal that waits on disk",
        figures`${setting("observability.spool.limit", size)}, for ${duration(MAXIMUM_AGE_MS)}. The oldest data goes first`,
      ],
      ["baggage", figures`${baggageLimits.members} members in ${size(baggageLimits.bytes)}`],
    ],
  },
];
