/**
 * The commands by their words. Only the module of the typed command is loaded. `all-commands.ts` adds the commands that
 * follow from kinds.
 */
import type { Command } from "./command.ts";

export type CommandTable = Readonly<Record<string, () => Promise<Command>>>;

export const commandTable: CommandTable = {
  "compose up": async () => (await import("./commands/compose/up.ts")).composeUp,
  "compose down": async () => (await import("./commands/compose/down.ts")).composeDown,
  "compose ps": async () => (await import("./commands/compose/ps.ts")).composePs,
  "compose logs": async () => (await import("./commands/compose/logs.ts")).composeLogs,
  "compose exec": async () => (await import("./commands/compose/exec.ts")).composeExec,
  "compose run": async () => (await import("./commands/compose/run.ts")).composeRun,
  "compose restart": async () => (await import("./commands/compose/change-state.ts")).composeRestart,
  "compose stop": async () => (await import("./commands/compose/change-state.ts")).composeStop,
  "compose start": async () => (await import("./commands/compose/change-state.ts")).composeStart,
  "compose scale": async () => (await import("./commands/compose/change-state.ts")).composeScale,
  "compose kill": async () => (await import("./commands/compose/change-state.ts")).composeKill,
  "compose rm": async () => (await import("./commands/compose/down.ts")).composeRm,
  "compose cp": async () => (await import("./commands/compose/exec.ts")).composeCp,
  "compose config": async () => (await import("./commands/compose/config.ts")).composeConfig,
  "compose stats": async () => (await import("./commands/compose/stats.ts")).composeStats,
  "compose port": async () => (await import("./commands/compose/ps.ts")).composePort,
  "compose ls": async () => (await import("./commands/compose/ps.ts")).composeLs,
  "compose build": async () => (await import("./commands/compose/build.ts")).composeBuild,
  "compose pull": async () => (await import("./commands/compose/build.ts")).composePull,
  "compose version": async () => (await import("./commands/compose/config.ts")).composeVersion,

  "vm create": async () => (await import("./commands/vm/create.ts")).vmCreate,
  "vm list": async () => (await import("./commands/vm/list.ts")).vmList,
  "vm get": async () => (await import("./commands/vm/get.ts")).vmGet,
  "vm watch": async () => (await import("./commands/vm/follow.ts")).vmWatch,
  "vm top": async () => (await import("./commands/top.ts")).vmTop,
  "vm start": async () => (await import("./commands/vm/change-state.ts")).vmStart,
  "vm stop": async () => (await import("./commands/vm/change-state.ts")).vmStop,
  "vm restart": async () => (await import("./commands/vm/change-state.ts")).vmRestart,
  "vm renew-kernel": async () => (await import("./commands/renew-kernel.ts")).vmRenewKernel,
  "vm pause": async () => (await import("./commands/vm/change-state.ts")).vmPause,
  "vm resume": async () => (await import("./commands/vm/change-state.ts")).vmResume,
  "vm suspend": async () => (await import("./commands/vm/change-state.ts")).vmSuspend,
  "vm update": async () => (await import("./commands/vm/update.ts")).vmUpdate,
  "vm migrate": async () => (await import("./commands/vm/change-state.ts")).vmMigrate,
  "vm snapshot create": async () => (await import("./commands/vm/disks/snapshot.ts")).vmSnapshotCreate,
  "vm snapshot list": async () => (await import("./commands/vm/disks/snapshot.ts")).vmSnapshotList,
  "vm snapshot restore": async () => (await import("./commands/vm/disks/snapshot.ts")).vmSnapshotRestore,
  "vm snapshot delete": async () => (await import("./commands/vm/disks/snapshot.ts")).vmSnapshotDelete,
  "vm scrub": async () => (await import("./commands/vm/change-state.ts")).vmScrub,
  "vm export": async () => (await import("./commands/vm/disks/export.ts")).vmExport,
  "vm delete": async () => (await import("./commands/vm/delete.ts")).vmDelete,
  "vm delete-logs": async () => (await import("./commands/vm/delete-logs.ts")).vmDeleteLogs,
  "vm logs": async () => (await import("./commands/vm/follow.ts")).vmLogs,
  "vm console": async () => (await import("./commands/vm/channels.ts")).vmConsole,
  "vm ssh": async () => (await import("./commands/vm/channels.ts")).vmSsh,
  "vm exec": async () => (await import("./commands/vm/exec.ts")).vmExec,
  "vm cp": async () => (await import("./commands/vm/cp.ts")).vmCp,
  "vm ssh-proxy": async () => (await import("./commands/vm/channels.ts")).vmSshProxy,
  "vm trace": async () => (await import("./commands/vm/trace.ts")).vmTrace,

  "backup create": async () => (await import("./commands/backup/change.ts")).backupCreate,
  "backup list": async () => (await import("./commands/backup/show.ts")).backupList,
  "backup get": async () => (await import("./commands/backup/show.ts")).backupGet,
  "backup restore": async () => (await import("./commands/backup/restore.ts")).backupRestore,
  "backup verify": async () => (await import("./commands/backup/change.ts")).backupVerify,
  "backup delete": async () => (await import("./commands/backup/change.ts")).backupDelete,
  "backup prune": async () => (await import("./commands/backup/change.ts")).backupPrune,
  "backup job list": async () => (await import("./commands/backup/jobs.ts")).backupJobList,
  "backup job wait": async () => (await import("./commands/backup/jobs.ts")).backupJobWait,
  "backup job cancel": async () => (await import("./commands/backup/jobs.ts")).backupJobCancel,
  "backup policy pause": async () => (await import("./commands/backup/policy.ts")).backupPolicyPause,
  "backup policy resume": async () => (await import("./commands/backup/policy.ts")).backupPolicyResume,
  "backup key create": async () => (await import("./commands/backup/change.ts")).backupKeyCreate,
  "backup target create": async () => (await import("./commands/backup/target.ts")).backupTargetCreate,

  "secret create": async () => (await import("./commands/secret.ts")).secretCreate,
  "secret delete": async () => (await import("./commands/secret.ts")).secretDelete,
  "secret update": async () => (await import("./commands/secret.ts")).secretUpdate,

  "notifier create": async () => (await import("./commands/notifier.ts")).notifierCreate,
  "notifier test": async () => (await import("./commands/notifier.ts")).notifierTest,

  "certificate renew": async () => (await import("./commands/certificate.ts")).certificateRenew,

  "job create": async () => (await import("./commands/job.ts")).jobCreate,
  "job run": async () => (await import("./commands/job.ts")).jobRun,
  "job wait": async () => (await import("./commands/job.ts")).jobWait,
  "job cancel": async () => (await import("./commands/job.ts")).jobCancel,
  "job history": async () => (await import("./commands/job.ts")).jobHistory,
  "job trace": async () => (await import("./commands/job.ts")).jobTrace,

  "volume list": async () => (await import("./commands/volume/show.ts")).volumeList,
  "volume get": async () => (await import("./commands/volume/show.ts")).volumeGet,
  "volume attach": async () => (await import("./commands/volume/attach.ts")).volumeAttach,
  "volume detach": async () => (await import("./commands/volume/attach.ts")).volumeDetach,
  "volume fill": async () => (await import("./commands/volume/fill.ts")).volumeFill,
  "volume delete": async () => (await import("./commands/volume/delete.ts")).volumeDelete,

  "network allow": async () => (await import("./commands/network.ts")).networkAllow,
  "network revoke": async () => (await import("./commands/network.ts")).networkRevoke,
  "network flows": async () => (await import("./commands/network.ts")).networkFlows,
  "network check": async () => (await import("./commands/network.ts")).networkCheck,
  "service get": async () => (await import("./commands/service.ts")).serviceGet,
  "route get": async () => (await import("./commands/route.ts")).routeGet,

  "explain vm": async () => (await import("./commands/explain.ts")).explainVm,
  "explain node": async () => (await import("./commands/explain.ts")).explainNode,
  "explain service": async () => (await import("./commands/explain.ts")).explainService,
  "explain connection": async () => (await import("./commands/explain.ts")).explainConnection,

  "image import": async () => (await import("./commands/image/import.ts")).imageImport,
  "image catalog": async () => (await import("./commands/image/manage.ts")).imageCatalog,
  "image list": async () => (await import("./commands/image/manage.ts")).imageList,
  "image share": async () => (await import("./commands/image/manage.ts")).imageShare,
  "image unshare": async () => (await import("./commands/image/manage.ts")).imageUnshare,
  "image delete": async () => (await import("./commands/image/manage.ts")).imageDelete,

  "template create": async () => (await import("./commands/template/create.ts")).templateCreate,
  "template list": async () => (await import("./commands/template/manage.ts")).templateList,
  "template get": async () => (await import("./commands/template/manage.ts")).templateGet,
  "template delete": async () => (await import("./commands/template/manage.ts")).templateDelete,

  calls: async () => (await import("./commands/calls.ts")).calls,
  "trace list": async () => (await import("./commands/trace.ts")).traceList,
  "trace get": async () => (await import("./commands/trace.ts")).traceGet,
  "trash list": async () => (await import("./commands/trash.ts")).trashList,
  "trash restore": async () => (await import("./commands/trash.ts")).trashRestore,
  "trash purge": async () => (await import("./commands/trash.ts")).trashPurge,

  "group create": async () => (await import("./commands/group/change.ts")).groupCreate,
  "group update": async () => (await import("./commands/group/change.ts")).groupUpdate,
  "group delete": async () => (await import("./commands/group/change.ts")).groupDelete,
  "group scale": async () => (await import("./commands/group/change.ts")).groupScale,
  "group undo": async () => (await import("./commands/group/change.ts")).groupUndo,
  "group promote": async () => (await import("./commands/group/change.ts")).groupPromote,
  "group restart": async () => (await import("./commands/group/change.ts")).groupRestart,
  "group history": async () => (await import("./commands/group/show.ts")).groupHistory,
  "group trace": async () => (await import("./commands/group/show.ts")).groupTrace,
  "explain group": async () => (await import("./commands/group/show.ts")).explainGroup,

  "node run": async () => (await import("./commands/node/run.ts")).nodeRun,
  "node join": async () => (await import("./commands/node/run.ts")).nodeJoin,
  "node doctor": async () => (await import("./commands/doctor.ts")).nodeDoctor,
  "node update-kernel": async () => (await import("./commands/node/update-kernel.ts")).nodeUpdateKernel,
  "node report": async () => (await import("./commands/node/report/command.ts")).nodeReport,
  "node list": async () => (await import("./commands/node/show.ts")).nodeList,
  "node get": async () => (await import("./commands/node/show.ts")).nodeGet,
  "node top": async () => (await import("./commands/top.ts")).nodeTop,
  "node cordon": async () => (await import("./commands/node/maintenance.ts")).nodeCordon,
  "node drain": async () => (await import("./commands/node/maintenance.ts")).nodeDrain,
  "node remove": async () => (await import("./commands/node/maintenance.ts")).nodeRemove,
  "node uncordon": async () => (await import("./commands/node/maintenance.ts")).nodeUncordon,

  "guardian run": async () => (await import("./commands/node/run.ts")).guardianRun,

  "cluster status": async () => (await import("./commands/cluster/servers.ts")).clusterStatus,
  "cluster update": async () => (await import("./commands/cluster/servers.ts")).clusterUpdate,
  "cluster test": async () => (await import("./commands/cluster/self-test/command.ts")).clusterTest,
  "cluster members": async () => (await import("./commands/cluster/servers.ts")).clusterMembers,
  "cluster remove": async () => (await import("./commands/cluster/servers.ts")).clusterRemove,
  "cluster readmit": async () => (await import("./commands/cluster/servers.ts")).clusterReadmit,
  "cluster key save": async () => (await import("./commands/cluster/key.ts")).clusterKeySave,
  "cluster key replace": async () => (await import("./commands/cluster/key.ts")).clusterKeyReplace,
  "cluster snapshot": async () => (await import("./commands/cluster/recover.ts")).clusterSnapshot,
  "cluster recover": async () => (await import("./commands/cluster/recover.ts")).clusterRecover,
  "cluster authorities": async () => (await import("./commands/cluster/authorities.ts")).clusterAuthorities,
  "cluster replace-authorities": async () =>
    (await import("./commands/cluster/authorities.ts")).clusterReplaceAuthorities,
  "cluster token create": async () => (await import("./commands/access.ts")).clusterTokenCreate,
  "cluster token list": async () => (await import("./commands/access.ts")).clusterTokenList,
  "cluster token revoke": async () => (await import("./commands/access.ts")).clusterTokenRevoke,

  "access create": async () => (await import("./commands/access.ts")).accessCreate,
  "access list": async () => (await import("./commands/access.ts")).accessList,
  "access revoke": async () => (await import("./commands/access.ts")).accessRevoke,

  "context list": async () => (await import("./commands/context.ts")).contextList,
  "context use": async () => (await import("./commands/context.ts")).contextUse,
  "context remove": async () => (await import("./commands/context.ts")).contextRemove,

  "telemetry doctor": async () => (await import("./commands/doctor.ts")).telemetryDoctor,
  "telemetry cardinality": async () => (await import("./commands/telemetry/cardinality.ts")).telemetryCardinality,
  "telemetry trace": async () => (await import("./commands/telemetry/switches.ts")).telemetryTrace,
  "telemetry log-level": async () => (await import("./commands/telemetry/switches.ts")).telemetryLogLevel,

  "config check": async () => (await import("./commands/config.ts")).configCheck,
  "config show": async () => (await import("./commands/config.ts")).configShow,

  apply: async () => (await import("./commands/apply/apply.ts")).apply,
  diff: async () => (await import("./commands/apply/apply.ts")).diff,
  convert: async () => (await import("./commands/apply/convert.ts")).convert,
  applies: async () => (await import("./commands/apply/history.ts")).applies,
  undo: async () => (await import("./commands/apply/history.ts")).undo,
  prune: async () => (await import("./commands/apply/apply.ts")).prune,
  export: async () => (await import("./commands/apply/export.ts")).exportCommand,
  problems: async () => (await import("./commands/problems.ts")).problems,
  silence: async () => (await import("./commands/problems.ts")).silence,
  unsilence: async () => (await import("./commands/problems.ts")).unsilence,
  logs: async () => (await import("./commands/logs.ts")).logs,
  forward: async () => (await import("./commands/forward.ts")).forward,
  ui: async () => (await import("./commands/ui.ts")).ui,
  login: async () => (await import("./commands/login.ts")).login,
  completion: async () => (await import("./commands/completion.ts")).completion,
};

/** Loads the command with which the words begin. Its name has up to three words, and `rest` has the others. */
export async function findCommand(table: CommandTable, words: readonly string[]) {
  for (const length of [1, 2, 3]) {
    const name = words.slice(0, length).join(" ");
    const load = Object.hasOwn(table, name) ? table[name] : undefined;
    if (load !== undefined) return { name, command: await load(), rest: words.slice(length) };
  }
  return undefined;
}
