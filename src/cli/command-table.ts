/**
 * All commands: noun → verb → summary and module. Only the module of the typed command is loaded. To add a command,
 * write `commands/<noun>/<verb>.ts` and add a line here, or in the `verbs.ts` of a large noun. `all-nouns.ts` adds the
 * commands that follow from kinds.
 */
import type { NounEntry, VerbEntry } from "./command.ts";
import { backupNoun } from "./commands/backup/verbs.ts";
import { vmNoun } from "./commands/vm/verbs.ts";

export const commandTable: Readonly<Record<string, NounEntry>> = {
  vm: vmNoun,
  backup: backupNoun,
  explain: {
    summary: "why VMs and nodes are as they are",
    hasKinds: true,
    verbs: {
      vm: {
        summary: "Explains why a VM is on its node, and why it was restarted or moved.",
        load: async () => (await import("./commands/explain/vm.ts")).explainVm,
      },
      node: {
        summary: "Explains what happened to a node and to the VMs that left it.",
        load: async () => (await import("./commands/explain/node.ts")).explainNode,
      },
      connection: {
        summary: "Explains why a connection in a private network works or fails.",
        load: async () => (await import("./commands/explain/connection.ts")).explainConnection,
      },
    },
  },
  image: {
    summary: "images that VMs boot from",
    verbs: {
      import: {
        summary: "Imports a disk or a kernel, from a file or from the web.",
        load: async () => (await import("./commands/image/import.ts")).imageImport,
      },
      catalog: {
        summary: "Lists well-known images that can be imported by name.",
        load: async () => (await import("./commands/image/catalog.ts")).imageCatalog,
      },
      list: { summary: "Lists images.", load: async () => (await import("./commands/image/list.ts")).imageList },
      share: {
        summary: "Lets all projects use an image or a template.",
        load: async () => (await import("./commands/image/share.ts")).imageShare,
      },
      unshare: {
        summary: "Deletes the shared copy of an image or a template.",
        load: async () => (await import("./commands/image/share.ts")).imageUnshare,
      },
      delete: {
        summary: "Deletes an image that no VM uses.",
        load: async () => (await import("./commands/image/delete.ts")).imageDelete,
      },
    },
  },
  template: {
    summary: "saved guests from which VMs continue",
    verbs: {
      create: {
        summary: "Saves a guest as a template.",
        load: async () => (await import("./commands/template/create.ts")).templateCreate,
      },
      list: {
        summary: "Lists templates.",
        load: async () => (await import("./commands/template/list.ts")).templateList,
      },
      get: { summary: "Shows a template.", load: async () => (await import("./commands/template/get.ts")).templateGet },
      delete: {
        summary: "Deletes a template that no VM uses.",
        load: async () => (await import("./commands/template/delete.ts")).templateDelete,
      },
    },
  },
  trash: {
    summary: "what can be restored: deleted VMs and volumes, older data, orphans",
    verbs: {
      list: {
        summary: "Lists what can be restored.",
        load: async () => (await import("./commands/trash.ts")).trashList,
      },
      restore: {
        summary: "Brings a VM or a volume back, or its older data.",
        load: async () => (await import("./commands/trash.ts")).trashRestore,
      },
      purge: {
        summary: "Deletes the data for good.",
        load: async () => (await import("./commands/trash.ts")).trashPurge,
      },
    },
  },
  node: {
    summary: "machines that run VMs",
    verbs: {
      run: {
        summary: "Runs a node in the foreground.",
        load: async () => (await import("./commands/node/run.ts")).nodeRun,
      },
      join: {
        summary: "Makes the stopped node of this machine a node of another cluster.",
        load: async () => (await import("./commands/node/join.ts")).nodeJoin,
      },
      doctor: {
        summary: "Checks this machine before its first VM.",
        load: async () => (await import("./commands/node/doctor.ts")).nodeDoctor,
      },
      list: { summary: "Lists nodes.", load: async () => (await import("./commands/node/list.ts")).nodeList },
      get: { summary: "Shows a node.", load: async () => (await import("./commands/node/get.ts")).nodeGet },
      top: {
        summary: "Shows the nodes that use the most.",
        load: async () => (await import("./commands/node/top.ts")).nodeTop,
      },
      cordon: {
        summary: "Stops placing new VMs on a node.",
        load: async () => (await import("./commands/node/cordon.ts")).nodeCordon,
      },
      drain: {
        summary: "Moves VMs off a node.",
        load: async () => (await import("./commands/node/drain.ts")).nodeDrain,
      },
      remove: {
        summary: "Removes a node that will not come back.",
        load: async () => (await import("./commands/node/remove.ts")).nodeRemove,
      },
      uncordon: {
        summary: "Allows new VMs on a node again.",
        load: async () => (await import("./commands/node/cordon.ts")).nodeUncordon,
      },
    },
  },
  guardian: {
    summary: "the process that runs a node's guests",
    verbs: {
      run: {
        summary: "Runs a node's guardian in the foreground, as a service.",
        load: async () => (await import("./commands/guardian/run.ts")).guardianRun,
      },
    },
  },
  cluster: {
    summary: "the cluster and its consensus",
    verbs: {
      status: {
        summary: "Shows the cluster's nodes and its leader.",
        load: async () => (await import("./commands/cluster/status.ts")).clusterStatus,
      },
      members: {
        summary: "Shows the consensus members and their health.",
        load: async () => (await import("./commands/cluster/members.ts")).clusterMembers,
      },
      remove: {
        summary: "Removes a node from the consensus.",
        load: async () => (await import("./commands/cluster/remove.ts")).clusterRemove,
      },
      readmit: {
        summary: "Allows a removed node to be a server again.",
        load: async () => (await import("./commands/cluster/remove.ts")).clusterReadmit,
      },
      snapshot: {
        summary: "Saves the cluster's state to a file.",
        load: async () => (await import("./commands/cluster/snapshot.ts")).clusterSnapshot,
      },
      recover: {
        summary: "Recovers a cluster that has lost its quorum, or restores a snapshot.",
        load: async () => (await import("./commands/cluster/recover.ts")).clusterRecover,
      },
      authorities: {
        summary: "Shows the certificate authorities, and their replacement.",
        load: async () => (await import("./commands/cluster/authorities.ts")).clusterAuthorities,
      },
      "replace-authorities": {
        summary: "Replaces the certificate authorities at once.",
        load: async () => (await import("./commands/cluster/authorities.ts")).clusterReplaceAuthorities,
      },
      "token create": {
        summary: "Creates a token for a new user or node.",
        load: async () => (await import("./commands/cluster/token.ts")).clusterTokenCreate,
      },
      "token list": {
        summary: "Lists tokens that have not expired.",
        load: async () => (await import("./commands/cluster/token.ts")).clusterTokenList,
      },
      "token revoke": {
        summary: "Revokes a token.",
        load: async () => (await import("./commands/cluster/token.ts")).clusterTokenRevoke,
      },
    },
  },
  access: {
    summary: "people who may use the cluster",
    verbs: {
      create: {
        summary: "Adds a user, or changes a user's role.",
        load: async () => (await import("./commands/access/create.ts")).accessCreate,
      },
      list: { summary: "Lists users.", load: async () => (await import("./commands/access/list.ts")).accessList },
      revoke: {
        summary: "Revokes a user's access.",
        load: async () => (await import("./commands/access/revoke.ts")).accessRevoke,
      },
    },
  },
  context: {
    summary: "clusters that this machine has logged in to",
    verbs: {
      list: { summary: "Lists contexts.", load: async () => (await import("./commands/context/list.ts")).contextList },
      use: {
        summary: "Selects the cluster that commands call.",
        load: async () => (await import("./commands/context/use.ts")).contextUse,
      },
      remove: {
        summary: "Removes a cluster from this machine.",
        load: async () => (await import("./commands/context/remove.ts")).contextRemove,
      },
    },
  },
  telemetry: {
    summary: "metrics, traces and logs of a node",
    verbs: {
      doctor: {
        summary: "Checks whether telemetry arrives, and suggests fixes.",
        load: async () => (await import("./commands/telemetry/doctor.ts")).telemetryDoctor,
      },
      cardinality: {
        summary: "Shows the number of series per metric, with a forecast for more VMs.",
        load: async () => (await import("./commands/telemetry/cardinality.ts")).telemetryCardinality,
      },
      trace: {
        summary: "Exports every trace of one VM for a limited time, at any sampling ratio.",
        load: async () => (await import("./commands/telemetry/trace.ts")).telemetryTrace,
      },
      "log-level": {
        summary: "Shows or changes the log level of a running node.",
        load: async () => (await import("./commands/telemetry/log-level.ts")).telemetryLogLevel,
      },
    },
  },
  config: {
    summary: "a node's configuration",
    verbs: {
      check: {
        summary: "Checks a configuration file.",
        load: async () => (await import("./commands/config/check.ts")).configCheck,
      },
      show: {
        summary: "Shows the effective configuration and the source of each value.",
        load: async () => (await import("./commands/config/show.ts")).configShow,
      },
    },
  },
};

