import type { NounEntry } from "../../command.ts";

export const vmNoun: NounEntry = {
  summary: "virtual machines",
  verbs: {
    create: { summary: "Creates a VM.", load: async () => (await import("./create.ts")).vmCreate },
    list: { summary: "Lists VMs.", load: async () => (await import("./list.ts")).vmList },
    get: {
      summary: "Shows one VM and the reason for its state.",
      load: async () => (await import("./get.ts")).vmGet,
    },
    watch: {
      summary: "Lists VMs, then prints every change.",
      load: async () => (await import("./watch.ts")).vmWatch,
    },
    top: {
      summary: "Shows the VMs that use the most.",
      load: async () => (await import("./top.ts")).vmTop,
    },
    start: { summary: "Starts a VM.", load: async () => (await import("./change-state.ts")).vmStart },
    stop: {
      summary: "Stops a VM gracefully, or by force after a timeout.",
      load: async () => (await import("./change-state.ts")).vmStop,
    },
    restart: { summary: "Restarts a VM.", load: async () => (await import("./change-state.ts")).vmRestart },
    pause: {
      summary: "Pauses a VM's virtual CPUs.",
      load: async () => (await import("./change-state.ts")).vmPause,
    },
    resume: {
      summary: "Resumes a paused or suspended VM.",
      load: async () => (await import("./change-state.ts")).vmResume,
    },
    suspend: {
      summary: "Saves a VM's memory on disk and stops it.",
      load: async () => (await import("./change-state.ts")).vmSuspend,
    },
    update: {
      summary: "Changes the settings of a VM.",
      load: async () => (await import("./update.ts")).vmUpdate,
    },
    migrate: {
      summary: "Moves a running VM to another node.",
      load: async () => (await import("./migrate.ts")).vmMigrate,
    },
    "snapshot create": {
      summary: "Saves the disks of a VM as they are now.",
      load: async () => (await import("./disks/snapshot.ts")).vmSnapshotCreate,
    },
    "snapshot list": {
      summary: "Lists the snapshots of a VM.",
      load: async () => (await import("./disks/snapshot.ts")).vmSnapshotList,
    },
    "snapshot restore": {
      summary: "Brings the disks of a VM back to a snapshot.",
      load: async () => (await import("./disks/snapshot.ts")).vmSnapshotRestore,
    },
    "snapshot delete": {
      summary: "Deletes a snapshot.",
      load: async () => (await import("./disks/snapshot.ts")).vmSnapshotDelete,
    },
    scrub: {
      summary: "Compares both copies of a VM's disks, or repairs them.",
      load: async () => (await import("./disks/scrub.ts")).vmScrub,
    },
    export: {
      summary: "Saves the disks of a VM as qcow2 files on this machine.",
      load: async () => (await import("./disks/export.ts")).vmExport,
    },
    delete: {
      summary: "Deletes a VM and its disks.",
      load: async () => (await import("./delete.ts")).vmDelete,
    },
    logs: { summary: "Prints a VM's serial log.", load: async () => (await import("./logs.ts")).vmLogs },
    console: {
      summary: "Attaches to a VM's serial console.",
      load: async () => (await import("./console.ts")).vmConsole,
    },
    ssh: {
      summary: "Logs in to a VM, even if it has no network.",
      load: async () => (await import("./ssh.ts")).vmSsh,
    },
    exec: {
      summary: "Runs a command in a VM.",
      load: async () => (await import("./exec.ts")).vmExec,
    },
    cp: {
      summary: "Copies files and folders into a VM, or out of it.",
      load: async () => (await import("./cp.ts")).vmCp,
    },
    "ssh-proxy": {
      summary: "Connects standard input and output to a VM's ssh server.",
      load: async () => (await import("./ssh-proxy.ts")).vmSshProxy,
    },
    trace: {
      summary: "Shows the trace of a VM's creation or of a later operation.",
      load: async () => (await import("./trace.ts")).vmTrace,
    },
  },
};
