import type { NounEntry } from "../../command.ts";

export const backupNoun: NounEntry = {
  summary: "backups of VMs, their targets and their policies",
  hasKinds: true,
  verbs: {
    create: {
      summary: "Backs up a VM while it runs, or a detached volume.",
      load: async () => (await import("./change.ts")).backupCreate,
    },
    list: {
      summary: "Lists backups.",
      load: async () => (await import("./show.ts")).backupList,
    },
    get: {
      summary: "Shows a backup.",
      load: async () => (await import("./show.ts")).backupGet,
    },
    restore: {
      summary: "Creates a VM or a volume from a backup.",
      load: async () => (await import("./restore.ts")).backupRestore,
    },
    verify: {
      summary: "Checks that a backup can be restored.",
      load: async () => (await import("./change.ts")).backupVerify,
    },
    delete: {
      summary: "Deletes a backup.",
      load: async () => (await import("./change.ts")).backupDelete,
    },
    prune: {
      summary: "Deletes expired backups and frees their space.",
      load: async () => (await import("./change.ts")).backupPrune,
    },
    "job list": {
      summary: "Lists backups, restores and other jobs with their progress.",
      load: async () => (await import("./jobs.ts")).backupJobList,
    },
    "job wait": {
      summary: "Follows a job to its end.",
      load: async () => (await import("./jobs.ts")).backupJobWait,
    },
    "job cancel": {
      summary: "Cancels a job.",
      load: async () => (await import("./jobs.ts")).backupJobCancel,
    },
    "key create": {
      summary: "Writes a new key to a file.",
      load: async () => (await import("./key-create.ts")).backupKeyCreate,
    },
  },
};