/** The commands that a kind has besides or instead of the usual ones. */
export const kindVerbs: Readonly<Record<string, NounEntry["verbs"]>> = {
  volume: {
    attach: {
      summary: "Gives a VM a volume.",
      load: async () => (await import("./commands/volume/attach.ts")).volumeAttach,
    },
    detach: {
      summary: "Takes a volume from its VM.",
      load: async () => (await import("./commands/volume/attach.ts")).volumeDetach,
    },
    delete: {
      summary: "Deletes a volume.",
      load: async () => (await import("./commands/volume/delete.ts")).volumeDelete,
    },
  },
  network: {
    allow: {
      summary: "Allows connections between VMs, by their labels.",
      load: async () => (await import("./commands/network/allow.ts")).networkAllow,
    },
    revoke: {
      summary: "Takes such a permission back.",
      load: async () => (await import("./commands/network/allow.ts")).networkRevoke,
    },
    flows: {
      summary: "Shows who talks to whom, and what was refused.",
      load: async () => (await import("./commands/network/inspect.ts")).networkFlows,
    },
    check: {
      summary: "Shows what does not work on its nodes.",
      load: async () => (await import("./commands/network/inspect.ts")).networkCheck,
    },
  },
};

/** Commands without a verb. */
export const plainCommands: Readonly<Record<string, VerbEntry>> = {
  apply: {
    summary: "Makes the cluster match a file.",
    load: async () => (await import("./commands/apply/apply.ts")).apply,
  },
  diff: {
    summary: "Shows what an apply would change.",
    load: async () => (await import("./commands/apply/diff.ts")).diff,
  },
  export: {
    summary: "Writes VMs and other objects as a file.",
    load: async () => (await import("./commands/apply/export.ts")).exportCommand,
  },
  ui: {
    summary: "Opens the web console.",
    load: async () => (await import("./commands/ui.ts")).ui,
  },
  login: {
    summary: "Logs in to a cluster with a token.",
    load: async () => (await import("./commands/login.ts")).login,
  },
  completion: {
    summary: "Prints a completion script for a shell.",
    load: async () => (await import("./commands/completion.ts")).completion,
  },
};
